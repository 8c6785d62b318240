/** The highest log index that the client has seen of each shard. It makes reads at level `one` monotonic. */
import { assert, type ShardId } from '../../base/index.js';

export class SeenIndexes {
  private readonly indexByShard = new Map<ShardId, number>();

  get(shard: ShardId): number {
    return this.indexByShard.get(shard) ?? 0;
  }

  record(shard: ShardId, index: number): void {
    assert(index >= 0, () => `invalid log index ${index} for shard ${shard}`);
    if (index > this.get(shard)) this.indexByShard.set(shard, index);
  }

  clear(): void {
    this.indexByShard.clear();
  }
}
