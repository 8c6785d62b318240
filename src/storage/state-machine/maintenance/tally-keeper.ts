/** Starts the tallies of buckets with a quota by scanning a shard's data, and finds candidate keys for eviction. */
import { BackgroundWork, type BucketId, type Clock, keyAfter, pause, type ShardId } from '../../../base/index.js';
import type { Engine, EngineRange } from '../../engine/index.js';
import { type KeyOrder, memoryOfKey, type SizedKey } from '../eviction/key-order.js';
import { dataRange, ringOfDataKey, userKeyOfDataKey } from '../records/keys.js';
import { pagesOf } from '../records/ranges.js';
import { decodeValue, isWellFormed } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import { BucketTally, countedBytes } from '../shards/bucket-tally.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';

/** The delay before a count that failed in the engine may start again. */
const retryMs = 5000;
/** A search for cold keys stops after reading this much, once it has found at least one. */
const maxSearchedBytes = 16 * 1024 * 1024;

export type TallyKeeperParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  /** The memory budget of the eviction orders of all shards and buckets together. */
  readonly orderMemoryBytes: number;
};

/** `next` is where the next search continues. Undefined means the start of the arc. */
export type ColdKeys = { readonly keys: readonly SizedKey[]; readonly next: Buffer | undefined };

type FoundKey = SizedKey & { readonly ring: number; readonly isRemoved: boolean };

/** A malformed value counts with its raw size. Reporting damage is left to reads and digests. */
function sized(dataKey: Buffer, encoded: Buffer): FoundKey {
  const key = userKeyOfDataKey(dataKey);
  const ring = ringOfDataKey(dataKey);
  if (!isWellFormed(encoded)) return { key, ring, revision: 0, bytes: key.length + encoded.length, isRemoved: false };
  const stored = decodeValue(encoded);
  return { key, ring, revision: stored.revision, bytes: countedBytes(key, stored), isRemoved: isRemoved(stored) };
}

export class TallyKeeper {
  private readonly readings = new Set<Promise<unknown>>();
  private isStopped = false;

  constructor(private readonly parts: TallyKeeperParts) {}

  get orderMemoryBytes(): number {
    return this.parts.orderMemoryBytes;
  }

  /**
   * Returns the bucket's tally, and starts one if there is none or the shard's arc has changed. Undefined if the shard
   * has no state to count.
   */
  of(shardId: ShardId, bucketId: BucketId): BucketTally | undefined {
    const shard = this.parts.shards.get(shardId);
    if (shard === undefined || !this.isCountable(shard)) return undefined;
    const { arc } = shard;
    const known = shard.tallies?.get(bucketId);
    if (known?.arc.start === arc.start && known.arc.end === arc.end && known.state !== 'over') {
      // A tally that came from a split has not counted its own upper half yet.
      const lacksUpper = known.state === 'counted' && (known.upper?.state ?? 'over') === 'over';
      if (lacksUpper) this.beginInTurn(shard, bucketId, known.renewUpper());
      return known;
    }
    known?.end();
    const tally = new BucketTally(arc);
    tally.renewUpper();
    shard.tallies ??= new Map();
    shard.tallies.set(bucketId, tally);
    this.beginInTurn(shard, bucketId, tally);
    return tally;
  }

  private beginInTurn(shard: ShardState, bucketId: BucketId, tally: BucketTally): void {
    // Waits for an apply in progress, whose prefetch did not request this bucket's old values.
    if (shard.isApplying) shard.queue.push(() => this.begin(shard, bucketId, tally));
    else this.begin(shard, bucketId, tally);
  }

  /** Ends the tallies of all other buckets. */
  keepOnly(buckets: { has(bucketId: BucketId): boolean }): void {
    for (const shard of this.parts.shards.values()) {
      for (const [bucketId, tally] of shard.tallies ?? []) {
        if (buckets.has(bucketId)) continue;
        tally.end();
        shard.tallies?.delete(bucketId);
      }
      if (shard.tallies?.size === 0) shard.tallies = undefined;
    }
  }

  private isCountable(shard: ShardState): boolean {
    const isOpen = !this.isStopped && this.parts.shards.get(shard.shardId) === shard;
    return isOpen && shard.appliedIndex > 0 && !shard.isLeaving && !shard.needsSnapshot;
  }

  private begin(shard: ShardState, bucketId: BucketId, tally: BucketTally): void {
    if (tally.state === 'over' || !this.isCountable(shard)) {
      tally.end();
      return;
    }
    tally.state = 'counting';
    if (tally.upper !== undefined) tally.upper.state = 'counting';
    this.parts.pipeline.whenWrittenAlone(shard, () => void this.count(shard, bucketId, tally));
  }

  private async count(shard: ShardState, bucketId: BucketId, tally: BucketTally): Promise<void> {
    const { upper } = tally;
    const take = (found: FoundKey): boolean => {
      tally.count(found.bytes, found.isRemoved);
      if (upper !== undefined && found.ring >= upper.arc.start) upper.count(found.bytes, found.isRemoved);
      return tally.state === 'counting' && this.isCountable(shard);
    };
    try {
      const isWhole = (await this.read(dataRange(bucketId, tally.arc.start, tally.arc.end), take)) === undefined;
      tally.state = isWhole && tally.state === 'counting' ? 'counted' : 'over';
    } catch {
      if (!this.isStopped) await pause(this.parts.clock, retryMs);
      tally.state = 'over';
    }
    if (upper !== undefined) upper.state = tally.state;
  }

  /**
   * Finds keys that `order` does not know, starting at `from`, as many as its memory allows. Rejects with CORRUPT on
   * damage.
   */
  async coldKeys(
    shardId: ShardId,
    bucketId: BucketId,
    order: KeyOrder,
    from: Buffer | undefined,
    onlyRemoved = false,
  ): Promise<ColdKeys> {
    const shard = this.parts.shards.get(shardId);
    if (shard === undefined || !this.isCountable(shard)) return { keys: [], next: from };
    const { gte, lt } = dataRange(bucketId, shard.arc.start, shard.arc.end);
    await new Promise<void>((resolve) => this.parts.pipeline.whenWritten(shard, resolve));
    const keys: SizedKey[] = [];
    let memoryBytes = 0;
    let searchedBytes = 0;
    const next = await this.read({ gte: from ?? gte, lt }, (found) => {
      searchedBytes += found.bytes;
      if ((found.isRemoved || !onlyRemoved) && !order.has(found.key)) {
        keys.push({ ...found, key: Buffer.from(found.key) });
        memoryBytes += memoryOfKey(found.key);
      }
      return keys.length === 0 || (memoryBytes < order.coldCapacityBytes && searchedBytes < maxSearchedBytes);
    });
    return { keys, next };
  }

  /**
   * Scans a snapshot of the range until `take` returns false. Returns the key to continue from, or undefined if the
   * whole range was read.
   */
  private read(range: EngineRange & { gte: Buffer }, take: (key: FoundKey) => boolean): Promise<Buffer | undefined> {
    if (this.isStopped) return Promise.resolve(range.gte);
    const iterator = this.parts.engine.iterate(range);
    const work = new BackgroundWork(this.parts.clock);
    const readAll = async (): Promise<Buffer | undefined> => {
      for await (const page of pagesOf([iterator])) {
        for (const [key, encoded] of page) if (!take(sized(key, encoded)) || this.isStopped) return keyAfter(key);
        await work.rest();
      }
      return undefined;
    };
    const reading = readAll().finally(() => this.readings.delete(reading));
    this.readings.add(reading);
    return reading;
  }

  /** Resolves once no scan uses the engine any more. */
  async stop(): Promise<void> {
    this.isStopped = true;
    if (this.readings.size > 0) await Promise.allSettled(this.readings);
  }
}
