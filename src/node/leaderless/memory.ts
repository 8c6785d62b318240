/**
 * Divides a node's cache between the store of the Raft buckets and that of the leaderless buckets, according to which
 * kinds of bucket exist.
 */

import type { MapBucket } from '../../protocol/wire/index.js';
import type { LeaderlessStore, StateMachine } from '../../storage/state-machine/index.js';

/** The share of a store that has no buckets. Every store needs some memory to work. */
const minShare = 0.05;

/** The two stores together get `cacheFraction` of the cache's configured size. */
export function divideCacheBetweenStores(
  raftStore: StateMachine,
  leaderlessStore: LeaderlessStore | undefined,
  buckets: readonly MapBucket[],
  cacheFraction = 1,
): void {
  const liveBuckets = buckets.filter(({ isRemoved }) => !isRemoved);
  const leaderlessBuckets = liveBuckets.filter(({ merging }) => merging !== undefined);
  const raftBuckets = liveBuckets.filter(({ merging }) => merging === undefined);
  const leaderlessShare = leaderlessBuckets.length === 0 ? 0 : raftBuckets.length === 0 ? 1 - minShare : 0.5;
  raftStore.setCacheFraction(cacheFraction * (1 - leaderlessShare));
  raftStore.configureBucketCaches(rescaleCacheShares(raftBuckets, 1 - leaderlessShare));
  leaderlessStore?.setCacheFraction(cacheFraction * Math.max(leaderlessShare, minShare));
  leaderlessStore?.configureBucketCaches(rescaleCacheShares(leaderlessBuckets, leaderlessShare));
}

/** Converts each bucket's share of the whole cache into a share of its store's part. */
const rescaleCacheShares = (buckets: readonly MapBucket[], storeShare: number): readonly MapBucket[] =>
  storeShare === 1
    ? buckets
    : buckets.map((bucket) => ({ ...bucket, cacheShare: Math.min(1, bucket.cacheShare / storeShare) }));
