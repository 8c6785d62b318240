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
import { bucketsIn, firstKey } from '../records/ranges.js';
import type { DamagedShards } from './damaged-shards.js';
import type { ShardState } from './shard-state.js';

export class HeldBuckets {
  /** The user buckets that may have data here. */
  private ids = new Set<BucketId>();
  /** The buckets that were written since `damageOfAll` was set. */
  private readonly written = new Set<BucketId>();
  /** The number of calls of `find`. */
  private searches = 0;
  /** Buckets that some shard here has dropped. */
  private dropped = new IdRanges<BucketId>();
  /** Set when a damaged key cannot be attributed to a shard. Every shard is then going to be replaced. */
  private damageOfAll: string | undefined;

  constructor(
    private readonly engine: Engine,
    /** The open shards. */
    private readonly shards: ReadonlyMap<ShardId, ShardState>,
    private readonly damage: DamagedShards,
  ) {}

  /**
   * Discovers the buckets that have data in the engine. `isChecked` verifies the keys found, for data from before a
   * restart.
   */
  async find(isChecked = false): Promise<void> {
    this.searches++;
    const wasDamaged = this.damageOfAll !== undefined;
    try {
      const found = await bucketsIn(this.engine, isChecked || wasDamaged);
      // The damaged key is gone, together with the state that contained it.
      if (wasDamaged && this.damageOfAll !== undefined) {
        this.ids = new Set(this.written);
        this.damageOfAll = undefined;
      }
      for (const id of found) this.ids.add(id);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      if (this.damageOfAll !== undefined) return;
      this.damageOfAll = messageOf(error);
      for (const shardId of this.shards.keys()) this.damage.note(shardId, this.damageOfAll);
      // The damaged key may be of any possible bucket, including the internal one for unique values.
      for (let id = 1; id <= lastBucketId; id++) this.ids.add(id as BucketId);
    }
  }

  /** Notes that data of the bucket is being written. Hot path. */
  noteWritten(bucketId: BucketId): void {
    if (bucketId === systemBucketId) return;
    this.ids.add(bucketId);
    if (this.damageOfAll !== undefined) this.written.add(bucketId);
  }

  /** Marks a shard that is being opened as damaged if all shards are. */
  noteOpened(shardId: ShardId): void {
    if (this.damageOfAll !== undefined) this.damage.note(shardId, this.damageOfAll);
  }

  /** Called when a shard's state is loaded. Returns its dropped buckets that may still have data to delete. */
  noteLoaded({ droppedBuckets, heads }: ShardState): readonly BucketId[] {
    this.dropped = this.dropped.and(droppedBuckets);
    // While `damageOfAll` is set, every bucket may have data here, and the shard is going to be replaced anyway.
    if (this.damageOfAll !== undefined) return [];
    return [...new Set([...this.ids, ...heads.bucketIds])].filter((id) => droppedBuckets.has(id));
  }

  /** Notes that a shard has dropped the bucket. Returns whether the bucket may have data here. */
  noteDropped(bucketId: BucketId): boolean {
    this.dropped = this.dropped.with(bucketId);
    return this.ids.has(bucketId);
  }

  /** Whether some shard here has dropped the bucket. */
  isDropped(bucketId: BucketId): boolean {
    return this.dropped.has(bucketId);
  }

  /** The buckets of which the shard may have data. The system shard holds only the system bucket. */
  of({
    shardId,
    droppedBuckets,
  }: {
    readonly shardId: ShardId;
    readonly droppedBuckets?: IdRanges<BucketId>;
  }): readonly BucketId[] {
    if (shardId === systemShardId) return [systemBucketId];
    return [...this.ids].filter((id) => droppedBuckets?.has(id) !== true);
  }

  /**
   * Like `of`, but while `damageOfAll` is set it returns only the buckets found in the engine, which is faster than
   * visiting every possible one.
   */
  async seen({ shardId }: { readonly shardId: ShardId }): Promise<readonly BucketId[]> {
    const all = this.of({ shardId });
    if (this.damageOfAll === undefined || shardId === systemShardId) return all;
    try {
      return await bucketsIn(this.engine, false);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      return all;
    }
  }

  /**
   * Forgets a removed bucket once no shard has data of it, so that the set does not grow with every bucket that ever
   * existed.
   */
  async forget(bucketId: BucketId): Promise<void> {
    const { searches } = this;
    const isGone = (): boolean =>
      this.damageOfAll === undefined &&
      searches === this.searches &&
      [...this.shards.values()].every(
        ({ shardId, droppedBuckets }) => shardId === systemShardId || droppedBuckets.has(bucketId),
      );
    if (!isGone()) return;
    const first = await firstKey(this.engine, { ...dataRange(bucketId, 0, ringSize), keysOnly: true });
    if (first === undefined && isGone()) this.ids.delete(bucketId);
  }
}
