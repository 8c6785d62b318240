/**
 * Removes what `prune` has chosen, from a storage that may refuse some deletes.
 *
 * Invariant: removal goes from newest to oldest, and the bases of a backup or point that could not be deleted are kept.
 * So whatever remains can be restored, even after an interruption.
 */
import { isRingraftError, type RingraftError } from '../../base/index.js';
import type { Storage } from '../backup-targets/index.js';
import type { RestorePoint } from './archive/restore-points.js';
import type { CatalogEntry } from './catalog.js';
import { removeBackup } from './create/progress-file.js';

export type RemovalResult = {
  /** The ids of the removed backups, oldest first. */
  readonly backups: readonly string[];
  /** The number of removed points, not counting those of the removed backups. */
  readonly points: number;
  /** One DENIED error for each backup whose files or points the storage refused to delete. */
  readonly refusals: readonly RingraftError[];
};

/** `expiredBackups` and `expiredPoints` must be sorted oldest first. */
export async function removeExpired(
  store: Storage,
  expiredBackups: readonly CatalogEntry[],
  expiredPoints: readonly RestorePoint[],
): Promise<RemovalResult> {
  const refusals: RingraftError[] = [];
  const retainedIds = new Set<string>();
  const tryRemoval = (removal: Promise<void>): Promise<boolean> =>
    removal.then(
      () => true,
      (error: unknown) => {
        if (!isRingraftError(error, 'DENIED')) throw error;
        refusals.push(error);
        return false;
      },
    );
  let points = 0;
  for (const { name, backup } of expiredPoints.toReversed()) {
    if (retainedIds.has(backup)) continue;
    if (await tryRemoval(store.delete(name))) points++;
    else retainedIds.add(backup);
  }
  const backups: string[] = [];
  for (const { id, manifest, bases = manifest?.bases ?? [] } of expiredBackups.toReversed()) {
    if (retainedIds.has(id)) continue;
    if (await tryRemoval(removeBackup(store, id))) backups.push(id);
    else for (const base of bases) retainedIds.add(base);
  }
  return { backups: backups.reverse(), points, refusals };
}
