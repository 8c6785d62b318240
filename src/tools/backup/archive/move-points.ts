/**
 * Copies restore points to a new backup: those that were taken on the previous backup while the new one was being made.
 * The next point then need not fetch all changes since the new backup's cut.
 *
 * Invariants:
 * 1. A point is copied only if its cut is later than the new backup's on every shard. The first such point may repeat
 *    changes that the backup has too. That is harmless, because the point holds each key as of its own cut.
 * 2. Each point builds on the previous one: `takenPoints` has all points since the new backup was started, in order.
 */
import type { Storage } from '../../backup-targets/index.js';
import { isAnotherCluster } from '../cluster-identity.js';
import type { BackupCut } from '../create/cut.js';
import type { Manifest } from '../manifest.js';
import { pointFileName } from './restore-points.js';

export type TakenPoint = { readonly name: string; readonly manifest: Manifest; readonly copies: BackupCut['copies'] };

/**
 * Whether the checkpoints in `copies` are later than `cut` on every shard. Terms are compared too: after a forced
 * recovery a shard's log may be shorter than it was, in a higher term.
 */
const areCheckpointsAfterCut = (copies: BackupCut['copies'], cut: BackupCut): boolean =>
  cut.copies.every(({ shardId, term, index }) =>
    copies.some((checkpoint) => checkpoint.shardId === shardId && checkpoint.term >= term && checkpoint.index > index),
  );

/**
 * Returns the last point that was copied to `backup`, or undefined if there is none. `cut` is the backup's cut; if it
 * is undefined, all points are known to be later. `takenPoints` may grow during the call.
 */
export async function copyPointsToBackup(
  store: Storage,
  backup: Manifest,
  cut: BackupCut | undefined,
  takenPoints: readonly TakenPoint[],
): Promise<Manifest | undefined> {
  let lastCopiedPoint: Manifest | undefined;
  let afterMs = backup.takenAtMs;
  for (let index = 0; index < takenPoints.length; index++) {
    const { name, manifest, copies } = takenPoints[index] as TakenPoint;
    // The log positions of different clusters cannot be compared.
    if (isAnotherCluster(manifest, backup)) break;
    if (lastCopiedPoint === undefined && cut !== undefined && !areCheckpointsAfterCut(copies, cut)) continue;
    const bytes = await store.get(name);
    // The later points build on the missing one, so they cannot be moved either.
    if (bytes === undefined) break;
    const takenAtMs = Math.max(manifest.takenAtMs, afterMs + 1);
    await store.put(pointFileName({ backup: backup.id, takenAtMs, afterMs }), bytes);
    afterMs = takenAtMs;
    lastCopiedPoint = { ...manifest, takenAtMs };
  }
  return lastCopiedPoint;
}
