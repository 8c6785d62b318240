/**
 * Finds the newest backup or restore point at or before a given time. It goes by file names, because reading many files
 * from storage such as S3 is slow.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import type { Storage } from '../../backup-targets/index.js';
import { pointsIn } from '../archive/restore-points.js';
import { type BackupChain, openChain, openPoint } from '../chain.js';
import { backupIdsIn, findBackup, isBackupId, type Manifest, readManifest } from '../manifest.js';

const endOfSecondMs = 999;

/** Returns the time in a backup id, to the second, or infinity if the id has no time. */
export function timeOfId(id: string): number {
  const [, day, hour, minute, second] = /^(\d{4}-\d\d-\d\dT)(\d\d)-(\d\d)-(\d\dZ)/.exec(id) ?? [];
  return day === undefined ? Number.POSITIVE_INFINITY : Date.parse(`${day}${hour}:${minute}:${second}`);
}

export type FoundChain = BackupChain & {
  /** Newer backups that were skipped because they have no manifest, newest first. The caller must report them. */
  readonly skippedIds: readonly string[];
};

/**
 * Ignores an invalid manifest in a directory that is not named like a backup: another program may have a
 * `manifest.json` too.
 */
const manifestUnlessForeign = (store: Storage, id: string): Promise<Manifest | undefined> =>
  readManifest(store, id).catch((error: unknown) => {
    if (isBackupId(id) || !isRingraftError(error, 'CORRUPT')) throw error;
    return undefined;
  });

/**
 * Returns the chain of the newest backup or point taken at or before `atMs`. Throws NOT_FOUND if there is none. If that
 * one is damaged or has another encryption key, it also throws, and does not fall back to an older one. The
 * backups in `excludedIds` are ignored, with their points.
 */
export async function findChainAt(
  store: Storage,
  atMs = Number.POSITIVE_INFINITY,
  excludedIds?: ReadonlySet<string>,
): Promise<FoundChain> {
  const names = await store.list('');
  const points = pointsIn(names);
  const candidates = [
    ...backupIdsIn(names).map((id) => ({ id, point: undefined, atMs: timeOfId(id) })),
    ...points.map((point) => ({ id: point.backup, point, atMs: point.takenAtMs })),
  ].filter(
    (candidate) =>
      !excludedIds?.has(candidate.id) && (candidate.atMs <= atMs || candidate.atMs === Number.POSITIVE_INFINITY),
  );
  // Of two backups in the same second, the later one has the greater id and must come first, hence `reverse` below. A
  // backup's first point gives its exact time. A backup without points sorts at the end of its second, and its manifest
  // is checked for the exact time.
  const exactTimeById = new Map([...points].reverse().map(({ backup, afterMs }) => [backup, afterMs]));
  const timeOf = ({ id, atMs: time, point }: (typeof candidates)[number]): number =>
    point === undefined ? (exactTimeById.get(id) ?? time + endOfSecondMs) : time;
  const skippedIds = new Set<string>();
  for (const { id, point } of candidates
    .reverse()
    .sort((candidate, otherCandidate) => timeOf(otherCandidate) - timeOf(candidate))) {
    const manifest = skippedIds.has(id) ? undefined : await manifestUnlessForeign(store, id);
    if (manifest === undefined && isBackupId(id)) skippedIds.add(id);
    if (manifest === undefined || (point === undefined && manifest.takenAtMs > atMs)) continue;
    const backupPoints = points.filter(({ backup }) => backup === id);
    const chain = await (point === undefined ? openChain(store, manifest) : openPoint(store, point, backupPoints));
    if (chain !== undefined) return { ...chain, skippedIds: [...skippedIds] };
    skippedIds.add(id);
  }
  const timeText = atMs < Number.POSITIVE_INFINITY ? ` at or before ${new Date(atMs).toISOString()}` : '';
  const unfinishedText = skippedIds.size === 0 ? '' : `; not finished: ${[...skippedIds].join(', ')}`;
  throw new RingraftError(
    'NOT_FOUND',
    `no backup found${timeText}${unfinishedText}. Check the directory ${store.displayPath} with \`kvctl backup ls\``,
  );
}

/** Returns the chain of the backup `id` or, without an id, of the newest backup or point at or before `atMs`. */
export async function findChain(
  store: Storage,
  id: string | undefined,
  atMs?: number,
  excludedIds?: ReadonlySet<string>,
): Promise<FoundChain> {
  if (id === undefined) return findChainAt(store, atMs, excludedIds);
  return { ...(await openChain(store, await findBackup(store, id))), skippedIds: [] };
}
