/** What says that a backup is whole, and what it holds (docs/data-format.md, "Backups"). Written last. */
import { RingraftError } from '../../base/index.js';
import type { ShownBucket } from '../../client/admin/index.js';
import { isName, isSealed, type Storage } from '../backup-targets/index.js';
import type { KeptSettings } from './settings.js';

/** Of what builds on other backups. One that has everything itself is of the first, as it always was. */
export const formatVersion = 2;
export const fullFormatVersion = 1;
/** Of a backup that is not of one moment, so that older releases refuse it. */
export const levelOneFormatVersion = 3;

/**
 * `keys` of buckets with leaders, `leases` with the keys that hang on them, `merging`: keys of leaderless buckets. `gone`: keys of which
 * older backups count no more.
 */
export type Holds = 'keys' | 'leases' | 'merging' | 'gone';

export type BackupFile = {
  readonly name: string;
  readonly holds: Holds;
  readonly records: number;
  readonly bytes: number;
  readonly sha256: string;
  /** Ids of the buckets that it has something of. */
  readonly buckets: readonly number[];
};

/** What is here as a whole, so that nothing counts which older backups have of it: parts of the ring, and buckets by their ids. */
export type Whole = {
  readonly arcs: readonly (readonly [start: number, end: number])[];
  readonly buckets: readonly number[];
};

/** A range of the ring of which no replica could be read. */
export type MissingRange = {
  readonly shard: number;
  readonly arcStart: number;
  readonly arcEnd: number;
  /** Where its replicas were. */
  readonly nodes: readonly string[];
  /** Only leaderless buckets lack all of it: they keep the range that the shard had before it was split. */
  readonly isLeaderless?: boolean;
};

export type Manifest = {
  readonly format: 'ringraft-backup';
  readonly version: number;
  readonly id: string;
  readonly cluster: string;
  /** When all shards were so, by the clock of whoever took it. */
  readonly takenAtMs: number;
  readonly shards: number;
  /** No shard had given a greater one. */
  readonly revision: number;
  readonly buckets: readonly ShownBucket[];
  /** How the cluster managed itself. Absent: that is not known. */
  readonly settings?: KeptSettings;
  /** By this name the shards know the moment. Absent: no other backup can build on this one. */
  readonly cut?: string;
  /** The generation of the cluster map. Absent: the cluster was never recovered by force. */
  readonly generation?: number;
  /** Ids of the backups that it builds on, the newest first. Absent: it has everything itself. */
  readonly bases?: readonly string[];
  readonly whole?: Whole;
  /** Leaderless buckets are as the newest backup has them that it builds on. */
  readonly isLedAlone?: boolean;
  /** Why it has everything itself, where it was to build on another one. */
  readonly fullBecause?: string;
  /** They did not answer while leaderless buckets were read: what they alone had is not here. Absent: all did. */
  readonly silentNodes?: readonly string[];
  /** It was read at level one and is not of one moment. */
  readonly consistency?: 'one';
  /** Keys on a lease that a backup at level one does not have. */
  readonly leasedLeftOut?: number;
  /** What a backup at level one lacks, in the order of the ring. Absent: every range was read. */
  readonly missing?: readonly MissingRange[];
  readonly files: readonly BackupFile[];
};

/** What a bucket is called until all of it is restored. `run`: 16 hex digits that no other restore has. */
export const interimName = (id: number, run: string): string => `restoring-${id}-${run}`;
export const isInterim = (name: string): boolean => /^restoring-\d+-[0-9a-f]{16}$/.test(name);

const manifestName = 'manifest.json';
const unfinishedName = 'unfinished.json';

export const manifestOf = (id: string): string => `${id}/${manifestName}`;
export const unfinishedOf = (id: string): string => `${id}/${unfinishedName}`;
export const fileOf = (id: string, name: string): string => `${id}/${name}`;

export const keysIn = ({ files }: Pick<Manifest, 'files'>): number =>
  files.reduce((sum, { holds, records }) => (holds === 'gone' ? sum : sum + records), 0);
export const bytesIn = ({ files }: Pick<Manifest, 'files'>): number => files.reduce((sum, { bytes }) => sum + bytes, 0);

export const encodeJson = (value: object): Buffer => Buffer.from(`${JSON.stringify(value, undefined, 2)}\n`);

/** undefined: there is none. Throws CORRUPT for one that does not read. */
export async function readManifest(files: Storage, id: string): Promise<Manifest | undefined> {
  const bytes = await files.get(manifestOf(id));
  const manifest = bytes && manifestIn(bytes, manifestOf(id));
  if (manifest === undefined || manifest.id === id) return manifest;
  throw new RingraftError(
    'CORRUPT',
    `${manifestOf(id)} is that of backup ${manifest.id}: the directory must have that name`,
  );
}

const holdings: readonly unknown[] = ['keys', 'leases', 'merging', 'gone'] satisfies Holds[];

const isDirectoryName = (id: unknown): boolean => typeof id === 'string' && isName(manifestOf(id));

const isFileEntry = (file: Partial<BackupFile> | null): boolean =>
  isDirectoryName(file?.name) &&
  holdings.includes(file?.holds) &&
  Number.isInteger(file?.bytes) &&
  typeof file?.sha256 === 'string' &&
  Array.isArray(file.buckets);

/** Valid JSON may still lack what readers rely on. An incremental backup without `bases` would pass for a full one. */
const isComplete = ({ id, version, takenAtMs, buckets, files, bases }: Partial<Manifest>): boolean =>
  typeof id === 'string' &&
  Number.isFinite(takenAtMs) &&
  Array.isArray(buckets) &&
  buckets.every((bucket) => typeof bucket?.name === 'string') &&
  Array.isArray(files) &&
  files.every(isFileEntry) &&
  (bases === undefined ? version !== formatVersion : Array.isArray(bases) && bases.every(isDirectoryName));

/** `name`: where it stands. Throws CORRUPT, and CONFIG for one of a later version. */
export function manifestIn(bytes: Buffer, name: string): Manifest {
  let manifest: Partial<Manifest> | null;
  try {
    manifest = JSON.parse(bytes.toString()) as Partial<Manifest> | null;
  } catch (cause) {
    if (isSealed(bytes)) throw new RingraftError('CONFIG', `backup ${idOf(name)} is encrypted: give --key-file`);
    throw new RingraftError('CORRUPT', `${name} does not read`, { cause });
  }
  if (manifest?.format !== 'ringraft-backup') {
    throw new RingraftError('CORRUPT', `${name} is not that of a backup`);
  }
  if ((manifest.version ?? 0) > (manifest.consistency === 'one' ? levelOneFormatVersion : formatVersion)) {
    const message = `backup ${idOf(name)} has format ${manifest.version}, this kvctl reads ${formatVersion}: take a newer one`;
    throw new RingraftError('CONFIG', message);
  }
  if (!isComplete(manifest)) throw new RingraftError('CORRUPT', `${name} lacks fields of a manifest`);
  return manifest as Manifest;
}

const idOf = (name: string): string => name.slice(0, name.lastIndexOf('/'));

/** Whether a directory has a name that kvctl gives to backups. */
export const isId = (name: string): boolean => /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(?:-\d+)?$/.test(name);

const dataFile = /\/(?:(?:keys|leases|merging|gone)-\d+\.ndjson\.gz|point-[^/]+)$/;

const isOfBackup = (name: string): boolean =>
  name.endsWith(`/${manifestName}`) || name.endsWith(`/${unfinishedName}`) || (dataFile.test(name) && isId(idOf(name)));

/** Names begin with the time: in order. Those that are not finished, or have lost their manifest, are included. */
export const idsIn = (names: readonly string[]): readonly string[] =>
  [...new Set(names.filter(isOfBackup).map(idOf))].sort();

/** Those without a manifest. */
export function unfinishedIn(names: readonly string[]): readonly string[] {
  const there = new Set(names);
  return idsIn(names).filter((id) => !there.has(manifestOf(id)));
}

/** Throws NOT_FOUND. */
export async function findBackup(files: Storage, id: string): Promise<Manifest> {
  const isThere = idsIn(await files.list('')).includes(id);
  const found = isThere ? await readManifest(files, id) : undefined;
  if (found !== undefined) return found;
  throw new RingraftError(
    'NOT_FOUND',
    isThere ? `backup ${id} is not finished: it has no manifest` : `there is no ${id} backup`,
  );
}
