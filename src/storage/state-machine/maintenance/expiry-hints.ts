/**
 * Maintains a node's expiry hints, the index of keys by expiry time. A write deletes the hint of the value that it
 * replaces or removes, if it knows that value. A put of a key that is not in memory does not, and neither does the
 * removal of a bucket. So whenever the number of hints has doubled, a background pass deletes the stale ones.
 *
 * Invariants:
 * 1. Hints are local to a node: deleting a stale one needs no log entry.
 * 2. A pass reads the values of a sample of each page of hints, and reads all of them only if the sample has stale
 *    hints. Keys that are never overwritten thus cost almost nothing.
 */
import { BackgroundPacer, type BucketId, type Clock, type ShardId } from '../../../base/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { layoutOf } from '../records/bucket-layouts.js';
import { isIntact } from '../records/checksums.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import { dataKeyOfHint, decodeExpiryHintKey, dueHintRange, type ExpiredKey, expiryHintKey } from '../records/keys.js';
import { readPages } from '../records/ranges.js';
import { decodeValue, type StoredValue } from '../records/stored-values.js';
import { isRemoved, removalTimeMs } from '../records/versions.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { ValueReader } from '../values/value-reader.js';
import {
  type BucketExpiries,
  type BucketExpiryQuery,
  expiredKeys,
  expiredKeysOfBucket,
  maxHintTimeMs,
} from './expired-keys.js';

/** A pass over the hints, to delete stale ones, starts only after at least this many were added. */
export const defaultMinHintsPerPass = 16_384;
const hintsPerPage = 1024;
const samplesPerPage = 16;
const minStaleSamples = 2;
/** The target size of one read of values, estimated from the largest value seen so far. */
const maxReadBytes = 4 * 1024 * 1024;
const maxReadValues = 128;
const initialReadValues = 16;

/** Undefined if one of the values is unreadable. */
type FoundValues = readonly (StoredValue | undefined)[] | undefined;

export type ExpiryHintsDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly reader: ValueReader;
  readonly pipeline: WritePipeline;
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly minHintsPerPass: number;
};

export class ExpiryHints {
  private bucketTtlsMs: ReadonlyMap<BucketId, number> = new Map();
  /** The number of hints that the last pass kept. */
  private keptHintCount = 0;
  /** The hints added since the last pass began, minus those deleted. */
  private hintGrowth = 0;
  private passCount = 0;
  private runningPass: Promise<void> | undefined;
  private readonly pipelineWaits: PipelineWaits;
  /** Stale hints that passes removed. */
  prunedHintCount = 0;

  constructor(private readonly deps: ExpiryHintsDeps) {
    this.pipelineWaits = new PipelineWaits(deps.pipeline);
  }

  /** Sets the buckets' TTLs. The history of a removed key is kept for the TTL of its bucket. */
  setBucketTtls(buckets: readonly Pick<MapBucket, 'id' | 'ttlMs'>[]): void {
    this.bucketTtlsMs = new Map(buckets.map(({ id, ttlMs = 0 }) => [id, ttlMs]));
  }

  /** See `expiredKeys`. */
  dueHints(nowMs: number, afterHint: Buffer | undefined, count: number): Promise<readonly ExpiredKey[]> {
    return expiredKeys(this.deps.engine, nowMs, afterHint, count);
  }

  /** See `expiredKeysOfBucket`. It sees all that the shard has applied. Undefined if the shard's state is going away. */
  async dueHintsOfBucket(shardId: ShardId, query: BucketExpiryQuery): Promise<BucketExpiries | undefined> {
    const shard = this.deps.shards.get(shardId);
    if (shard === undefined) return undefined;
    await this.pipelineWaits.untilWritten(shard);
    if (this.pipelineWaits.isStopped || shard.isInTransition) return undefined;
    return expiredKeysOfBucket(this.deps.engine, shard, query);
  }

  /**
   * Starts to write the pending hints of ordered buckets that are due by then, because `dueHints` reads only the engine. In
   * such a bucket, clients see when a marker appears and when it goes.
   */
  flushDueBy(wallMs: number): void {
    for (const shard of this.deps.shards.values()) {
      if (shard.pendingWrites !== undefined && shard.pendingWrites.earliestOrderedExpiryMs <= wallMs)
        void this.pipelineWaits.untilWritten(shard);
    }
  }

  /** Removes the stale ones of these hints, reading a few values at a time. Returns how many it removed. */
  async dropStale(hints: readonly ExpiredKey[], mayDrop: (hint: ExpiredKey) => boolean = () => true): Promise<number> {
    let droppedCount = 0;
    let largestBytes = 1;
    for (
      let i = 0, count = initialReadValues;
      i < hints.length && !this.pipelineWaits.isStopped && !this.isAnyShardInTransition;
    ) {
      const batch = hints.slice(i, i + count);
      const values = await this.readValues(batch);
      const staleHints = (await this.findStale(batch, values)).filter(mayDrop);
      if (this.pipelineWaits.isStopped || this.isAnyShardInTransition) break;
      this.drop(staleHints);
      droppedCount += staleHints.length;
      i += count;
      for (const value of values ?? []) largestBytes = Math.max(largestBytes, value?.encoded.length ?? 0);
      count = Math.max(1, Math.min(maxReadValues, Math.floor(maxReadBytes / largestBytes)));
    }
    return droppedCount;
  }

  /** The hints whose keys are gone or have another expiry. Keys that cannot be read keep their hints. */
  private async findStale(hints: readonly ExpiredKey[], values: FoundValues): Promise<readonly ExpiredKey[]> {
    if (values === undefined) return [];
    const staleHints: ExpiredKey[] = [];
    const removedKeyHints: { readonly hint: ExpiredKey; readonly correctHintKey: Buffer }[] = [];
    for (const [i, hint] of hints.entries()) {
      const value = values[i];
      if (value === undefined || (!isRemoved(value) && value.expiresAtMs !== hint.expiresAtMs)) staleHints.push(hint);
      const ttlMs = this.bucketTtlsMs.get(hint.bucketId);
      if (value === undefined || !isRemoved(value) || ttlMs === undefined) continue;
      if (ttlMs === 0) {
        // A snapshot brings a hint for every marker. No leader reclaims one that stays for ever.
        if (layoutOf(hint.key).isPermanent(value)) staleHints.push(hint);
        continue;
      }
      const historyExpiryMs = removalTimeMs(value) + ttlMs;
      if (historyExpiryMs !== hint.expiresAtMs)
        removedKeyHints.push({ hint, correctHintKey: expiryHintKey(historyExpiryMs, dataKeyOfHint(hint)) });
    }
    if (removedKeyHints.length === 0) return staleHints;
    // A removed key with history needs one hint. After a change of the bucket's TTL that hint may have any time, so it
    // is stale only if a hint with the correct time exists too.
    const keys = removedKeyHints.map(({ correctHintKey }) => correctHintKey);
    const correctHints = await readAllOrThrow(this.deps.engine, keys).catch(() => []);
    return [...staleHints, ...removedKeyHints.filter((_, i) => correctHints[i] !== undefined).map(({ hint }) => hint)];
  }

  /** Bypasses the cache, where these values would displace those that clients read. */
  private async readValues(hints: readonly ExpiredKey[]): Promise<FoundValues> {
    const { engine, reader } = this.deps;
    const keys = hints.map(dataKeyOfHint);
    const stored = await readAllOrThrow(engine, keys).catch(() => undefined);
    if (stored?.every((encoded, i) => encoded === undefined || isIntact(keys[i] as Buffer, encoded)) !== true) return;
    return hints.map((hint, i) => {
      const cachedValue = reader.peek(hint.bucketId, hint.key);
      const encoded = stored[i];
      return cachedValue === undefined ? encoded && decodeValue(encoded) : (cachedValue ?? undefined);
    });
  }

  /** Deletes hints that no log entry will delete on this node. */
  drop(hints: readonly ExpiredKey[]): void {
    for (const { hintKey } of hints) this.deps.pipeline.deleteStray(hintKey);
  }

  /**
   * Notes that this many hints were added or may have become stale. A negative number means that hints were deleted.
   * Hot path.
   */
  recordGrowth(hintCount: number): void {
    this.hintGrowth = Math.max(-this.keptHintCount, this.hintGrowth + hintCount);
    if (this.runningPass === undefined && this.isPassDue) this.runningPass = this.run();
  }

  private get isPassDue(): boolean {
    return this.hintGrowth >= Math.max(this.deps.minHintsPerPass, this.keptHintCount) && !this.pipelineWaits.isStopped;
  }

  /** While a shard's state is being replaced, its keys are missing, so valid hints would look stale. */
  private get isAnyShardInTransition(): boolean {
    for (const { isInTransition } of this.deps.shards.values()) if (isInTransition) return true;
    return false;
  }

  /** Resolves once no pass is running. */
  async untilIdle(): Promise<void> {
    await this.runningPass;
  }

  /** Resolves once no pass uses the engine any more. */
  stop(): Promise<void> {
    this.pipelineWaits.stop();
    return this.untilIdle();
  }

  private async run(): Promise<void> {
    // Deferred, because the caller is in the middle of applying an entry.
    await new Promise<void>((resolve) => this.deps.clock.defer(resolve));
    // Errors are ignored: a pass is optional, and reads and digests report damage.
    while (this.isPassDue) await this.runPass().catch(() => {});
    this.runningPass = undefined;
  }

  private async runPass(): Promise<void> {
    const { engine, clock } = this.deps;
    this.hintGrowth = 0;
    this.passCount++;
    await this.flush('applied');
    if (this.pipelineWaits.isStopped) return;
    const pacer = new BackgroundPacer(clock);
    const range = { ...dueHintRange(maxHintTimeMs, undefined), keysOnly: true, readAheadBytes: 256 * 1024 };
    let keptCount = 0;
    for await (const pairs of readPages(engine, range, hintsPerPage)) {
      const prunedCount = await this.prune(pairs.map(([hint]) => hint));
      if (this.pipelineWaits.isStopped) return;
      keptCount += pairs.length - prunedCount;
      // A pass that has fallen behind the writes does not pause.
      if (!this.isPassDue) await pacer.pace();
    }
    this.keptHintCount = keptCount;
  }

  /** Returns how many of the hints it removed. */
  private async prune(page: readonly Buffer[]): Promise<number> {
    const stride = Math.ceil(page.length / samplesPerPage);
    const samples = page.filter((_, i) => (i + this.passCount) % stride === 0).map(decodeExpiryHintKey);
    if ((await this.findStale(samples, await this.readValues(samples))).length < minStaleSamples) return 0;
    const prunedCount = await this.dropStale(page.map(decodeExpiryHintKey));
    this.prunedHintCount += prunedCount;
    if (prunedCount > 0) await this.flush('written');
    return prunedCount;
  }

  private flush(stage: 'applied' | 'written'): Promise<void> {
    return this.pipelineWaits.until((done) => this.deps.pipeline.sync(stage, done));
  }
}
