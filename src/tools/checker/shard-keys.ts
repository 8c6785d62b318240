/** Maps keys to shards, and generates keys for a given shard. */
import { orderedPrefix, type Random } from '../../base/index.js';
import { arcIndexAt, ringHash } from '../../protocol/ring/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';

export class ShardKeys {
  readonly ids: readonly number[];
  private readonly arcStarts: readonly number[];
  /** A hash tag for each shard, in the order of `ids`. */
  private readonly tags: readonly string[];

  /** `runName` is part of every key, so that runs never share keys. */
  constructor({ shards }: Pick<ClusterMap, 'shards'>, runName: string) {
    this.ids = shards.map(({ id }) => id);
    this.arcStarts = shards.map(({ arcStart }) => arcStart);
    this.tags = findHashTags(this.arcStarts, runName);
  }

  shardOf(key: string): number {
    return this.shardHolding(Buffer.from(key));
  }

  /** The shard of all keys of the ordered bucket with this tag. */
  shardOfOrdered(ringTag: number): number {
    return this.shardHolding(orderedPrefix(ringTag));
  }

  private shardHolding(key: Buffer): number {
    return this.ids[arcIndexAt(this.arcStarts, ringHash(key))] as number;
  }

  /** A key with this name on the shard at index `shardIndex` of `ids`, modulo the shard count. */
  keyOnShard(name: string, shardIndex: number): string {
    return `${name}{${this.tags[shardIndex % this.tags.length]}}`;
  }

  randomIndex(random: Random): number {
    return random.nextU32() % this.ids.length;
  }
}

function findHashTags(arcStarts: readonly number[], runName: string): string[] {
  const tags: string[] = [];
  for (let attempt = 0, foundCount = 0; foundCount < arcStarts.length; attempt++) {
    const tag = `${runName}.${attempt}`;
    const shardIndex = arcIndexAt(arcStarts, ringHash(Buffer.from(tag)));
    if (tags[shardIndex] !== undefined) continue;
    tags[shardIndex] = tag;
    foundCount++;
  }
  return tags;
}
