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
import { BackgroundWork, type BucketId, type Clock, isOrderedKey, type ShardId } from '../../../base/index.js';
import { type MapBucket, Mark } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { isIntact } from '../records/checksums.js';
import { readAllSoundly } from '../records/isolated-reads.js';
import { decodeExpiryKey, type ExpiredKey, expiryKey, expiryRange, storedKeyOf } from '../records/keys.js';
import { newestIn } from '../records/ordered-versions.js';
import { pages } from '../records/ranges.js';
import { decodeValue, type StoredValue } from '../records/stored-values.js';
import { endedAtMs, isRemoved } from '../records/versions.js';
import { PipelineWaits } from '../shards/pipeline-waits.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import type { Reader } from '../values/reader.js';
import { expiredKeys } from './expired-keys.js';

/** A pass over the hints, to delete stale ones, starts only after at least this many were added. */
export const defaultMinHintsPerPass = 16_384;
const hintsPerPage = 1024;
const samplesPerPage = 16;
const minStaleSamples = 2;
/** The target size of one read of values, estimated from the largest value seen so far. */
const maxReadBytes = 4 * 1024 * 1024;
const maxReadValues = 128;
const firstReadValues = 16;
const lastTimeMs = 2 ** 48 - 2;

/** Undefined if one of the values is unreadable. */
type FoundValues = readonly (StoredValue | undefined)[] | undefined;

export type ExpiryHintsParts = {
  readonly engine: Engine;
  readonly clock: Clock;
  readonly reader: Reader;
  readonly pipeline: WritePipeline;
  readonly shards: ReadonlyMap<ShardId, ShardState>;
  readonly minHintsPerPass: number;
};

export class ExpiryHints {
  private bucketTtlsMs: ReadonlyMap<BucketId, number> = new Map();
  /** The number of hints that the last pass kept. */
  private keptHints = 0;
  /** The hints added since the last pass began, minus those deleted. */
  private growth = 0;
  private passes = 0;
  private running: Promise<void> | undefined;
  private readonly waits: PipelineWaits;
  /** Stale hints that passes removed. */
  prunedHints = 0;

  constructor(private readonly parts: ExpiryHintsParts) {
    this.waits = new PipelineWaits(parts.pipeline);
  }

  /** Sets the buckets' TTLs. The history of a removed key is kept for the TTL of its bucket. */
  useBuckets(buckets: readonly Pick<MapBucket, 'id' | 'ttlMs'>[]): void {
    this.bucketTtlsMs = new Map(buckets.map(({ id, ttlMs = 0 }) => [id, ttlMs]));
  }

  /** See `expiredKeys`. */
  due(nowMs: number, after: Buffer | undefined, count: number): Promise<readonly ExpiredKey[]> {
    return expiredKeys(this.parts.engine, nowMs, after, count);
  }

  /**
   * Starts to write the pending hints of ordered buckets that are due by then, because `due` reads only the engine. In
   * such a bucket, clients see when a marker appears and when it goes.
   */
  flushDueBy(wallMs: number): void {
    for (const shard of this.parts.shards.values()) {
      if (shard.pending !== undefined && shard.pending.firstOrderedHintMs <= wallMs) void this.waits.written(shard);
    }
  }

  /** Removes the stale ones of these hints, reading a few values at a time. Returns how many it removed. */
  async dropStale(hints: readonly ExpiredKey[], mayDrop: (hint: ExpiredKey) => boolean = () => true): Promise<number> {
    let dropped = 0;
    let largestBytes = 1;
    for (let at = 0, count = firstReadValues; at < hints.length && !this.waits.isStopped && !this.isStateReplaced; ) {
      const some = hints.slice(at, at + count);
      const values = await this.valuesOf(some);
      const stale = (await this.staleAmong(some, values)).filter(mayDrop);
      if (this.waits.isStopped || this.isStateReplaced) break;
      this.drop(stale);
      dropped += stale.length;
      at += count;
      for (const value of values ?? []) largestBytes = Math.max(largestBytes, value?.encoded.length ?? 0);
      count = Math.max(1, Math.min(maxReadValues, Math.floor(maxReadBytes / largestBytes)));
    }
    return dropped;
  }

  /** The hints whose keys are gone or have another expiry. Keys that cannot be read keep their hints. */
  private async staleAmong(hints: readonly ExpiredKey[], values: FoundValues): Promise<readonly ExpiredKey[]> {
    if (values === undefined) return [];
    const stale: ExpiredKey[] = [];
    const ofRemovedKeys: { readonly hint: ExpiredKey; readonly proper: Buffer }[] = [];
    for (const [at, hint] of hints.entries()) {
      const value = values[at];
      if (value === undefined || (!isRemoved(value) && value.expiresAtMs !== hint.expiresAtMs)) stale.push(hint);
      const ttlMs = this.bucketTtlsMs.get(hint.bucketId);
      if (value === undefined || !isRemoved(value) || ttlMs === undefined) continue;
      if (ttlMs === 0) {
        // A snapshot brings a hint for every marker. No leader reclaims one that stays for ever.
        if (isOrderedKey(hint.key) && (newestIn(value).mark ?? Mark.Plain) < Mark.Transient) stale.push(hint);
        continue;
      }
      const endMs = endedAtMs(value) + ttlMs;
      if (endMs !== hint.expiresAtMs) ofRemovedKeys.push({ hint, proper: expiryKey(endMs, storedKeyOf(hint)) });
    }
    if (ofRemovedKeys.length === 0) return stale;
    // A removed key with history needs one hint. After a change of the bucket's TTL that hint may have any time, so it
    // is stale only if a hint with the correct time exists too.
    const keys = ofRemovedKeys.map(({ proper }) => proper);
    const found = await readAllSoundly(this.parts.engine, keys).catch(() => []);
    return [...stale, ...ofRemovedKeys.filter((_, at) => found[at] !== undefined).map(({ hint }) => hint)];
  }

  /** Bypasses the cache, where these values would displace those that clients read. */
  private async valuesOf(hints: readonly ExpiredKey[]): Promise<FoundValues> {
    const { engine, reader } = this.parts;
    const keys = hints.map(storedKeyOf);
    const stored = await readAllSoundly(engine, keys).catch(() => undefined);
    if (stored?.every((encoded, at) => encoded === undefined || isIntact(keys[at] as Buffer, encoded)) !== true) return;
    return hints.map((hint, at) => {
      const known = reader.peek(hint.bucketId, hint.key);
      const encoded = stored[at];
      return known === undefined ? encoded && decodeValue(encoded) : (known ?? undefined);
    });
  }

  /** Deletes hints that no log entry will delete on this node. */
  drop(hints: readonly ExpiredKey[]): void {
    for (const { hint } of hints) this.parts.pipeline.deleteStray(hint);
  }

  /**
   * Notes that this many hints were added or may have become stale. A negative number means that hints were deleted.
   * Hot path.
   */
  noteGrowth(hints: number): void {
    this.growth = Math.max(-this.keptHints, this.growth + hints);
    if (this.running === undefined && this.isPassDue) this.running = this.run();
  }

  private get isPassDue(): boolean {
    return this.growth >= Math.max(this.parts.minHintsPerPass, this.keptHints) && !this.waits.isStopped;
  }

  /** While a shard's state is being replaced, its keys are missing, so valid hints would look stale. */
  private get isStateReplaced(): boolean {
    for (const { isLeaving } of this.parts.shards.values()) if (isLeaving) return true;
    return false;
  }

  /** Resolves once no pass is running. */
  async untilIdle(): Promise<void> {
    await this.running;
  }

  /** Resolves once no pass uses the engine any more. */
  stop(): Promise<void> {
    this.waits.stop();
    return this.untilIdle();
  }

  private async run(): Promise<void> {
    // Deferred, because the caller is in the middle of applying an entry.
    await new Promise<void>((resolve) => this.parts.clock.defer(resolve));
    // Errors are ignored: a pass is optional, and reads and digests report damage.
    while (this.isPassDue) await this.pass().catch(() => {});
    this.running = undefined;
  }

  private async pass(): Promise<void> {
    const { engine, clock } = this.parts;
    this.growth = 0;
    this.passes++;
    await this.flush('applied');
    if (this.waits.isStopped) return;
    const work = new BackgroundWork(clock);
    const range = { ...expiryRange(lastTimeMs, undefined), keysOnly: true, readAheadBytes: 256 * 1024 };
    let kept = 0;
    for await (const pairs of pages(engine, range, hintsPerPage)) {
      const pruned = await this.prune(pairs.map(([hint]) => hint));
      if (this.waits.isStopped) return;
      kept += pairs.length - pruned;
      // A pass that has fallen behind the writes does not pause.
      if (!this.isPassDue) await work.rest();
    }
    this.keptHints = kept;
  }

  /** Returns how many of the hints it removed. */
  private async prune(page: readonly Buffer[]): Promise<number> {
    const stride = Math.ceil(page.length / samplesPerPage);
    const samples = page.filter((_, at) => (at + this.passes) % stride === 0).map(decodeExpiryKey);
    if ((await this.staleAmong(samples, await this.valuesOf(samples))).length < minStaleSamples) return 0;
    const pruned = await this.dropStale(page.map(decodeExpiryKey));
    this.prunedHints += pruned;
    if (pruned > 0) await this.flush('written');
    return pruned;
  }

  private flush(what: 'applied' | 'written'): Promise<void> {
    return this.waits.until((end) => this.parts.pipeline.sync(what, end));
  }
}
