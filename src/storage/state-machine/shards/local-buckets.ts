/**
 * Tracks which buckets have data on this node, and which buckets its shards have dropped.
 *
 * Invariant: that a bucket has data is learned from the data itself, never from the cluster map. A node may receive
 * entries of a bucket before its map has the bucket, and snapshots and removals must not miss any data.
 */
import {
  type BucketId,
  IdRanges,
  messageOf,
  type ShardId,
  systemBucketId,
  systemShardId,
} from '../../../base/index.js';
import { ringSize } from '../../../protocol/ring/index.js';
import type { Engine } from '../../engine/index.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { dataRange, lastBucketId } from '../records/keys.js';
import { findBucketsWithData, firstKey } from '../records/ranges.js';
import type { DamagedShards } from './damaged-shards.js';
import type { ShardState } from './shard-state.js';

export class LocalBuckets {
  /** The user buckets that may have data here. */
  private bucketIds = new Set<BucketId>();
  /** The buckets that were written since `allShardsDamageReason` was set. */
  private readonly writtenSinceDamage = new Set<BucketId>();
  /** The number of calls of `discover`. */
  private discoverCallCount = 0;
  /** Buckets that some shard here has dropped. */
  private droppedHere = new IdRanges<BucketId>();
  /** Set when a damaged key cannot be attributed to a shard. Every shard is then going to be replaced. */
  private allShardsDamageReason: string | undefined;

  constructor(
    private readonly engine: Engine,
    /** The open shards. */
    private readonly shards: ReadonlyMap<ShardId, ShardState>,
    private readonly damagedShards: DamagedShards,
  ) {}

  /**
   * Discovers the buckets that have data in the engine. `verifiesKeys` verifies the keys found, for data from before a
   * restart.
   */
  async discover(verifiesKeys = false): Promise<void> {
    this.discoverCallCount++;
    const wasDamaged = this.allShardsDamageReason !== undefined;
    try {
      const foundIds = await findBucketsWithData(this.engine, verifiesKeys || wasDamaged);
      // The damaged key is gone, together with the state that contained it.
      if (wasDamaged && this.allShardsDamageReason !== undefined) {
        this.bucketIds = new Set(this.writtenSinceDamage);
        this.allShardsDamageReason = undefined;
      }
      for (const id of foundIds) this.bucketIds.add(id);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      if (this.allShardsDamageReason !== undefined) return;
      this.allShardsDamageReason = messageOf(error);
      for (const shardId of this.shards.keys()) this.damagedShards.markDamaged(shardId, this.allShardsDamageReason);
      // The damaged key may be of any possible bucket, including the internal one for unique values.
      for (let id = 1; id <= lastBucketId; id++) this.bucketIds.add(id as BucketId);
    }
  }

  /** Notes that data of the bucket is being written. Hot path. */
  onWritten(bucketId: BucketId): void {
    if (bucketId === systemBucketId) return;
    this.bucketIds.add(bucketId);
    if (this.allShardsDamageReason !== undefined) this.writtenSinceDamage.add(bucketId);
  }

  /** Marks a shard that is being opened as damaged if all shards are. */
  onShardOpened(shardId: ShardId): void {
    if (this.allShardsDamageReason !== undefined) this.damagedShards.markDamaged(shardId, this.allShardsDamageReason);
  }

  /** Called when a shard's state is loaded. Returns its dropped buckets that may still have data to delete. */
  onShardLoaded({ droppedBuckets, bucketHeads }: ShardState): readonly BucketId[] {
    this.droppedHere = this.droppedHere.union(droppedBuckets);
    // While `allShardsDamageReason` is set, every bucket may have data here, and the shard is going to be replaced anyway.
    if (this.allShardsDamageReason !== undefined) return [];
    return [...new Set([...this.bucketIds, ...bucketHeads.bucketIds])].filter((id) => droppedBuckets.has(id));
  }

  /** Notes that a shard has dropped the bucket. Returns whether the bucket may have data here. */
  onDropped(bucketId: BucketId): boolean {
    this.droppedHere = this.droppedHere.with(bucketId);
    return this.bucketIds.has(bucketId);
  }

  /** Whether some shard here has dropped the bucket. */
  isDropped(bucketId: BucketId): boolean {
    return this.droppedHere.has(bucketId);
  }

  /** The buckets of which the shard may have data. The system shard holds only the system bucket. */
  bucketsOf({
    shardId,
    droppedBuckets,
  }: {
    readonly shardId: ShardId;
    readonly droppedBuckets?: IdRanges<BucketId>;
  }): readonly BucketId[] {
    if (shardId === systemShardId) return [systemBucketId];
    return [...this.bucketIds].filter((id) => droppedBuckets?.has(id) !== true);
  }

  /**
   * Like `bucketsOf`, but while `allShardsDamageReason` is set it returns only the buckets found in the engine, which is faster than
   * visiting every possible one.
   */
  async existingBucketsOf({ shardId }: { readonly shardId: ShardId }): Promise<readonly BucketId[]> {
    const candidateIds = this.bucketsOf({ shardId });
    if (this.allShardsDamageReason === undefined || shardId === systemShardId) return candidateIds;
    try {
      return await findBucketsWithData(this.engine, false);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      return candidateIds;
    }
  }

  /**
   * Forgets a removed bucket once no shard has data of it, so that the set does not grow with every bucket that ever
   * existed.
   */
  async forgetIfEmpty(bucketId: BucketId): Promise<void> {
    const { discoverCallCount } = this;
    const isDroppedEverywhere = (): boolean =>
      this.allShardsDamageReason === undefined &&
      discoverCallCount === this.discoverCallCount &&
      [...this.shards.values()].every(
        ({ shardId, droppedBuckets }) => shardId === systemShardId || droppedBuckets.has(bucketId),
      );
    if (!isDroppedEverywhere()) return;
    const remainingKey = await firstKey(this.engine, { ...dataRange(bucketId, 0, ringSize), keysOnly: true });
    if (remainingKey === undefined && isDroppedEverywhere()) this.bucketIds.delete(bucketId);
  }
}
