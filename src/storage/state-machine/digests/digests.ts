/**
 * Shard digests: a Merkle tree of a replica's state after one log entry, a few kilobytes in size, for comparing
 * replicas. They detect what checksums cannot: an intact but wrong value, or a missing key.
 *
 * Invariants:
 * 1. A digest covers the state after exactly the entry that requests it, whatever is applied meanwhile. Replicas with
 *    equal state have equal digests, whichever version wrote the state, and whenever.
 * 2. Digests are computed in the background, in small steps, at no more than `maxBytesPerSecond` for all shards together.
 *    While the node has other work, a digest takes about a tenth of the time.
 * 3. Data that does not read back as written is reported as damage, and no digest is produced.
 */
import {
  assert,
  BackgroundPacer,
  type BucketId,
  type Clock,
  type ForegroundCounter,
  messageOf,
  type ShardId,
  TokenBucket,
} from '../../../base/index.js';
import { hash64 } from '../../../protocol/ring/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { isUnreadable } from '../records/isolated-reads.js';
import { bucketOfDataKey, ringPositionOfDataKey } from '../records/keys.js';
import { writeU48 } from '../records/numbers.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { iterateRanges } from '../records/range-list.js';
import { dataRanges, readIteratorPages } from '../records/ranges.js';
import { decodeValue, encodedHistoryIn, valueIn } from '../records/stored-values.js';
import type { DamagedShards } from '../shards/damaged-shards.js';
import type { LocalBuckets } from '../shards/local-buckets.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { MerkleTree } from './merkle-tree.js';

const maxBytesPerSecond = 8 * 1024 * 1024;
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
export type ShardDigestState = {
  /** The newest finished digest. */
  readonly newest: ShardDigest | undefined;
  /** The entry index of the digest in progress, or 0 if there is none. */
  readonly inProgressIndex: number;
};

const noDigests: ShardDigestState = { newest: undefined, inProgressIndex: 0 };

export type DigestsDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly foregroundActivity: ForegroundCounter;
  readonly pipeline: WritePipeline;
  readonly buckets: LocalBuckets;
  readonly damagedShards: DamagedShards;
  /** The open shards. */
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly onFailure: (error: Error) => void;
};

export class Digests {
  /** Keyed by `ShardState`, so a shard whose state was replaced starts without digests. */
  private readonly digestsByShard = new WeakMap<ShardState, ShardDigestState>();
  private readonly rateLimiter: TokenBucket;
  private readonly runningDigests = new Set<Promise<void>>();
  private isStopped = false;

  constructor(private readonly deps: DigestsDeps) {
    this.rateLimiter = new TokenBucket(deps.clock, maxBytesPerSecond);
  }

  digestsOf(shardId: ShardId): ShardDigestState {
    const shard = this.deps.shards.get(shardId);
    return (shard && this.digestsByShard.get(shard)) ?? noDigests;
  }

  /** Whether a digest of any shard is reading the engine. */
  get isBusy(): boolean {
    return this.runningDigests.size > 0;
  }

  /** Starts a digest of the shard's current state, and abandons one that is in progress. Returns at once. */
  startDigest(shard: ShardState): void {
    const { clock, pipeline, damagedShards } = this.deps;
    if (this.isStopped || damagedShards.reasonOf(shard.shardId) !== undefined) return;
    const { appliedIndex: index, position } = shard;
    const appliedMs = clock.nowMs();
    this.digestsByShard.set(shard, { newest: this.digestsByShard.get(shard)?.newest, inProgressIndex: index });
    pipeline.whenWrittenExactly(shard, () => {
      if (!this.isDigestStillWanted(shard, index)) return;
      const bucketIds = this.deps.buckets.bucketsOf(position);
      assert(
        pipeline.writtenPosition(shard.shardId)?.appliedIndex === index,
        'a digest must cover the state after exactly its entry',
      );
      const digestPromise = this.computeDigest(shard, { index, appliedMs, bucketIds }).catch((error: unknown) =>
        this.onDigestFailed(shard, index, error),
      );
      this.runningDigests.add(digestPromise);
      void digestPromise.finally(() => this.runningDigests.delete(digestPromise));
    });
  }

  private isDigestStillWanted(shard: ShardState, index: number): boolean {
    return (
      !this.isStopped &&
      this.deps.shards.get(shard.shardId) === shard &&
      this.digestsByShard.get(shard)?.inProgressIndex === index
    );
  }

  /** Must open its iterator before the first `await`, while the engine holds exactly the state to be hashed. */
  private async computeDigest(
    shard: ShardState,
    {
      index,
      appliedMs,
      bucketIds,
    }: Pick<ShardDigest, 'index' | 'appliedMs'> & { readonly bucketIds: readonly BucketId[] },
  ): Promise<void> {
    const { engine, clock, foregroundActivity } = this.deps;
    const { arc } = shard;
    const dataIterator = iterateRanges(engine, dataRanges(arc, bucketIds));
    const tree = new MerkleTree(arc);
    const buckets = new Map<BucketId, bigint>();
    const pairVerifier = new PairVerifier(engine);
    const pacer = new BackgroundPacer(clock, 'maintenance', foregroundActivity);
    for await (const pairs of readIteratorPages([dataIterator])) {
      await pairVerifier.verify(pairs);
      if (!this.isDigestStillWanted(shard, index)) return;
      let bytes = 0;
      for (const pair of pairs) {
        const [key, value] = pair;
        const hash = hashRecord(pair);
        const bucketId = bucketOfDataKey(key);
        tree.toggle(ringPositionOfDataKey(key), hash);
        buckets.set(bucketId, (buckets.get(bucketId) ?? 0n) ^ hash);
        bytes += key.length + value.length + recordOverheadBytes;
      }
      await pacer.pace();
      await this.rateLimiter.acquire(bytes);
    }
    if (this.isDigestStillWanted(shard, index))
      this.digestsByShard.set(shard, { newest: { index, appliedMs, tree, buckets }, inProgressIndex: 0 });
  }

  private onDigestFailed(shard: ShardState, index: number, error: unknown): void {
    const { damagedShards, onFailure } = this.deps;
    if (this.isDigestStillWanted(shard, index))
      this.digestsByShard.set(shard, { newest: this.digestsByShard.get(shard)?.newest, inProgressIndex: 0 });
    if (this.isStopped) return;
    if (isUnreadable(error)) damagedShards.markDamaged(shard.shardId, messageOf(error));
    else onFailure(error instanceof Error ? error : new Error(String(error)));
  }

  /** Resolves once no digest uses the engine any more. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.rateLimiter.close();
    await Promise.all(this.runningDigests);
  }
}

const headerScratch = Buffer.alloc(12);

/**
 * Hashes what a client can see of a record: key, revision, expiry time, value and history. Nodes of different versions
 * compare these hashes, so a change requires a new feature level.
 */
function hashRecord([key, encoded]: EnginePair): bigint {
  const stored = decodeValue(encoded);
  writeU48(headerScratch, stored.revision, 0);
  writeU48(headerScratch, stored.expiresAtMs, 6);
  const hash = hash64(valueIn(stored), hash64(headerScratch, hash64(key)));
  const versions = encodedHistoryIn(stored);
  return versions.length === 0 ? hash : hash64(versions, hash);
}
