/**
 * Removes what `prune` has chosen, from a storage that may refuse some deletes.
 *
 * Invariant: removal goes from newest to oldest, and the bases of a backup or point that could not be deleted are kept.
 * So whatever remains can be restored, even after an interruption.
 */
import { isRingraftError, type RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import type { KnownBackup } from './catalog.js';
import type { Point } from './points.js';
import { removeBackup } from './unfinished.js';

export type Removed = {
  /** The ids of the removed backups, oldest first. */
  readonly backups: readonly string[];
  /** The number of removed points, not counting those of the removed backups. */
  readonly points: number;
  /** One DENIED error for each backup whose files or points the storage refused to delete. */
  readonly refusals: readonly RingraftError[];
};

/** `old` and `oldPoints` must be sorted oldest first. */
export async function removeOld(
  store: Storage,
  old: readonly KnownBackup[],
  oldPoints: readonly Point[],
): Promise<Removed> {
  const refusals: RingraftError[] = [];
  const staying = new Set<string>();
  const isDone = (removal: Promise<void>): Promise<boolean> =>
    removal.then(
      () => true,
      (error: unknown) => {
        if (!isRingraftError(error, 'DENIED')) throw error;
        refusals.push(error);
        return false;
      },
    );
  let points = 0;
  for (const { name, backup } of oldPoints.toReversed()) {
    if (staying.has(backup)) continue;
    if (await isDone(store.delete(name))) points++;
    else staying.add(backup);
  }
  const backups: string[] = [];
  for (const { id, manifest, bases = manifest?.bases ?? [] } of old.toReversed()) {
    if (staying.has(id)) continue;
    if (await isDone(removeBackup(store, id))) backups.push(id);
    else for (const base of bases) staying.add(base);
  }
  return { backups: backups.reverse(), points, refusals };
}
