/**
 * Buckets that two sites write. Clocks of a site know its own events alone, so they cannot tell the other site what became of an object.
 *
 * Invariant: an object of such a bucket speaks for itself. Its context covers the events of all its entries, and of all that these replaced
 * since the bucket is shared. Who merges two of them need not know what their copies had seen.
 */
import type { BucketId } from '../../../base/index.js';
import type { Entry } from '../crdt/entry.js';
import { type VersionVector, withEvent } from '../crdt/version-vector.js';

/**
 * `always`: it was shared when it began. Its objects may have been written by a bucket that is gone: what clocks say of events is not about it.
 * `later`: what it held before is as in other buckets, and clocks speak for that. `lately`: some of it may still be on its way, too.
 */
export type Sharing = 'always' | 'lately' | 'later';

export type SharedBuckets = ReadonlyMap<BucketId, Sharing>;

export const nothingShared: SharedBuckets = new Map();

/** The context of whoever has seen the entries, too: with one he has seen all that its actor wrote to the key before. */
export function havingSeen(context: VersionVector, ...lists: readonly (readonly Entry[])[]): VersionVector {
  let seen = context;
  for (const entries of lists) for (const { actor, number } of entries) seen = withEvent(seen, actor, number);
  return seen;
}
