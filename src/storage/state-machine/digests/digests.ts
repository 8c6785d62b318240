/**
 * Shard digests: a Merkle tree of a replica's state after one log entry, a few kilobytes in size, for comparing
 * replicas. They detect what checksums cannot: an intact but wrong value, or a missing key.
 *
 * Invariants:
 * 1. A digest covers the state after exactly the entry that requests it, whatever is applied meanwhile. Replicas with
 *    equal state have equal digests, whichever version wrote the state, and whenever.
 * 2. Digests are computed in the background, in small steps, at no more than `bytesPerSecond` for all shards together.
 *    While the node has other work, a digest takes about a tenth of the time.
 * 3. Data that does not read back as written is reported as damage, and no digest is produced.
 */
import {
  BackgroundWork,
  type BucketId,
  type Clock,
  type Demand,
  messageOf,
  type ShardId,
  TokenBucket,
} from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { bucketOfDataKey, ringOfDataKey } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';
import { PairCheck } from '../records/pair-check.js';
import { iterateAll } from '../records/range-list.js';
import { dataRanges, pagesOf } from '../records/ranges.js';
import { decodeValue, valueIn, versionsIn } from '../records/stored-values.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { HeldBuckets } from '../shards/held-buckets.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { MerkleTree } from './merkle-tree.js';

const bytesPerSecond = 8 * 1024 * 1024;
/**
 * The fixed cost of a record for rate limiting, so that many small records take no more processor time than a few large
 * ones.
 */
const recordOverheadBytes = 128;

export type ShardDigest = {
  /** The index of the log entry that requested the digest. */
  readonly index: number;
  /** The monotonic time at which this node applied that entry. */
  readonly appliedMs: number;
  readonly tree: MerkleTree;
  /** The XOR of the record hashes of each non-empty bucket. */
  readonly buckets: ReadonlyMap<BucketId, bigint>;
};

/** The digests of one shard. */
export type KnownDigests = {
  /** The newest finished digest. */
  readonly newest: ShardDigest | undefined;
  /** The entry index of the digest in progress, or 0 if there is none. */
  readonly underWay: number;
};

const nothing: KnownDigests = { newest: undefined, underWay: 0 };

export type DigestsParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly demand: Demand;
  readonly pipeline: WritePipeline;
  readonly buckets: HeldBuckets;
  readonly damage: DamagedShards;
  /** The open shards. */
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly onFailure: (error: Error) => void;
};

export class Digests {
  /** Keyed by `ShardState`, so a shard whose state was replaced starts without digests. */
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

  /** Whether a digest of any shard is reading the engine. */
  get isBusy(): boolean {
    return this.running.size > 0;
  }

  /** Starts a digest of the shard's current state, and abandons one that is in progress. Returns at once. */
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

  /** Must open its iterator before the first `await`, while the engine holds exactly the state to be hashed. */
  private async make(
    shard: ShardState,
    {
      index,
      appliedMs,
      bucketIds,
    }: Pick<ShardDigest, 'index' | 'appliedMs'> & { readonly bucketIds: readonly BucketId[] },
  ): Promise<void> {
    const { engine, clock, demand } = this.parts;
    const { arc } = shard;
    const data = iterateAll(engine, dataRanges(arc, bucketIds));
    const tree = new MerkleTree(arc);
    const buckets = new Map<BucketId, bigint>();
    const check = new PairCheck(engine);
    const work = new BackgroundWork(clock, demand);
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

  /** Resolves once no digest uses the engine any more. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.pace.close();
    await Promise.all(this.running);
  }
}

const numbers = Buffer.alloc(12);

/**
 * Hashes what a client can see of a record: key, revision, expiry time, value and history. Nodes of different versions
 * compare these hashes, so a change requires a new feature level.
 */
function hashOf([key, encoded]: EnginePair): bigint {
  const stored = decodeValue(encoded);
  writeU48(numbers, stored.revision, 0);
  writeU48(numbers, stored.expiresAtMs, 6);
  const hash = hash64(valueIn(stored), hash64(numbers, hash64(key)));
  const versions = versionsIn(stored);
  return versions.length === 0 ? hash : hash64(versions, hash);
}
