/**
 * Shared buckets: leaderless buckets that two sites write (active-active replication). The node clocks of a site track
 * only its own dots, so they cannot tell the other site which entries were replaced.
 *
 * Invariant: an object of a shared bucket is self-contained. Its context covers the dots of all its entries, and of all
 * entries that those replaced since the bucket became shared. Merging two such objects needs no node clock.
 */
import type { BucketId } from '../../../base/index.js';
import type { CrdtEntry } from '../crdt/entry.js';
import { type VersionVector, withDot } from '../crdt/version-vector.js';

/**
 * - `always`: the bucket was created as shared. Its objects may stem from a removed bucket, so node clocks do not apply
 *   to them.
 * - `later`: the bucket became shared after its creation. Node clocks still apply to its earlier data, as in other
 *   buckets.
 * - `lately`: like `later`, but some of the earlier writes may still be in flight.
 */
export type Sharing = 'always' | 'lately' | 'later';

export type SharedBuckets = ReadonlyMap<BucketId, Sharing>;

export const noSharedBuckets: SharedBuckets = new Map();

/** Extends the context by the dots of these entries. An entry implies all earlier writes of its actor to the key. */
export function withDotsOf(context: VersionVector, ...lists: readonly (readonly CrdtEntry[])[]): VersionVector {
  let seenDots = context;
  for (const entries of lists)
    for (const { actor, number: counter } of entries) seenDots = withDot(seenDots, actor, counter);
  return seenDots;
}
