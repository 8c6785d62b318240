/**
 * Point reads: from memory (`ValueTable`), and on a miss from the engine.
 *
 * Invariants:
 * 1. A value read from the engine is cached only if its key was not mutated, and its arc not replaced, during the read.
 * 2. Checksums are verified for every value from the engine, and for values from memory that decide a write. A plain
 *    read from memory is not verified, because that would cost more than 2 % of its time.
 */
import { type BucketId, emptyBytes, mapKey } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine, Skipping } from '../../engine/index.js';
import { isIntact } from '../records/checksums.js';
import { type IsolatedReads, noDamage, readSoundly, skippingAt, unreadable } from '../records/isolated-reads.js';
import { dataKey, dataName } from '../records/keys.js';
import { decodeValue, isLive, type Known, type StoredValue, ValueOutline, valueIn } from '../records/stored-values.js';
import { type BucketKey, HeadReads } from './head-reads.js';
import type { ValueTable } from './value-table.js';
import { shownVersions, type VersionSelection } from './version-reads.js';

export type ReadKey = {
  readonly bucketId: BucketId;
  readonly key: Buffer;
  /** If absent, the current value is read. */
  readonly versions?: VersionSelection;
};

export type ReadValue = { readonly value: Buffer; readonly revision: number; readonly expiresAtMs: number } | undefined;

/** The size of the negative cache. Each entry makes mutations a little slower. */
const maxAbsent = 1024;

/** A handle for data that is being replaced as a whole. */
export type Replacement = {
  /** Drops a key from the cache, because it is being deleted from the engine. */
  forget(dataKey: Buffer): void;
  end(): void;
};

/**
 * `damaged` maps the index of each unreadable key to its error, and `error` is the first of them. The other values are
 * valid.
 */
type Callback<T> = (error: Error | undefined, values: readonly T[], damaged: ReadonlyMap<number, Error>) => void;

/** A value, or the size of a value that exceeds the requested maximum, or undefined on a cache miss. */
export type FoundNow = { readonly value: ReadValue } | number | undefined;

export class Reader {
  /** The keys that are being read from the engine. `valid` becomes false if the key is mutated meanwhile. */
  private readonly filling = new Map<string, { valid: boolean; readers: number }>();
  /** The negative cache: keys known to be absent from the engine, oldest first. */
  private readonly absent = new Set<string>();
  /** Predicates for the keys whose data is being replaced. */
  private readonly replacing = new Set<(name: string) => boolean>();
  readonly statistics = { hits: 0, misses: 0 };
  readonly heads: HeadReads;
  /** For each bucket, the mean size of the ordered index's pairs that a scan last read. */
  readonly indexPairBytes = new Map<BucketId, number>();

  constructor(
    private readonly engine: Engine,
    private readonly values: ValueTable,
    /** Called for every key whose value in the engine is damaged. */
    private readonly onDamage: (dataKey: Buffer, error: Error) => void = () => {},
  ) {
    this.heads = new HeadReads(engine, values, (keys, callback, maxBytes) => this.fetch(keys, callback, maxBytes));
  }

  /** Must be called for every mutation of a key, to invalidate reads in flight. */
  noteMutation(bucketId: BucketId, key: Buffer): void {
    if (this.filling.size === 0) return;
    const name = dataName(bucketId, ringHash(key), key);
    const filling = this.filling.get(name);
    if (filling === undefined) return;
    filling.valid = false;
    this.forgetAbsent(name);
  }

  /**
   * Starts replacing the data of an arc. The caller invalidates keys one by one, because searching the cache for them
   * would stall the node. Until `end`, reads of the arc are not cached.
   */
  beginReplacing(isOnArc: (name: string) => boolean): Replacement {
    this.replacing.add(isOnArc);
    for (const [name, filling] of this.filling) {
      if (!isOnArc(name)) continue;
      filling.valid = false;
      this.forgetAbsent(name);
    }
    return {
      forget: (dataKey) => this.values.forget(dataKey),
      end: () => this.replacing.delete(isOnArc),
    };
  }

  /**
   * Reads a key from memory before a mutation, without counting as a use. `held` is an earlier copy, which is returned
   * if it is still current.
   */
  peek(bucketId: BucketId, key: Buffer, held?: StoredValue): Known {
    const reference = this.values.find(bucketId, key);
    const isWhole = held !== undefined && !(held instanceof ValueOutline);
    if (isWhole && reference !== 0 && this.values.isStill(reference, held)) return held;
    const known = this.known(reference);
    return known === undefined && this.isAbsent(bucketId, key) ? null : known;
  }

  /** Whether memory knows the key's state, so that the engine need not be read. */
  knows(bucketId: BucketId, key: Buffer): boolean {
    return this.values.find(bucketId, key) !== 0 || this.isAbsent(bucketId, key);
  }

  private isAbsent(bucketId: BucketId, key: Buffer): boolean {
    return this.absent.size > 0 && this.absent.has(dataName(bucketId, ringHash(key), key));
  }

  private known(reference: number): Known {
    if (reference === 0) return undefined;
    if (this.values.isDeleted(reference)) return null;
    return this.values.isIntact(reference) ? this.values.stored(reference) : undefined;
  }

  /** Reads a key from memory and counts it as used, which keeps it cached longer. A skipped value counts as absent. */
  private use(key: Buffer, at: number, skipping: Skipping | undefined): Known {
    const { values } = this;
    const reference = values.findDataKey(key);
    if (reference === 0) return undefined;
    values.use(reference);
    if (skipping !== undefined && !values.isDeleted(reference) && values.storedBytes(reference) > skipping.maxBytes) {
      skipping.onSkipped(at, values.storedBytes(reference));
      return null;
    }
    return this.known(reference);
  }

  /**
   * Reads a key from memory, or returns undefined on a miss. For a value larger than `maxBytes` it returns the size,
   * without copying.
   */
  getNow({ bucketId, key }: ReadKey, nowMs: number, maxBytes = Number.POSITIVE_INFINITY): FoundNow {
    const { values } = this;
    const reference = values.find(bucketId, key);
    if (reference === 0) {
      this.statistics.misses++;
      return undefined;
    }
    this.statistics.hits++;
    values.use(reference);
    if (values.isDeleted(reference)) return { value: undefined };
    const expiresAtMs = values.expiresAtMs(reference);
    if (expiresAtMs > 0 && expiresAtMs <= nowMs) return { value: undefined };
    const bytes = values.valueBytes(reference);
    if (bytes > maxBytes) return bytes;
    return { value: { value: values.value(reference), revision: values.revision(reference), expiresAtMs } };
  }

  /** Like `getNow`, but returns an empty value. */
  getHeadNow({ bucketId, key }: BucketKey, nowMs: number): { readonly value: ReadValue } | undefined {
    const found = this.getNow({ bucketId, key }, nowMs, -1);
    if (typeof found !== 'number') return found;
    return { value: withoutValue(this.heads.peek(bucketId, key), nowMs) };
  }

  /** The size of the key's stored value: 0 if it was deleted, and undefined if the key is not in memory. */
  storedBytesNow({ bucketId, key }: BucketKey): number | undefined {
    const head = this.heads.peek(bucketId, key);
    return head === null ? 0 : head?.bytes;
  }

  /** Like `getMany`, but returns empty values. */
  getHeads(keys: readonly BucketKey[], nowMs: number, callback: Callback<ReadValue>): void {
    this.heads.read(keys, (found) => {
      const damaged = new Map<number, Error>();
      const values = found.map((head, at) => {
        if (!(head instanceof Error)) return withoutValue(head, nowMs);
        damaged.set(at, head);
        return undefined;
      });
      callback(damaged.values().next().value, values, damaged);
    });
  }

  /** Returns the values in the order of `keys`. All cache misses are read in one engine lookup. */
  getMany(keys: readonly ReadKey[], nowMs: number, callback: Callback<ReadValue>, skipping?: Skipping): void {
    const dataKeys = keys.map(({ bucketId, key }) => dataKey(bucketId, ringHash(key), key));
    const show: Callback<StoredValue | undefined> = (error, found, damaged) => {
      const values = found.map((stored, at) => {
        const versions = keys[at]?.versions;
        return versions === undefined ? visible(stored, nowMs) : shownVersions(stored, nowMs, versions);
      });
      callback(error, values, damaged);
    };
    this.fetch(dataKeys, show, Number.POSITIVE_INFINITY, skipping);
  }

  /** Reads stored values by data key, including expired ones. Values larger than `maxCachedBytes` are not cached. */
  fetch(
    dataKeys: readonly Buffer[],
    callback: Callback<StoredValue | undefined>,
    maxCachedBytes = Number.POSITIVE_INFINITY,
    skipping?: Skipping,
  ): void {
    const results = dataKeys.map((key, at) => this.use(key, at, skipping));
    const missing: number[] = [];
    results.forEach((known, at) => {
      if (known === undefined) missing.push(at);
    });
    const missed = missing.map((at) => dataKeys[at] as Buffer);
    const mayCache = maxCachedBytes > 0;
    if (mayCache) for (const key of missed) this.beginFill(key);
    const onFound = ({ values, damaged: unread }: IsolatedReads): void => {
      const stored = results.map((known) => known ?? undefined);
      let damaged: Map<number, Error> | undefined;
      missing.forEach((at, position) => {
        const key = missed[position] as Buffer;
        const encoded = values[position];
        const error =
          unread.get(position) ?? (encoded === undefined || isIntact(key, encoded) ? undefined : notAsWritten);
        const isCached = error === undefined && encoded !== undefined && encoded.length <= maxCachedBytes;
        if (mayCache) this.endFill(key, isCached ? encoded : undefined);
        if (error === undefined) stored[at] = encoded === undefined ? undefined : decodeValue(encoded);
        else {
          damaged ??= new Map();
          damaged.set(at, unreadable(error));
          this.onDamage(key, error);
        }
      });
      callback(damaged?.values().next().value, stored, damaged ?? noDamage);
    };
    readSoundly(
      this.engine,
      missed,
      onFound,
      skippingAt(skipping, (at) => missing[at] as number),
    );
  }

  /** Prefetches keys for a later `peek`. Absent keys enter the negative cache for a while. */
  foresee(dataKeys: readonly Buffer[], done?: () => void): void {
    // Registered first, so that any mutation from here on is noticed.
    for (const key of dataKeys) this.beginFill(key);
    this.fetch(dataKeys, (_, stored, damaged) => {
      dataKeys.forEach((key, at) => {
        const name = mapKey(key);
        const isAbsent = stored[at] === undefined && !damaged.has(at) && this.filling.get(name)?.valid === true;
        if (isAbsent && !this.absent.has(name)) this.absent.add(name);
        else this.release(name);
      });
      for (const name of this.absent) {
        if (this.absent.size <= maxAbsent) break;
        this.forgetAbsent(name);
      }
      done?.();
    });
  }

  private forgetAbsent(name: string): void {
    if (this.absent.delete(name)) this.release(name);
  }

  private beginFill(key: Buffer): void {
    const name = mapKey(key);
    const filling = this.filling.get(name);
    if (filling === undefined) this.filling.set(name, { valid: !this.isBeingReplaced(name), readers: 1 });
    else filling.readers++;
  }

  private isBeingReplaced(name: string): boolean {
    for (const isOnArc of this.replacing) if (isOnArc(name)) return true;
    return false;
  }

  private endFill(key: Buffer, encoded: Buffer | undefined): void {
    const name = mapKey(key);
    const filling = this.filling.get(name);
    if (filling === undefined) return;
    if (filling.valid && encoded !== undefined) this.values.fill(key, encoded);
    this.release(name);
  }

  private release(name: string): void {
    const filling = this.filling.get(name);
    if (filling !== undefined && --filling.readers === 0) this.filling.delete(name);
  }
}

const visible = (stored: Known, nowMs: number): ReadValue =>
  stored && isLive(stored, nowMs)
    ? { value: valueIn(stored), revision: stored.revision, expiresAtMs: stored.expiresAtMs }
    : undefined;

const withoutValue = (head: Omit<StoredValue, 'encoded'> | null | undefined, nowMs: number): ReadValue =>
  head && isLive(head, nowMs)
    ? { value: emptyBytes, revision: head.revision, expiresAtMs: head.expiresAtMs }
    : undefined;

const notAsWritten = new Error('a value does not match its checksum');
