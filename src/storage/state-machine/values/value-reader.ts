/**
 * Point reads: from memory (`ValueTable`), and on a miss from the engine.
 *
 * Invariants:
 * 1. A value read from the engine is cached only if its key was not mutated, and its arc not replaced, during the read.
 * 2. Checksums are verified for every value from the engine, and for values from memory that decide a write. A plain
 *    read from memory is not verified, because that would cost more than 2 % of its time.
 */
import { type BucketId, bytesToMapKey, emptyBytes } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine, SkipLargeValues } from '../../engine/index.js';
import { isIntact } from '../records/checksums.js';
import {
  type IsolatedReads,
  noDamage,
  readIsolatingDamage,
  remapSkipped,
  unreadableError,
} from '../records/isolated-reads.js';
import { dataKey, dataKeyString } from '../records/keys.js';
import {
  type CachedValue,
  decodeValue,
  isLive,
  MetadataOnlyValue,
  type StoredValue,
  valueIn,
} from '../records/stored-values.js';
import { type HeadLookupKey, ValueHeadReader } from './head-reads.js';
import type { ValueTable } from './value-table.js';
import { selectVersions, type VersionSelection } from './version-reads.js';

export type PointReadKey = {
  readonly bucketId: BucketId;
  readonly key: Buffer;
  /** If absent, the current value is read. */
  readonly versions?: VersionSelection;
};

export type PointReadResult =
  { readonly value: Buffer; readonly revision: number; readonly expiresAtMs: number } | undefined;

/** The size of the negative cache. Each entry makes mutations a little slower. */
const maxAbsentKeys = 1024;

/** A handle for data that is being replaced as a whole. */
export type CacheReplacement = {
  /** Drops a key from the cache, because it is being deleted from the engine. */
  forget(dataKey: Buffer): void;
  end(): void;
};

/**
 * `damaged` maps the index of each unreadable key to its error, and `error` is the first of them. The other values are
 * valid.
 */
type ReadCallback<T> = (error: Error | undefined, values: readonly T[], damaged: ReadonlyMap<number, Error>) => void;

/** A value, or the size of a value that exceeds the requested maximum, or undefined on a cache miss. */
export type CachedRead = { readonly value: PointReadResult } | number | undefined;

export class ValueReader {
  /** The keys that are being read from the engine. `isValid` becomes false if the key is mutated meanwhile. */
  private readonly pendingFills = new Map<string, { isValid: boolean; readers: number }>();
  /** The negative cache: keys known to be absent from the engine, oldest first. */
  private readonly absentKeys = new Set<string>();
  /** Predicates for the keys whose data is being replaced. */
  private readonly replacementFilters = new Set<(name: string) => boolean>();
  readonly statistics = { hits: 0, misses: 0 };
  readonly headReader: ValueHeadReader;
  /** For each bucket, the mean size of the ordered index's pairs that a scan last read. */
  readonly indexPairBytes = new Map<BucketId, number>();

  constructor(
    private readonly engine: Engine,
    private readonly values: ValueTable,
    /** Called for every key whose value in the engine is damaged. */
    private readonly onDamage: (dataKey: Buffer, error: Error) => void = () => {},
  ) {
    this.headReader = new ValueHeadReader(engine, values, (keys, callback, maxBytes) =>
      this.fetch(keys, callback, maxBytes),
    );
  }

  /** Must be called for every mutation of a key, to invalidate reads in flight. */
  invalidateReads(bucketId: BucketId, key: Buffer): void {
    if (this.pendingFills.size === 0) return;
    const name = dataKeyString(bucketId, ringHash(key), key);
    const fill = this.pendingFills.get(name);
    if (fill === undefined) return;
    fill.isValid = false;
    this.forgetAbsent(name);
  }

  /**
   * Starts replacing the data of an arc. The caller invalidates keys one by one, because searching the cache for them
   * would stall the node. Until `end`, reads of the arc are not cached.
   */
  beginReplacing(isOnArc: (name: string) => boolean): CacheReplacement {
    this.replacementFilters.add(isOnArc);
    for (const [name, fill] of this.pendingFills) {
      if (!isOnArc(name)) continue;
      fill.isValid = false;
      this.forgetAbsent(name);
    }
    return {
      forget: (dataKey) => this.values.invalidate(dataKey),
      end: () => this.replacementFilters.delete(isOnArc),
    };
  }

  /**
   * Reads a key from memory before a mutation, without counting as a use. `earlierCopy` is an earlier copy, which is returned
   * if it is still current.
   */
  peek(bucketId: BucketId, key: Buffer, earlierCopy?: StoredValue): CachedValue {
    const recordRef = this.values.find(bucketId, key);
    const hasBytes = earlierCopy !== undefined && !(earlierCopy instanceof MetadataOnlyValue);
    if (hasBytes && recordRef !== 0 && this.values.isCurrentCopy(recordRef, earlierCopy)) return earlierCopy;
    const cached = this.readCached(recordRef);
    return cached === undefined && this.isAbsent(bucketId, key) ? null : cached;
  }

  /** A plain read from memory that copies nothing and does not count as a use. The caller must be done with it before it yields. */
  view(bucketId: BucketId, key: Buffer): CachedValue {
    const recordRef = this.values.find(bucketId, key);
    if (recordRef === 0) return undefined;
    return this.values.isDeleted(recordRef) ? null : this.values.storedView(recordRef);
  }

  /** Whether memory knows the key's state, so that the engine need not be read. */
  isCached(bucketId: BucketId, key: Buffer): boolean {
    return this.values.find(bucketId, key) !== 0 || this.isAbsent(bucketId, key);
  }

  private isAbsent(bucketId: BucketId, key: Buffer): boolean {
    return this.absentKeys.size > 0 && this.absentKeys.has(dataKeyString(bucketId, ringHash(key), key));
  }

  private readCached(recordRef: number): CachedValue {
    if (recordRef === 0) return undefined;
    if (this.values.isDeleted(recordRef)) return null;
    return this.values.verifyOrDrop(recordRef) ? this.values.storedValue(recordRef) : undefined;
  }

  /** Reads a key from memory and counts it as used, which keeps it cached longer. A skipped value counts as absent. */
  private readAndMarkUsed(key: Buffer, keyIndex: number, skipLarge: SkipLargeValues | undefined): CachedValue {
    const { values } = this;
    const recordRef = values.findDataKey(key);
    if (recordRef === 0) return undefined;
    values.markUsed(recordRef);
    if (skipLarge !== undefined && !values.isDeleted(recordRef) && values.storedBytes(recordRef) > skipLarge.maxBytes) {
      skipLarge.onSkipped(keyIndex, values.storedBytes(recordRef));
      return null;
    }
    return this.readCached(recordRef);
  }

  /**
   * Reads a key from memory, or returns undefined on a miss. For a value larger than `maxBytes` it returns the size,
   * without copying.
   */
  getCached({ bucketId, key }: PointReadKey, nowMs: number, maxBytes = Number.POSITIVE_INFINITY): CachedRead {
    const { values } = this;
    const recordRef = values.find(bucketId, key);
    if (recordRef === 0) {
      this.statistics.misses++;
      return undefined;
    }
    this.statistics.hits++;
    values.markUsed(recordRef);
    if (values.isDeleted(recordRef)) return { value: undefined };
    const expiresAtMs = values.expiresAtMs(recordRef);
    if (expiresAtMs > 0 && expiresAtMs <= nowMs) return { value: undefined };
    const bytes = values.valueBytes(recordRef);
    if (bytes > maxBytes) return bytes;
    return { value: { value: values.value(recordRef), revision: values.revision(recordRef), expiresAtMs } };
  }

  /** Like `getCached`, but returns an empty value. */
  getCachedHead({ bucketId, key }: HeadLookupKey, nowMs: number): { readonly value: PointReadResult } | undefined {
    const cached = this.getCached({ bucketId, key }, nowMs, -1);
    if (typeof cached !== 'number') return cached;
    return { value: withoutValue(this.headReader.peek(bucketId, key), nowMs) };
  }

  /** The size of the key's stored value: 0 if it was deleted, and undefined if the key is not in memory. */
  cachedStoredBytes({ bucketId, key }: HeadLookupKey): number | undefined {
    const head = this.headReader.peek(bucketId, key);
    return head === null ? 0 : head?.bytes;
  }

  /** Like `getMany`, but returns empty values. */
  getHeads(keys: readonly HeadLookupKey[], nowMs: number, callback: ReadCallback<PointReadResult>): void {
    this.headReader.read(keys, (headReader) => {
      const damaged = new Map<number, Error>();
      const values = headReader.map((head, i) => {
        if (!(head instanceof Error)) return withoutValue(head, nowMs);
        damaged.set(i, head);
        return undefined;
      });
      callback(damaged.values().next().value, values, damaged);
    });
  }

  /** Returns the values in the order of `keys`. All cache misses are read in one engine lookup. */
  getMany(
    keys: readonly PointReadKey[],
    nowMs: number,
    callback: ReadCallback<PointReadResult>,
    skipLarge?: SkipLargeValues,
  ): void {
    const dataKeys = keys.map(({ bucketId, key }) => dataKey(bucketId, ringHash(key), key));
    const onFetched: ReadCallback<StoredValue | undefined> = (error, storedValues, damaged) => {
      const values = storedValues.map((stored, i) => {
        const versions = keys[i]?.versions;
        return versions === undefined ? toReadValue(stored, nowMs) : selectVersions(stored, nowMs, versions);
      });
      callback(error, values, damaged);
    };
    this.fetch(dataKeys, onFetched, Number.POSITIVE_INFINITY, skipLarge);
  }

  /** Reads stored values by data key, including expired ones. Values larger than `maxCachedBytes` are not cached. */
  fetch(
    dataKeys: readonly Buffer[],
    callback: ReadCallback<StoredValue | undefined>,
    maxCachedBytes = Number.POSITIVE_INFINITY,
    skipLarge?: SkipLargeValues,
  ): void {
    const results = dataKeys.map((key, i) => this.readAndMarkUsed(key, i, skipLarge));
    const missIndexes: number[] = [];
    results.forEach((cached, i) => {
      if (cached === undefined) missIndexes.push(i);
    });
    const missedKeys = missIndexes.map((i) => dataKeys[i] as Buffer);
    const mayCache = maxCachedBytes > 0;
    if (mayCache) for (const key of missedKeys) this.beginFill(key);
    const onRead = ({ values, errorsByIndex: readErrors }: IsolatedReads): void => {
      const stored = results.map((cached) => cached ?? undefined);
      let damaged: Map<number, Error> | undefined;
      missIndexes.forEach((i, position) => {
        const key = missedKeys[position] as Buffer;
        const encoded = values[position];
        const error =
          readErrors.get(position) ?? (encoded === undefined || isIntact(key, encoded) ? undefined : checksumError);
        const shouldCache = error === undefined && encoded !== undefined && encoded.length <= maxCachedBytes;
        if (mayCache) this.endFill(key, shouldCache ? encoded : undefined);
        if (error === undefined) stored[i] = encoded === undefined ? undefined : decodeValue(encoded);
        else {
          damaged ??= new Map();
          damaged.set(i, unreadableError(error));
          this.onDamage(key, error);
        }
      });
      callback(damaged?.values().next().value, stored, damaged ?? noDamage);
    };
    readIsolatingDamage(
      this.engine,
      missedKeys,
      onRead,
      remapSkipped(skipLarge, (i) => missIndexes[i] as number),
    );
  }

  /** Prefetches keys for a later `peek`. Absent keys enter the negative cache for a while. */
  prefetch(dataKeys: readonly Buffer[], done?: () => void): void {
    // Registered first, so that any mutation from here on is noticed.
    for (const key of dataKeys) this.beginFill(key);
    this.fetch(dataKeys, (_, stored, damaged) => {
      dataKeys.forEach((key, i) => {
        const name = bytesToMapKey(key);
        const isAbsent = stored[i] === undefined && !damaged.has(i) && this.pendingFills.get(name)?.isValid === true;
        if (isAbsent && !this.absentKeys.has(name)) this.absentKeys.add(name);
        else this.releaseFill(name);
      });
      for (const name of this.absentKeys) {
        if (this.absentKeys.size <= maxAbsentKeys) break;
        this.forgetAbsent(name);
      }
      done?.();
    });
  }

  private forgetAbsent(name: string): void {
    if (this.absentKeys.delete(name)) this.releaseFill(name);
  }

  private beginFill(key: Buffer): void {
    const name = bytesToMapKey(key);
    const fill = this.pendingFills.get(name);
    if (fill === undefined) this.pendingFills.set(name, { isValid: !this.isBeingReplaced(name), readers: 1 });
    else fill.readers++;
  }

  private isBeingReplaced(name: string): boolean {
    for (const isOnArc of this.replacementFilters) if (isOnArc(name)) return true;
    return false;
  }

  private endFill(key: Buffer, encoded: Buffer | undefined): void {
    const name = bytesToMapKey(key);
    const fill = this.pendingFills.get(name);
    if (fill === undefined) return;
    if (fill.isValid && encoded !== undefined) this.values.cacheFromEngine(key, encoded);
    this.releaseFill(name);
  }

  private releaseFill(name: string): void {
    const fill = this.pendingFills.get(name);
    if (fill !== undefined && --fill.readers === 0) this.pendingFills.delete(name);
  }
}

const toReadValue = (stored: CachedValue, nowMs: number): PointReadResult =>
  stored && isLive(stored, nowMs)
    ? { value: valueIn(stored), revision: stored.revision, expiresAtMs: stored.expiresAtMs }
    : undefined;

const withoutValue = (head: Omit<StoredValue, 'encoded'> | null | undefined, nowMs: number): PointReadResult =>
  head && isLive(head, nowMs)
    ? { value: emptyBytes, revision: head.revision, expiresAtMs: head.expiresAtMs }
    : undefined;

const checksumError = new Error('a value does not match its checksum');
