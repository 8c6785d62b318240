/** What watches need to know of the cluster map. */
import { type BucketId, RingraftError, type ShardId } from '../../base/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import type { LeaderLocations } from './leader-resolver.js';

export type ShardAt = (ringPosition: number) => ShardId;

/** The placement of shards on the ring. */
type WatchedLayout = {
  readonly shardAt: ShardAt;
  /** The shards of user keys, in ring order. */
  readonly shards: readonly ShardId[];
};

/** A live view of the cluster map. */
export type WatchedMap = LeaderLocations & {
  /** If absent, resume tokens do not identify their cluster, bucket and history. */
  readonly current?: ClusterMap;
  /** A snapshot of the current shards. A later split does not change the returned object. */
  readonly layout: WatchedLayout;
  /** The shards before any split. */
  readonly initialLayout: WatchedLayout;
  isRemoved(bucket: Pick<MapBucket, 'id'>): boolean;
  /** Whether the bucket mirrors a bucket of another cluster. */
  isMirror(bucket: Pick<MapBucket, 'id'>): boolean;
};

/**
 * A bucket that a restore has replaced is not reported as missing. Its watchers retry, and get a reset from the new
 * bucket.
 */
export function bucketRemovedError({ current }: WatchedMap, id: BucketId, name?: string): RingraftError {
  const successor = current?.buckets.find(({ replaces }) => replaces?.includes(id));
  if (successor !== undefined)
    return new RingraftError('BUSY', `bucket ${successor.name} was replaced; retry the watch`);
  return new RingraftError('NOT_FOUND', `${name === undefined ? 'the bucket' : `bucket ${name}`} was removed`);
}
