/** The key store of leaderless buckets. Their replicas keep their own log, and write each key's new state directly. */

import { type BucketId, messageOf, type ShardId } from '../../base/index.js';
import type { Engine } from '../engine/index.js';
import { DirectShard, ReplicaRecords } from './commands/direct-shard.js';
import { KeyStore, type KeyStoreOptions } from './key-store.js';
import { isUnreadable } from './records/isolated-reads.js';
import { readShardRange, type ShardRangeQuery, type ShardRangeResult } from './values/shard-range.js';

export class LeaderlessStore extends KeyStore {
  readonly replicaRecords = new ReplicaRecords(this.engine);

  /** The engine, usually a `leaderlessNamespace`, must be open already, and the caller remains responsible for closing it. */
  static async open(engine: Engine, options: KeyStoreOptions): Promise<LeaderlessStore> {
    const store = new LeaderlessStore(engine, options);
    await store.start();
    return store;
  }

  /** The write interface of an open shard. */
  directShard(shardId: ShardId): DirectShard {
    return new DirectShard(this.requireShard(shardId), this.writer, this.writePipeline);
  }

  /** See `readShardRange`. A read from the start of the shard includes everything applied so far. */
  async readRingRange(shardId: ShardId, bucketId: BucketId, query: ShardRangeQuery): Promise<ShardRangeResult> {
    const shard = this.requireShard(shardId);
    if (query.after.length === 0) await this.untilWritten(shard);
    try {
      return await readShardRange(this.engine, this.options.clock, bucketId, shard.arc, query);
    } catch (error) {
      if (isUnreadable(error)) this.damagedShards.markDamaged(shardId, messageOf(error));
      throw error;
    }
  }
}
