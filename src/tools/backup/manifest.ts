/**
 * The manifest lists the contents of a backup (docs/internals/data-format.md, "Backups"). It is written last, so its
 * presence shows that the backup is complete.
 */
import { RingraftError } from '../../base/index.js';
import type { ShownBucket } from '../../router/admin-tasks/index.js';
import { isEncryptedFile, isValidFileName, type Storage } from '../backup-targets/index.js';
import type { BackupSettings } from './settings.js';

/** The format version of incremental backups and points. A full backup has `fullFormatVersion`. */
export const formatVersion = 2;
export const fullFormatVersion = 1;
/** The format version of a backup at consistency level `one`, which must not be taken for a consistent snapshot. */
export const levelOneFormatVersion = 3;

/**
 * What a data file holds:
 * - `keys`: keys of Raft buckets.
 * - `leases`: leases and the keys attached to them.
 * - `merging`: keys of leaderless buckets.
 * - `gone`: keys whose lines in older backups no longer apply.
 */
export type FileContentKind = 'keys' | 'leases' | 'merging' | 'gone';

export type BackupFile = {
  readonly name: string;
  readonly holds: FileContentKind;
  readonly records: number;
  readonly bytes: number;
  readonly sha256: string;
  /** The ids of the buckets that have lines in the file. */
  readonly buckets: readonly number[];
  /** The shard of the file's first line, if known. It only decides the order of a restore. */
  readonly firstShard?: number;
};

/**
 * The ring ranges and bucket ids that an incremental backup holds in full. Their lines in older backups are ignored.
 */
export type FullCopies = {
  readonly arcs: readonly (readonly [start: number, end: number])[];
  readonly buckets: readonly number[];
};

/** A range of the ring for which no replica could be read. */
export type MissingRange = {
  readonly shard: number;
  readonly arcStart: number;
  readonly arcEnd: number;
  /** The nodes that had its replicas. */
  readonly nodes: readonly string[];
  /**
   * True if this is the range that the shard had before it was split, which leaderless buckets still use. Only those
   * buckets lack the whole of it.
   */
  readonly isLeaderless?: boolean;
};

export type Manifest = {
  readonly format: 'ringraft-backup';
  readonly version: number;
  readonly id: string;
  readonly cluster: string;
  /** The cluster's random id. A stored manifest may lack it. */
  readonly clusterId?: string;
  /** When the cluster was bootstrapped, if its map says so. */
  readonly foundedAtMs?: number;
  /** The time of the cut, by the clock of the machine that took the backup. */
  readonly takenAtMs: number;
  readonly shards: number;
  /** An upper bound on the revisions that the shards had assigned. */
  readonly revision: number;
  readonly buckets: readonly ShownBucket[];
  /** The cluster's settings, if they were recorded. */
  readonly settings?: BackupSettings;
  /** The name under which the shards remember the cut. If absent, no backup can build on this one. */
  readonly cut?: string;
  /** The generation of the cluster map. Absent if the cluster never had a forced recovery. */
  readonly generation?: number;
  /** The ids of the backups that this one builds on, newest first. Absent in a full backup. */
  readonly bases?: readonly string[];
  readonly whole?: FullCopies;
  /** If true, this layer has only Raft buckets. Leaderless buckets come from the newest backup that it builds on. */
  readonly isLedAlone?: boolean;
  /** Why a full backup was taken instead of an incremental one. */
  readonly fullBecause?: string;
  /**
   * The nodes that did not respond while leaderless buckets were read. Writes that only they had are missing. Absent if
   * all responded.
   */
  readonly silentNodes?: readonly string[];
  /** Set if the backup was read at consistency level `one`, and so is not a consistent snapshot. */
  readonly consistency?: 'one';
  /** The number of leased keys that a level-one backup left out. */
  readonly leasedLeftOut?: number;
  /** The ranges that a level-one backup lacks, in ring order. Absent if every range was read. */
  readonly missing?: readonly MissingRange[];
  readonly files: readonly BackupFile[];
};

/** The temporary name of a bucket during a restore. `runId` is 16 hex digits that identify the restore. */
export const temporaryBucketName = (id: number, runId: string): string => `restoring-${id}-${runId}`;
export const isTemporaryBucket = (name: string): boolean => /^restoring-\d+-[0-9a-f]{16}$/.test(name);

const manifestName = 'manifest.json';
const progressFileName = 'unfinished.json';

export const manifestPathOf = (id: string): string => `${id}/${manifestName}`;
export const progressPathOf = (id: string): string => `${id}/${progressFileName}`;
export const filePathOf = (id: string, name: string): string => `${id}/${name}`;

export const keyCountOf = ({ files }: Pick<Manifest, 'files'>): number =>
  files.reduce((sum, { holds, records }) => (holds === 'gone' ? sum : sum + records), 0);
export const totalBytesOf = ({ files }: Pick<Manifest, 'files'>): number =>
  files.reduce((sum, { bytes }) => sum + bytes, 0);

export const encodeJson = (value: object): Buffer => Buffer.from(`${JSON.stringify(value, undefined, 2)}\n`);

/** Returns undefined if the backup has no manifest. Throws CORRUPT if it is invalid. */
export async function readManifest(storage: Storage, id: string): Promise<Manifest | undefined> {
  const bytes = await storage.get(manifestPathOf(id));
  const manifest = bytes && parseManifest(bytes, manifestPathOf(id));
  if (manifest === undefined || manifest.id === id) return manifest;
  throw new RingraftError(
    'CORRUPT',
    `${manifestPathOf(id)} belongs to backup ${manifest.id}. Rename its directory to ${manifest.id}`,
  );
}

const fileContentKinds: readonly unknown[] = ['keys', 'leases', 'merging', 'gone'] satisfies FileContentKind[];

const isDirectoryName = (id: unknown): boolean => typeof id === 'string' && isValidFileName(manifestPathOf(id));

const isFileEntry = (file: Partial<BackupFile> | null): boolean =>
  isDirectoryName(file?.name) &&
  fileContentKinds.includes(file?.holds) &&
  Number.isInteger(file?.bytes) &&
  typeof file?.sha256 === 'string' &&
  Array.isArray(file.buckets);

/**
 * Checks the fields that readers rely on. For example, an incremental backup without `bases` would be mistaken for a
 * full one.
 */
const hasRequiredFields = ({ id, version, takenAtMs, buckets, files, bases }: Partial<Manifest>): boolean =>
  typeof id === 'string' &&
  Number.isFinite(takenAtMs) &&
  Array.isArray(buckets) &&
  buckets.every((bucket) => typeof bucket?.name === 'string') &&
  Array.isArray(files) &&
  files.every(isFileEntry) &&
  (bases === undefined ? version !== formatVersion : Array.isArray(bases) && bases.every(isDirectoryName));

/**
 * Parses the manifest in the file `name`. Throws CORRUPT if it is invalid, and CONFIG if it is encrypted or has a newer
 * version.
 */
export function parseManifest(bytes: Buffer, name: string): Manifest {
  let manifest: Partial<Manifest> | null;
  try {
    manifest = JSON.parse(bytes.toString()) as Partial<Manifest> | null;
  } catch (cause) {
    if (isEncryptedFile(bytes))
      throw new RingraftError('CONFIG', `backup ${backupIdOf(name)} is encrypted: give --key-file`);
    throw new RingraftError('CORRUPT', `${name} is damaged (invalid JSON)`, { cause });
  }
  if (manifest?.format !== 'ringraft-backup') {
    throw new RingraftError('CORRUPT', `${name} is not a Ringraft backup manifest`);
  }
  if ((manifest.version ?? 0) > (manifest.consistency === 'one' ? levelOneFormatVersion : formatVersion)) {
    const message = `backup ${backupIdOf(name)} has format version ${manifest.version}, but this kvctl supports only up to ${formatVersion}. Upgrade kvctl`;
    throw new RingraftError('CONFIG', message);
  }
  if (!hasRequiredFields(manifest))
    throw new RingraftError('CORRUPT', `${name} is damaged (required fields are missing)`);
  return manifest as Manifest;
}

const backupIdOf = (name: string): string => name.slice(0, name.lastIndexOf('/'));

/** Whether a directory name has the form of a backup id. */
export const isBackupId = (name: string): boolean => /^\d{4}-\d\d-\d\dT\d\d-\d\d-\d\dZ(?:-\d+)?$/.test(name);

const dataFilePattern = /\/(?:(?:keys|leases|merging|gone)-\d+\.ndjson\.gz|point-[^/]+)$/;

const isBackupFile = (name: string): boolean =>
  name.endsWith(`/${manifestName}`) ||
  name.endsWith(`/${progressFileName}`) ||
  (dataFilePattern.test(name) && isBackupId(backupIdOf(name)));

/**
 * Returns the backup ids in a listing, oldest first. Backups that are unfinished or have lost their manifest are
 * included.
 */
export const backupIdsIn = (names: readonly string[]): readonly string[] =>
  [...new Set(names.filter(isBackupFile).map(backupIdOf))].sort();

/** Returns the ids of the backups that have no manifest. */
export function unfinishedIdsIn(names: readonly string[]): readonly string[] {
  const existingNames = new Set(names);
  return backupIdsIn(names).filter((id) => !existingNames.has(manifestPathOf(id)));
}

/** Throws NOT_FOUND if the backup is missing or unfinished. */
export async function findBackup(storage: Storage, id: string): Promise<Manifest> {
  const isListed = backupIdsIn(await storage.list('')).includes(id);
  const manifest = isListed ? await readManifest(storage, id) : undefined;
  if (manifest !== undefined) return manifest;
  throw new RingraftError(
    'NOT_FOUND',
    isListed
      ? `backup ${id} is not finished: it has no manifest`
      : `backup ${id} not found. List the backups with \`kvctl backup ls\``,
  );
}

/** A full backup or an incremental point, with access to its files. */
export type ChainLayer = {
  readonly manifest: Manifest;
  /** Reads a file named in the manifest. Returns undefined if it is missing. */
  readonly read: (name: string) => Promise<Buffer | undefined>;
};
