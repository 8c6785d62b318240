/**
 * The arcs and applied positions of the open shards, according to their own state. The cluster map may be ahead of
 * them.
 */
import { mapKey, RingraftError, type ShardId } from '../../../base/index.js';
import type { FailoverLog } from '../../../protocol/wire/index.js';
import type { Arc } from '../records/keys.js';
import { isOfShard, type ShardPosition, type ShardState } from './shard-state.js';

export class OpenShards {
  constructor(private readonly shards: ReadonlyMap<ShardId, ShardState>) {}

  isOpen(shardId: ShardId): boolean {
    return this.shards.has(shardId);
  }

  /** Returns undefined if the shard is not open. */
  arcOf(shardId: ShardId): Arc | undefined {
    return this.shards.get(shardId)?.arc;
  }

  /** The open shards that hold this engine data key. */
  shardsHolding(dataKey: Buffer): readonly ShardId[] {
    const name = mapKey(dataKey);
    return [...this.shards.values()].filter((shard) => isOfShard(name, shard)).map(({ shardId }) => shardId);
  }

  /** The shard's applied position, whether or not the engine has it yet. */
  positionOf(shardId: ShardId): ShardPosition {
    return this.requireOpenShard(shardId).position;
  }

  /** The log time of the last write that the shard has applied. */
  logTimeOf(shardId: ShardId): number {
    return this.requireOpenShard(shardId).timeMs;
  }

  failoverLogOf(shardId: ShardId): FailoverLog {
    return this.requireOpenShard(shardId).failoverLog;
  }

  private requireOpenShard(shardId: ShardId): ShardState {
    const shard = this.shards.get(shardId);
    if (shard === undefined) throw new RingraftError('WRONG_SHARD', `shard ${shardId} is not open on this node`);
    return shard;
  }

  /** Whether a split has moved the key to another shard. Hot path. */
  hasMovedKey(shardId: ShardId, key: Buffer): boolean {
    return this.shards.get(shardId)?.hasMovedKey(key) === true;
  }
}
