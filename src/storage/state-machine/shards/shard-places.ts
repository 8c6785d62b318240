/** Where the states of the open shards lie on the ring, and how far they are: the cluster map may be ahead of them. */
import { mapKey, RingraftError, type ShardId } from '../../../base/index.js';
import type { FailoverLog } from '../../../protocol/wire/index.js';
import type { Arc } from '../records/keys.js';
import { isOfShard, type ShardPosition, type ShardState } from './shard-state.js';

export class ShardPlaces {
  constructor(private readonly shards: ReadonlyMap<ShardId, ShardState>) {}

  isOpen(shardId: ShardId): boolean {
    return this.shards.has(shardId);
  }

  /** undefined: it is not open. */
  arcOf(shardId: ShardId): Arc | undefined {
    return this.shards.get(shardId)?.arc;
  }

  /** `dataKey`: as the engine has it. */
  holdersOf(dataKey: Buffer): readonly ShardId[] {
    const name = mapKey(dataKey);
    return [...this.shards.values()].filter((shard) => isOfShard(name, shard)).map(({ shardId }) => shardId);
  }

  /** What the shard has applied, whether the engine has it or not. */
  positionOf(shardId: ShardId): ShardPosition {
    return this.openShard(shardId).position;
  }

  /** The log time of the last write that the shard has applied. */
  timeOf(shardId: ShardId): number {
    return this.openShard(shardId).timeMs;
  }

  failoverLogOf(shardId: ShardId): FailoverLog {
    return this.openShard(shardId).failoverLog;
  }

  private openShard(shardId: ShardId): ShardState {
    const shard = this.shards.get(shardId);
    if (shard === undefined) throw new RingraftError('WRONG_SHARD', `shard ${shardId} is not open here`);
    return shard;
  }

  /** Whether a split has given the key to another shard. Hot. */
  hasLost(shardId: ShardId, key: Buffer): boolean {
    return this.shards.get(shardId)?.hasLost(key) === true;
  }
}
