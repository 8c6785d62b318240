/**
 * Divides a node's cache between the store of the Raft buckets and that of the leaderless buckets, according to which
 * kinds of bucket exist.
 */

import type { MapBucket } from '../../protocol/wire/index.js';
import type { StateMachine } from '../../storage/state-machine/index.js';

/** The share of a store that has no buckets. Every store needs some memory to work. */
const minPart = 0.05;

/** The two stores together get `cachePart` of the cache's configured size. */
export function shareMemory(
  led: StateMachine,
  leaderless: StateMachine | undefined,
  buckets: readonly MapBucket[],
  cachePart = 1,
): void {
  const live = buckets.filter(({ isRemoved }) => !isRemoved);
  const withoutLeader = live.filter(({ merging }) => merging !== undefined);
  const withLeader = live.filter(({ merging }) => merging === undefined);
  const part = withoutLeader.length === 0 ? 0 : withLeader.length === 0 ? 1 - minPart : 0.5;
  led.usePartOfMemory(cachePart * (1 - part));
  led.useBuckets(sharesWithin(withLeader, 1 - part));
  leaderless?.usePartOfMemory(cachePart * Math.max(part, minPart));
  leaderless?.useBuckets(sharesWithin(withoutLeader, part));
}

/** Converts each bucket's share of the whole cache into a share of its store's part. */
const sharesWithin = (buckets: readonly MapBucket[], part: number): readonly MapBucket[] =>
  part === 1 ? buckets : buckets.map((bucket) => ({ ...bucket, cacheShare: Math.min(1, bucket.cacheShare / part) }));
