/** The highest log index that the client has seen of each shard. It makes reads at level `one` monotonic. */
import { assert, type ShardId } from '../../base/index.js';

export class SeenIndexes {
  private readonly seen = new Map<ShardId, number>();

  at(shard: ShardId): number {
    return this.seen.get(shard) ?? 0;
  }

  note(shard: ShardId, index: number): void {
    assert(index >= 0, () => `invalid log index ${index} for shard ${shard}`);
    if (index > this.at(shard)) this.seen.set(shard, index);
  }

  clear(): void {
    this.seen.clear();
  }
}
