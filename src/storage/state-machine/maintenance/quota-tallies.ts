/** Starts the tallies of buckets with a quota by scanning a shard's data, and finds candidate keys for eviction. */
import { BackgroundPacer, type BucketId, type Clock, keyAfter, pause, type ShardId } from '../../../base/index.js';
import type { Engine, EngineRange } from '../../engine/index.js';
import { type EvictionOrder, memoryOfKey, type SizedKey } from '../eviction/eviction-order.js';
import { dataRange, ringPositionOfDataKey, userKeyOfDataKey } from '../records/keys.js';
import { readIteratorPages } from '../records/ranges.js';
import { decodeValue, isWellFormed } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import { BucketTally, quotaBytesOf } from '../shards/bucket-tally.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';

/** The delay before a count that failed in the engine may start again. */
const retryMs = 5000;
/** A search for cold keys stops after reading this much, once it has found at least one. */
const maxSearchedBytes = 16 * 1024 * 1024;

export type QuotaTalliesDeps = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  /** The memory budget of the eviction orders of all shards and buckets together. */
  readonly evictionOrderBytes: number;
};

/** `nextKey` is where the next search continues. Undefined means the start of the arc. */
export type ColdKeys = { readonly keys: readonly SizedKey[]; readonly nextKey: Buffer | undefined };

type FoundKey = SizedKey & { readonly ringPosition: number; readonly isRemoved: boolean; readonly expiresAtMs: number };

/** A malformed value counts with its raw size. Reporting damage is left to reads and digests. */
function toFoundKey(dataKey: Buffer, encoded: Buffer): FoundKey {
  const key = userKeyOfDataKey(dataKey);
  const ringPosition = ringPositionOfDataKey(dataKey);
  if (!isWellFormed(encoded))
    return { key, ringPosition, revision: 0, bytes: key.length + encoded.length, isRemoved: false, expiresAtMs: 0 };
  const stored = decodeValue(encoded);
  return {
    key,
    ringPosition,
    revision: stored.revision,
    bytes: quotaBytesOf(key, stored),
    isRemoved: isRemoved(stored),
    expiresAtMs: stored.expiresAtMs,
  };
}

export class QuotaTallies {
  private readonly runningScans = new Set<Promise<unknown>>();
  private isStopped = false;

  constructor(private readonly deps: QuotaTalliesDeps) {}

  get evictionOrderBytes(): number {
    return this.deps.evictionOrderBytes;
  }

  /**
   * Returns the bucket's tally, and starts one if there is none or the shard's arc has changed. Undefined if the shard
   * has no state to count.
   */
  tallyOf(shardId: ShardId, bucketId: BucketId): BucketTally | undefined {
    const shard = this.deps.shards.get(shardId);
    if (shard === undefined || !this.isCountable(shard)) return undefined;
    const { arc } = shard;
    const existingTally = shard.quotaTallies?.get(bucketId);
    if (existingTally?.arc.start === arc.start && existingTally.arc.end === arc.end && existingTally.state !== 'over') {
      // A tally that came from a split has not counted its own upper half yet.
      const needsUpperCount =
        existingTally.state === 'counted' && (existingTally.upperHalfTally?.state ?? 'over') === 'over';
      if (needsUpperCount) this.beginCountingAfterApply(shard, bucketId, existingTally.resetUpperHalfTally());
      return existingTally;
    }
    existingTally?.end();
    const tally = new BucketTally(arc);
    tally.resetUpperHalfTally();
    shard.quotaTallies ??= new Map();
    shard.quotaTallies.set(bucketId, tally);
    this.beginCountingAfterApply(shard, bucketId, tally);
    return tally;
  }

  private beginCountingAfterApply(shard: ShardState, bucketId: BucketId, tally: BucketTally): void {
    // Waits for an apply in progress, whose prefetch did not request this bucket's old values.
    if (shard.isApplying) shard.applyQueue.push(() => this.beginCounting(shard, bucketId, tally));
    else this.beginCounting(shard, bucketId, tally);
  }

  /** Ends the tallies of all other buckets. */
  endTalliesExcept(buckets: { has(bucketId: BucketId): boolean }): void {
    for (const shard of this.deps.shards.values()) {
      for (const [bucketId, tally] of shard.quotaTallies ?? []) {
        if (buckets.has(bucketId)) continue;
        tally.end();
        shard.quotaTallies?.delete(bucketId);
      }
      if (shard.quotaTallies?.size === 0) shard.quotaTallies = undefined;
    }
  }

  private isCountable(shard: ShardState): boolean {
    const isOpen = !this.isStopped && this.deps.shards.get(shard.shardId) === shard;
    return isOpen && shard.appliedIndex > 0 && !shard.isInTransition && !shard.needsSnapshot;
  }

  private beginCounting(shard: ShardState, bucketId: BucketId, tally: BucketTally): void {
    if (tally.state === 'over' || !this.isCountable(shard)) {
      tally.end();
      return;
    }
    tally.state = 'counting';
    if (tally.upperHalfTally !== undefined) tally.upperHalfTally.state = 'counting';
    this.deps.pipeline.whenWrittenExactly(shard, () => void this.countBucket(shard, bucketId, tally));
  }

  private async countBucket(shard: ShardState, bucketId: BucketId, tally: BucketTally): Promise<void> {
    const { upperHalfTally } = tally;
    const onKey = (foundKey: FoundKey): boolean => {
      tally.addKey(foundKey.bytes, foundKey.isRemoved);
      if (!foundKey.isRemoved) tally.addExpiry(foundKey.expiresAtMs);
      if (upperHalfTally !== undefined && foundKey.ringPosition >= upperHalfTally.arc.start)
        upperHalfTally.addKey(foundKey.bytes, foundKey.isRemoved);
      return tally.state === 'counting' && this.isCountable(shard);
    };
    try {
      const isComplete =
        (await this.scanRange(dataRange(bucketId, tally.arc.start, tally.arc.end), onKey)) === undefined;
      tally.state = isComplete && tally.state === 'counting' ? 'counted' : 'over';
    } catch {
      if (!this.isStopped) await pause(this.deps.clock, retryMs);
      tally.state = 'over';
    }
    if (upperHalfTally !== undefined) upperHalfTally.state = tally.state;
  }

  /**
   * Finds keys that `evictionOrder` does not know, starting at `from`, as many as its memory allows. Rejects with CORRUPT on
   * damage.
   */
  async findColdKeys(
    shardId: ShardId,
    bucketId: BucketId,
    evictionOrder: EvictionOrder,
    startKey: Buffer | undefined,
    onlyRemoved = false,
  ): Promise<ColdKeys> {
    const shard = this.deps.shards.get(shardId);
    if (shard === undefined || !this.isCountable(shard)) return { keys: [], nextKey: startKey };
    const { gte, lt } = dataRange(bucketId, shard.arc.start, shard.arc.end);
    await new Promise<void>((resolve) => this.deps.pipeline.whenWritten(shard, resolve));
    const keys: SizedKey[] = [];
    let memoryBytes = 0;
    let searchedBytes = 0;
    const nextKey = await this.scanRange({ gte: startKey ?? gte, lt }, (foundKey) => {
      searchedBytes += foundKey.bytes;
      if ((foundKey.isRemoved || !onlyRemoved) && !evictionOrder.has(foundKey.key)) {
        keys.push({ ...foundKey, key: Buffer.from(foundKey.key) });
        memoryBytes += memoryOfKey(foundKey.key);
      }
      return keys.length === 0 || (memoryBytes < evictionOrder.coldCapacityBytes && searchedBytes < maxSearchedBytes);
    });
    return { keys, nextKey };
  }

  /**
   * Scans a snapshot of the range until `onKey` returns false. Returns the key to continue from, or undefined if the
   * whole range was read.
   */
  private scanRange(
    range: EngineRange & { gte: Buffer },
    onKey: (key: FoundKey) => boolean,
  ): Promise<Buffer | undefined> {
    if (this.isStopped) return Promise.resolve(range.gte);
    const iterator = this.deps.engine.iterate(range);
    const pacer = new BackgroundPacer(this.deps.clock);
    const readAll = async (): Promise<Buffer | undefined> => {
      for await (const page of readIteratorPages([iterator])) {
        for (const [key, encoded] of page) if (!onKey(toFoundKey(key, encoded)) || this.isStopped) return keyAfter(key);
        await pacer.pace();
      }
      return undefined;
    };
    const scanPromise = readAll().finally(() => this.runningScans.delete(scanPromise));
    this.runningScans.add(scanPromise);
    return scanPromise;
  }

  /** Resolves once no scan uses the engine any more. */
  async stop(): Promise<void> {
    this.isStopped = true;
    if (this.runningScans.size > 0) await Promise.allSettled(this.runningScans);
  }
}
