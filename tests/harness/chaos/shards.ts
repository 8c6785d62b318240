/** Maps keys to shards, and generates keys for a given shard. */
import { orderedPrefix, type Random } from '../../../src/base/index.js';
import { arcAt, ringHash } from '../../../src/protocol/ring/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';

export class Shards {
  readonly ids: readonly number[];
  private readonly starts: readonly number[];
  /** A hash tag for each shard, in the order of `ids`. */
  private readonly tags: readonly string[];

  /** `run` is part of every key, so that runs never share keys. */
  constructor({ shards }: Pick<ClusterMap, 'shards'>, run: string) {
    this.ids = shards.map(({ id }) => id);
    this.starts = shards.map(({ arcStart }) => arcStart);
    this.tags = tagsOf(this.starts, run);
  }

  of(key: string): number {
    return this.holding(Buffer.from(key));
  }

  /** The shard of all keys of the ordered bucket with this tag. */
  ofOrdered(ringTag: number): number {
    return this.holding(orderedPrefix(ringTag));
  }

  private holding(key: Buffer): number {
    return this.ids[arcAt(this.starts, ringHash(key))] as number;
  }

  /** A key with this name on the shard at index `at` of `ids`, modulo the shard count. */
  key(name: string, at: number): string {
    return `${name}{${this.tags[at % this.tags.length]}}`;
  }

  any(random: Random): number {
    return random.nextU32() % this.ids.length;
  }
}

function tagsOf(starts: readonly number[], run: string): string[] {
  const tags: string[] = [];
  for (let tried = 0, found = 0; found < starts.length; tried++) {
    const tag = `${run}.${tried}`;
    const at = arcAt(starts, ringHash(Buffer.from(tag)));
    if (tags[at] !== undefined) continue;
    tags[at] = tag;
    found++;
  }
  return tags;
}
