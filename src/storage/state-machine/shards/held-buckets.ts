/**
 * Which buckets have data on this node, and which of them its shards have dropped.
 *
 * Invariant: that a bucket has data is known from the data themselves, never from a map: a node may be given entries of a bucket before it
 * hears of it, and snapshots and removals leave nothing out.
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
import { dataRange, lastBucketId } from '../records/keys.js';
import { bucketsIn, firstKey } from '../records/ranges.js';
import { isUnreadable } from '../records/sound-reads.js';
import type { DamagedShards } from './damaged-shards.js';
import type { ShardState } from './shard-state.js';

export class HeldBuckets {
  /** Buckets of users that may have data here. */
  private ids = new Set<BucketId>();
  /** Those that data have come for since `damageOfAll`. */
  private readonly written = new Set<BucketId>();
  /** How often these were looked for. */
  private searches = 0;
  /** Buckets that some shard here has dropped. */
  private dropped = new IdRanges<BucketId>();
  /** A key does not read, and nobody can say which shard it is of: every shard is going to be replaced. */
  private damageOfAll: string | undefined;

  constructor(
    private readonly engine: Engine,
    /** Those that are open. */
    private readonly shards: ReadonlyMap<ShardId, ShardState>,
    private readonly damage: DamagedShards,
  ) {}

  /** `isChecked`: what is there is from an earlier life. */
  async find(isChecked = false): Promise<void> {
    this.searches++;
    const wasDamaged = this.damageOfAll !== undefined;
    try {
      const found = await bucketsIn(this.engine, isChecked || wasDamaged);
      // The key that did not read went with the state it was in.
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
      // The key may be of any bucket there can be, also of that which keeps unique values.
      for (let id = 1; id <= lastBucketId; id++) this.ids.add(id as BucketId);
    }
  }

  /** Data of the bucket come into the engine. Hot. */
  noteWritten(bucketId: BucketId): void {
    if (bucketId === systemBucketId) return;
    this.ids.add(bucketId);
    if (this.damageOfAll !== undefined) this.written.add(bucketId);
  }

  /** The shard is being opened: what is wrong with all of them is wrong with it. */
  noteOpened(shardId: ShardId): void {
    if (this.damageOfAll !== undefined) this.damage.note(shardId, this.damageOfAll);
  }

  /** The shard has its state. Gives the buckets it has dropped of which it may have data that are to be removed. */
  noteLoaded({ droppedBuckets }: ShardState): readonly BucketId[] {
    this.dropped = this.dropped.and(droppedBuckets);
    // With such damage all may have data here, and the shard is going to be replaced.
    return this.damageOfAll === undefined ? [...this.ids].filter((id) => droppedBuckets.has(id)) : [];
  }

  /** A shard has dropped the bucket. Gives whether it may have data here. */
  noteDropped(bucketId: BucketId): boolean {
    this.dropped = this.dropped.with(bucketId);
    return this.ids.has(bucketId);
  }

  /** Whether some shard here has dropped the bucket. */
  isDropped(bucketId: BucketId): boolean {
    return this.dropped.has(bucketId);
  }

  /** Those that the shard may have data of. The system shard has a bucket of its own, and no part of the others. */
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

  /** Those that the shard has data of, as far as the engine shows any: quick where every bucket there can be may have some. */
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

  /** Of a removed bucket, once no shard has anything of it: of all there ever were a node would know too many. */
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
