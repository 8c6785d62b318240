/**
 * While a new backup was made, points were taken that stand on the old one. They stand on the new one as well, so nobody has to ask the nodes
 * for all that has changed since it began.
 *
 * Invariants:
 * 1. A point is put on a backup only if all shards were cut for it later. What the first of them has from before that moment the backup has, too:
 *    the keys are as they were when the point was taken.
 * 2. Each of them builds on the one before it: `taken` has all, in order, since the new backup was begun.
 */
import type { Storage } from '../backup-targets/index.js';
import type { Cut } from './cut.js';
import type { Manifest } from './manifest.js';
import { pointName } from './points.js';

export type TakenPoint = { readonly name: string; readonly manifest: Manifest; readonly copies: Cut['copies'] };

/** Terms count too: after a forced recovery a shard's log may be shorter than it was, in a higher term. */
const isAfter = (copies: Cut['copies'], cut: Cut): boolean =>
  cut.copies.every(({ shardId, term, index }) =>
    copies.some((copy) => copy.shardId === shardId && copy.term >= term && copy.index > index),
  );

/**
 * Gives the last point that stands on the backup now; undefined: there is none. `cut`: of the backup; undefined: all points are later. `taken`
 * may grow meanwhile.
 */
export async function movePoints(
  store: Storage,
  backup: Manifest,
  cut: Cut | undefined,
  taken: readonly TakenPoint[],
): Promise<Manifest | undefined> {
  let last: Manifest | undefined;
  let afterMs = backup.takenAtMs;
  for (let at = 0; at < taken.length; at++) {
    const { name, manifest, copies } = taken[at] as TakenPoint;
    if (last === undefined && cut !== undefined && !isAfter(copies, cut)) continue;
    const bytes = await store.get(name);
    // The others build on it.
    if (bytes === undefined) break;
    const takenAtMs = Math.max(manifest.takenAtMs, afterMs + 1);
    await store.put(pointName({ backup: backup.id, takenAtMs, afterMs }), bytes);
    afterMs = takenAtMs;
    last = { ...manifest, takenAtMs };
  }
  return last;
}
