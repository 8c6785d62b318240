/**
 * Ordered buckets as they were when a listing began. A write removes the key's earlier version from the engine, and a
 * listing that had yet to reach that version would lack the key.
 *
 * Invariants:
 * 1. A pin has exactly the versions that its head describes.
 * 2. Pins keep write buffers and table files, so their number, their idle time and those buffers are bounded.
 */
import { type BucketId, type Clock, keyAfter, lowerBound } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { BucketHead } from '../../../protocol/wire/index.js';
import type { Engine, EnginePair, EngineRange } from '../../engine/index.js';
import { dataKey } from '../records/keys.js';
import { PinnedIterator } from '../records/pinned-iterator.js';
import { PinnedRecords } from '../records/pinned-records.js';
import { decodeValue, type StoredValue } from '../records/stored-values.js';

export const maxPins = 256;
export const maxPinIdleMs = 5 * 60_000;
/** How far the engine's write buffers may grow while there are pins. */
export const maxPinnedBufferBytes = 256 * 1024 * 1024;

export class PinnedBucket {
  private iterators: { readonly index: PinnedIterator; readonly records: PinnedRecords } | undefined;
  /** Serializes the use of the iterators. A request that timed out may overlap its repetition. */
  private useQueue: Promise<unknown>;
  /** A listing's page usually ends within these pairs. To seek back to the rest would discard the iterator's read-ahead. */
  private lastRead: { readonly startKey: Buffer; readonly pairs: readonly EnginePair[] } | undefined;
  /** Resolves once the engine has the pinned state, or the store has stopped. */
  readonly ready: Promise<void>;
  lastUsedMs = 0;

  /** `whenWritten` calls back while the engine holds exactly the state that `head` describes, or never. */
  constructor(
    engine: Engine,
    readonly bucketId: BucketId,
    readonly head: BucketHead,
    index: EngineRange,
    whenWritten: (action: () => void) => Promise<void>,
  ) {
    this.ready = whenWritten(() => {
      this.iterators = { index: new PinnedIterator(engine, index), records: new PinnedRecords(engine) };
    });
    this.useQueue = this.ready;
  }

  private withIterators<T>(use: (iterators: NonNullable<PinnedBucket['iterators']>) => Promise<T>): Promise<T> {
    const result = this.useQueue.then(() => {
      if (this.iterators === undefined) throw new Error('the snapshot of the bucket was already released');
      return use(this.iterators);
    });
    this.useQueue = result.catch(() => {});
    return result;
  }

  /** Yields the entries of the revision index in the range, which must end at the pin's head. They are not verified. */
  async *pages({ gte, lt }: EngineRange, perPage: number): AsyncGenerator<readonly EnginePair[]> {
    for (let startKey = gte; ;) {
      const pairs = await this.withIterators(async ({ index }) => {
        const known =
          this.lastRead !== undefined && this.lastRead.startKey.compare(startKey) <= 0 ? this.lastRead.pairs : [];
        const rest = known.slice(lowerBound(known, ([key]) => key.compare(startKey) < 0));
        if (rest.length > 0) return rest;
        this.lastRead = { startKey, pairs: await index.read(startKey, lt, perPage) };
        return this.lastRead.pairs;
      });
      if (pairs.length === 0) return;
      yield pairs;
      startKey = keyAfter((pairs.at(-1) as EnginePair)[0]);
    }
  }

  /** The stored keys must differ from each other. */
  async recordsOf(keys: readonly Buffer[]): Promise<readonly (StoredValue | undefined)[]> {
    const dataKeys = keys.map((key) => dataKey(this.bucketId, ringHash(key), key));
    const encodedValues = await this.withIterators(({ records }) => records.getMany(dataKeys));
    return encodedValues.map((encoded) => encoded && decodeValue(encoded));
  }

  /** Resolves once the pin no longer uses the engine. */
  async close(): Promise<void> {
    await this.withIterators(async ({ index, records }) => {
      this.iterators = undefined;
      await Promise.all([index.close(), records.close()]);
    }).catch(() => {});
  }
}

export class PinnedBuckets {
  /** By the name of their listing, oldest first. */
  private readonly pins = new Map<string, PinnedBucket>();
  private readonly closingPins = new Set<Promise<void>>();
  private baselineBufferBytes = 0;

  constructor(
    private readonly engine: Pick<Engine, 'memoryUse'>,
    private readonly clock: Clock,
  ) {}

  private get writeBufferBytes(): number {
    return this.engine.memoryUse?.()?.writeBufferBytes ?? 0;
  }

  get(listingName: string): PinnedBucket | undefined {
    const pin = this.pins.get(listingName);
    if (pin !== undefined) pin.lastUsedMs = this.clock.nowMs();
    return pin;
  }

  /** At the limit, the pin that has been unused for the longest gives way. */
  add(listingName: string, pin: PinnedBucket): void {
    if (this.pins.size === 0) this.baselineBufferBytes = this.writeBufferBytes;
    if (this.pins.size >= maxPins)
      this.release([...this.pins].reduce((a, b) => (b[1].lastUsedMs < a[1].lastUsedMs ? b : a))[0]);
    pin.lastUsedMs = this.clock.nowMs();
    this.pins.set(listingName, pin);
  }

  release(listingName: string): void {
    const closePromise = this.pins.get(listingName)?.close();
    if (closePromise === undefined) return;
    this.pins.delete(listingName);
    this.closingPins.add(closePromise);
    void closePromise.then(() => this.closingPins.delete(closePromise));
  }

  /** Called periodically. */
  releaseIdleOrExcessPins(nowMs: number): void {
    for (const [listingName, { lastUsedMs }] of this.pins)
      if (nowMs - lastUsedMs > maxPinIdleMs) this.release(listingName);
    if (this.pins.size === 0 || this.writeBufferBytes <= this.baselineBufferBytes + maxPinnedBufferBytes) return;
    // Many pins may keep the same buffer, so releasing one at a time could be slower than the writes.
    for (const listingName of [...this.pins.keys()].slice(0, Math.ceil(this.pins.size / 2))) this.release(listingName);
  }

  async stop(): Promise<void> {
    for (const listingName of this.pins.keys()) this.release(listingName);
    await Promise.all(this.closingPins);
  }
}
