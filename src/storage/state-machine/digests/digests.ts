/**
 * Digests of shards: what a replica holds after one entry of the log, in a few kilobytes, so that replicas can be compared. They find what
 * no checksum does: a value that is whole and another one, a key that is gone.
 *
 * Invariants:
 * 1. A digest is of the state after exactly the entry that wants it, whatever is applied meanwhile. Replicas of equal state have equal ones,
 *    whatever version wrote it, and whenever.
 * 2. Nobody waits for one: data are read a little at a time, and all shards together no faster than `bytesPerSecond`.
 * 3. What does not read as it was written is damage, and there is no digest of it.
 */
import {
  BackgroundWork,
  type BucketId,
  type Clock,
  messageOf,
  type ShardId,
  TokenBucket,
} from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { bucketOfDataKey, ringOfDataKey } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';
import { PairCheck } from '../records/pair-check.js';
import { iterateAll } from '../records/range-list.js';
import { dataRanges, pagesOf } from '../records/ranges.js';
import { isUnreadable } from '../records/sound-reads.js';
import { decodeValue, valueIn, versionsIn } from '../records/stored-values.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { MerkleTree } from './merkle-tree.js';

const bytesPerSecond = 8 * 1024 * 1024;
/** What a record costs beside its bytes, so that many small ones take no more of the processor. */
const recordOverheadBytes = 128;

export type ShardDigest = {
  /** The entry of the log after which the shard was so. */
  readonly index: number;
  /** When that was applied here, by the clock that does not jump. */
  readonly appliedMs: number;
  readonly tree: MerkleTree;
  /** The hashes of a bucket's records, combined; of buckets that have any. */
  readonly buckets: ReadonlyMap<BucketId, bigint>;
};

/** What there is of a shard. */
export type KnownDigests = {
  /** The newest that is finished. */
  readonly newest: ShardDigest | undefined;
  /** The entry of the one that is being made; 0: none is. */
  readonly underWay: number;
};

const nothing: KnownDigests = { newest: undefined, underWay: 0 };

export type DigestsParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly buckets: HeldBuckets;
  readonly damage: DamagedShards;
  /** By shard: those that are open. */
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly onFailure: (error: Error) => void;
};

export class Digests {
  /** A shard whose state was replaced is another one here, and has none. */
  private readonly known = new WeakMap<ShardState, KnownDigests>();
  private readonly pace: TokenBucket;
  private readonly running = new Set<Promise<void>>();
  private stopped = false;

  constructor(private readonly parts: DigestsParts) {
    this.pace = new TokenBucket(parts.clock, bytesPerSecond);
  }

  of(shardId: ShardId): KnownDigests {
    const shard = this.parts.shards.get(shardId);
    return (shard && this.known.get(shard)) ?? nothing;
  }

  /** Takes one of the shard as it is now; one of it that is under way is given up. Returns at once. */
  take(shard: ShardState): void {
    const { clock, pipeline, damage } = this.parts;
    if (this.stopped || damage.reasonOf(shard.shardId) !== undefined) return;
    const { appliedIndex: index, position } = shard;
    const appliedMs = clock.nowMs();
    this.known.set(shard, { newest: this.known.get(shard)?.newest, underWay: index });
    pipeline.whenWrittenAlone(shard, () => {
      if (!this.isWanted(shard, index)) return;
      const bucketIds = this.parts.buckets.of(position);
      const work = this.make(shard, { index, appliedMs, bucketIds }).catch((error: unknown) =>
        this.giveUp(shard, index, error),
      );
      this.running.add(work);
      void work.finally(() => this.running.delete(work));
    });
  }

  private isWanted(shard: ShardState, index: number): boolean {
    return !this.stopped && this.parts.shards.get(shard.shardId) === shard && this.known.get(shard)?.underWay === index;
  }

  /** The engine holds the shard as it is to be read until this returns for the first time. */
  private async make(
    shard: ShardState,
    {
      index,
      appliedMs,
      bucketIds,
    }: Pick<ShardDigest, 'index' | 'appliedMs'> & { readonly bucketIds: readonly BucketId[] },
  ): Promise<void> {
    const { engine, clock } = this.parts;
    const { arc } = shard;
    const data = iterateAll(engine, dataRanges(arc, bucketIds));
    const tree = new MerkleTree(arc);
    const buckets = new Map<BucketId, bigint>();
    const check = new PairCheck(engine);
    const work = new BackgroundWork(clock);
    for await (const pairs of pagesOf([data])) {
      await check.check(pairs);
      if (!this.isWanted(shard, index)) return;
      let bytes = 0;
      for (const pair of pairs) {
        const [key, value] = pair;
        const hash = hashOf(pair);
        const bucketId = bucketOfDataKey(key);
        tree.toggle(ringOfDataKey(key), hash);
        buckets.set(bucketId, (buckets.get(bucketId) ?? 0n) ^ hash);
        bytes += key.length + value.length + recordOverheadBytes;
      }
      await work.rest();
      await this.pace.take(bytes);
    }
    if (this.isWanted(shard, index))
      this.known.set(shard, { newest: { index, appliedMs, tree, buckets }, underWay: 0 });
  }

  private giveUp(shard: ShardState, index: number, error: unknown): void {
    const { damage, onFailure } = this.parts;
    if (this.isWanted(shard, index)) this.known.set(shard, { newest: this.known.get(shard)?.newest, underWay: 0 });
    if (this.stopped) return;
    if (isUnreadable(error)) damage.note(shard.shardId, messageOf(error));
    else onFailure(error instanceof Error ? error : new Error(String(error)));
  }

  /** Resolves once nothing of it touches the engine any more. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.pace.close();
    await Promise.all(this.running);
  }
}

const numbers = Buffer.alloc(12);

/**
 * Of what a reader can see of a record: key, revision, when it expires, value, older versions. It is compared among nodes of different versions: to change
 * it takes a new feature level.
 */
function hashOf([key, encoded]: EnginePair): bigint {
  const stored = decodeValue(encoded);
  writeU48(numbers, stored.revision, 0);
  writeU48(numbers, stored.expiresAtMs, 6);
  const hash = hash64(valueIn(stored), hash64(numbers, hash64(key)));
  const versions = versionsIn(stored);
  return versions.length === 0 ? hash : hash64(versions, hash);
}
