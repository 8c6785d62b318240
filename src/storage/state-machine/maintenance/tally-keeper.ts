/** Begins the tallies of buckets that have a bound, by reading what a shard holds of them, and finds keys there for whoever evicts. */
import { BackgroundWork, type BucketId, type Clock, keyBehind, pause, type ShardId } from '../../../base/index.js';
import type { Engine, EngineRange } from '../../engine/index.js';
import { type KeyOrder, memoryOfKey, type SizedKey } from '../eviction/key-order.js';
import { dataRange, ringOfDataKey, userKeyOfDataKey } from '../records/keys.js';
import { pagesOf } from '../records/ranges.js';
import { decodeValue, isWellFormed } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import { BucketTally, countedBytes } from '../shards/bucket-tally.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';

/** A count that the engine could not finish begins anew after this. */
const retryMs = 5000;
/** A search that has found something reads no more than this. */
const maxSearchedBytes = 16 * 1024 * 1024;

export type TallyKeeperParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly pipeline: WritePipeline;
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  /** What the orders of keys may take together, of all shards and buckets. */
  readonly orderMemoryBytes: number;
};

/** `next`: where the next search goes on; undefined: at the beginning of the arc. */
export type ColdKeys = { readonly keys: readonly SizedKey[]; readonly next: Buffer | undefined };

type FoundKey = SizedKey & { readonly ring: number; readonly isRemoved: boolean };

/** Damage is for reads and comparisons to find. Here it counts for what it takes. */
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

  /** It begins where there is none, or the shard's arc is another one by now. undefined: the shard has no state to count. */
  of(shardId: ShardId, bucketId: BucketId): BucketTally | undefined {
    const shard = this.parts.shards.get(shardId);
    if (shard === undefined || !this.isCountable(shard)) return undefined;
    const { arc } = shard;
    const known = shard.tallies?.get(bucketId);
    if (known?.arc.start === arc.start && known.arc.end === arc.end && known.state !== 'over') {
      // A tally that came of a split has yet to learn its own upper half.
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
    // Entries that wait for old values have not asked for those of this bucket.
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

  /** Keys that the order does not know, from a place on and as many as it has room for. Rejects with CORRUPT. */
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
      return keys.length === 0 || (memoryBytes < order.coldRoomBytes && searchedBytes < maxSearchedBytes);
    });
    return { keys, next };
  }

  /** The range as it is at the call, until `take` says false. Gives where the rest begins; undefined: all was read. */
  private read(range: EngineRange & { gte: Buffer }, take: (key: FoundKey) => boolean): Promise<Buffer | undefined> {
    if (this.isStopped) return Promise.resolve(range.gte);
    const iterator = this.parts.engine.iterate(range);
    const work = new BackgroundWork(this.parts.clock);
    const readAll = async (): Promise<Buffer | undefined> => {
      for await (const page of pagesOf([iterator])) {
        for (const [key, encoded] of page) if (!take(sized(key, encoded)) || this.isStopped) return keyBehind(key);
        await work.rest();
      }
      return undefined;
    };
    const reading = readAll().finally(() => this.readings.delete(reading));
    this.readings.add(reading);
    return reading;
  }

  /** Resolves once nothing reads the engine any more. */
  async stop(): Promise<void> {
    this.isStopped = true;
    if (this.readings.size > 0) await Promise.allSettled(this.readings);
  }
}
