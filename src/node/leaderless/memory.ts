/** One cache a node for both kinds of buckets: each kind has a store, and a part of it as long as there are such buckets. */

import type { MapBucket } from '../../protocol/wire/index.js';
import type { StateMachine } from '../../storage/state-machine/index.js';

/** What a kind without buckets keeps: a store needs some to work with. */
const leastPart = 0.05;

export function shareMemory(
  led: StateMachine,
  leaderless: StateMachine | undefined,
  buckets: readonly MapBucket[],
): void {
  const live = buckets.filter(({ isRemoved }) => !isRemoved);
  const withoutLeader = live.filter(({ merging }) => merging !== undefined);
  const withLeader = live.filter(({ merging }) => merging === undefined);
  const part = withoutLeader.length === 0 ? 0 : withLeader.length === 0 ? 1 - leastPart : 0.5;
  led.usePartOfMemory(1 - part);
  led.useBuckets(sharesWithin(withLeader, 1 - part));
  leaderless?.usePartOfMemory(Math.max(part, leastPart));
  leaderless?.useBuckets(sharesWithin(withoutLeader, part));
}

/** A bucket's share is of the whole. */
const sharesWithin = (buckets: readonly MapBucket[], part: number): readonly MapBucket[] =>
  part === 1 ? buckets : buckets.map((bucket) => ({ ...bucket, cacheShare: Math.min(1, bucket.cacheShare / part) }));
