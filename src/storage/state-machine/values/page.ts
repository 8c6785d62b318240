/**
 * Builds one page of a scan or find. It takes *names* (keys, or places in a secondary index) from an index one slice at
 * a time, and reads their values.
 *
 * Invariants:
 * 1. Values and heads are read after the names, from memory first, and may be newer. A key that is deleted by then is
 *    left out.
 * 2. Iterators do not verify checksums, and a damaged name would hide real ones. So a name without a value is verified
 *    by a lookup, and so is a name that serves only as the resume position. An index entry from an iterator is used
 *    only to estimate a size.
 * 3. One lookup reads about `maxSliceBytes` of values, or a single value. A keys-only page reads no value that has a
 *    head.
 * 4. Large values do not enter the cache.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { encodeLease, type LeaseReference, type ScanPair } from '../../../protocol/wire/index.js';
import type { Engine } from '../../engine/index.js';
import { type IndexEntry, minHeadedBytes, type ValueHead } from '../records/index-entries.js';
import { dataKey } from '../records/keys.js';
import { checkKey } from '../records/pair-check.js';
import { contentBytesWithin, isLive, type StoredValue, valueIn } from '../records/stored-values.js';
import { type HeadReads, maxUnsizedValues } from './head-reads.js';
import { maxSliceKeys, type PageBudget } from './page-budget.js';
import type { Reader } from './reader.js';

/** A key's lease. `revision` is that of the write that attached the key. */
type Holding = { readonly revision: number; readonly lease: LeaseReference } | undefined;

/** The page options that scans and finds have in common. */
export type PageQuery = {
  readonly keysOnly: boolean;
  /** With `keysOnly`, tells whether a key with this revision is returned with its value anyway. */
  readonly needsValue?: (revision: number) => boolean;
  /** Whether the pairs have `valueBytes`. */
  readonly withSizes?: boolean;
  /** If set, no value enters the cache. */
  readonly isBulk?: boolean;
  readonly limit: number;
  readonly maxBytes: number;
  readonly nowMs: number;
  /** If set, a key with an unreadable value is returned with an empty one. Otherwise the scan fails. */
  readonly takesDamaged?: boolean;
  /** Returns the lease that a key is attached to now. If absent, the pairs carry no leases. */
  readonly holding?: (key: Buffer) => Holding;
  /**
   * The page ends once the budget is spent, possibly without any pair. Without a budget, it ends only when it is full.
   */
  readonly budget?: PageBudget | undefined;
};

export type ScanPageResult = {
  readonly pairs: readonly ScanPair[];
  /** There may be more after `resumeAfter`. */
  readonly more: boolean;
  readonly resumeAfter: Buffer;
};

export type ScanCallback = (error: Error | undefined, page: ScanPageResult) => void;

/** The source of a page's values: the current state, or a `BucketView`. */
export type PageReader = Pick<Reader, 'fetch' | 'knows'> & { readonly heads: Pick<HeadReads, 'peek' | 'entries'> };

export type PageParts = {
  readonly engine: Engine;
  readonly reader: PageReader;
  /** Called when the index is damaged. */
  readonly onDamagedIndex: (error: Error) => void;
};

export type ScanParts = PageParts & { readonly reader: Reader };

/** `entry` is the key's entry in the ordered index, if the name comes from there. A head is left out, and looked up. */
export type Candidate = {
  readonly name: Buffer;
  readonly key: Buffer;
  readonly entry?: Exclude<IndexEntry, ValueHead> | undefined;
};

export type NameSlice = {
  /** The matching names, in order. */
  readonly wanted: readonly Candidate[];
  /** The number of index entries examined. */
  readonly entries: number;
  /** The last name examined, whether or not it matched. Undefined if the index is exhausted. */
  readonly last: Buffer | undefined;
};

/** The source of a page's names: a cursor over an index. */
export type Names = {
  next(callback: (error: Error | undefined, slice: NameSlice) => void): void;
  close(): void;
  /** The engine key of a name. */
  storedNameOf(name: Buffer): Buffer;
  /**
   * Whether the key's write with this revision may have happened after its name was read from the index. If so, `holds`
   * must check that the name still matches.
   */
  mayHaveMoved(key: Buffer, revision: number): boolean;
  /** Whether a value, which may be newer than the name, still matches it. */
  holds(name: Buffer, value: StoredValue): boolean;
};

const maxSliceBytes = 256 * 1024;
/** Larger values are not cached. They would displace many small ones, and a scan does not read them again. */
const maxCachedBytes = 16 * 1024;
/** The size that each pair is assumed to add to a page, besides its key and value. */
export const pairOverheadBytes = 32;
const sizeFieldBytes = 7;

/** The placeholder for an unreadable value: empty, with revision 0. */
const unreadValue: StoredValue = { revision: 0, expiresAtMs: 0, encoded: Buffer.alloc(7) };

/** A name that is being added to the page. It is mutable, since a page creates thousands. */
type Item = {
  readonly name: Buffer;
  readonly key: Buffer;
  /** Null if the key was deleted. */
  entry: IndexEntry | null;
  /** The key's lease just before its head or value was read. */
  held: Holding;
};

const isHead = (entry: IndexEntry | null | undefined): entry is ValueHead =>
  typeof entry === 'object' && entry !== null;

export function readPage(
  parts: PageParts,
  names: Names,
  bucketId: BucketId,
  query: PageQuery,
  callback: ScanCallback,
): void {
  new Page(parts, names, bucketId, query, callback).step();
}

/** Verifies names from an iterator by lookups, and then calls `onSound` or `onDamage`. */
export function checkNames(
  parts: PageParts,
  storedNames: readonly Buffer[],
  onSound: () => void,
  onDamage: (error: Error) => void,
): void {
  const check = async (): Promise<void> => {
    for (const name of storedNames) await checkKey(parts.engine, name);
  };
  check().then(onSound, (damage: Error) => {
    parts.onDamagedIndex(damage);
    onDamage(damage);
  });
}

class Page {
  private readonly pairs: ScanPair[] = [];
  private bytes = 0;
  /** The rest of the current slice of names: `planned`, whose sizes are known, followed by `unplanned`. */
  private planned: Item[] = [];
  private unplanned: readonly Candidate[] = [];
  private lastOfSlice: Buffer | undefined;

  constructor(
    private readonly parts: PageParts,
    private readonly names: Names,
    private readonly bucketId: BucketId,
    private readonly query: PageQuery,
    private readonly callback: ScanCallback,
  ) {}

  step(): void {
    this.names.next((error, { wanted, entries, last }) => {
      if (error !== undefined) {
        this.parts.onDamagedIndex(error);
        this.end(error);
        return;
      }
      this.query.budget?.noteEntries(entries);
      this.unplanned = wanted;
      this.lastOfSlice = last;
      this.goOn(undefined);
    });
  }

  /** `done` is the last name of this slice that was handled. */
  private goOn(done: Buffer | undefined): void {
    const isSliceDone = this.planned.length + this.unplanned.length === 0;
    const reached = isSliceDone ? this.lastOfSlice : done;
    if (isSliceDone && reached === undefined) this.end(undefined);
    else if (reached !== undefined && this.query.budget?.isSpent() === true) this.pauseAt(reached);
    else if (isSliceDone) this.step();
    else if (this.planned.length === 0) this.plan();
    else this.read();
  }

  private pauseAt(name: Buffer): void {
    if (name === this.pairs.at(-1)?.key) this.end(undefined, name);
    else this.check([name], () => this.end(undefined, name));
  }

  /** Finds the sizes of as many values as the page can still take, plus one to tell whether there are more. */
  private plan(): void {
    const { bucketId, query, parts } = this;
    const count = Math.min(maxSliceKeys, query.limit - this.pairs.length + 1);
    const asked: Item[] = [];
    for (const { name, key, entry } of this.unplanned.slice(0, count)) {
      const head = parts.reader.heads.peek(bucketId, key);
      const item = { name, key, entry: head === undefined ? (entry ?? 'unknown') : head, held: query.holding?.(key) };
      if (head === undefined && entry === undefined) asked.push(item);
      this.planned.push(item);
    }
    this.unplanned = this.unplanned.slice(count);
    if (asked.length === 0) {
      this.read();
      return;
    }
    const keys = asked.map(({ key }) => ({ bucketId, key }));
    parts.reader.heads.entries(keys, (entries) => {
      for (const [at, item] of asked.entries()) item.entry = entries[at] as IndexEntry;
      this.read();
    });
  }

  /** The approximate bytes that must be read for the item, or 0 if its head is enough. */
  private bytesToRead({ key, entry }: Item): number {
    if (entry === null) return 0;
    if (entry === 'small') return minHeadedBytes;
    if (entry === 'unknown') return maxSliceBytes / maxUnsizedValues;
    if (!isLive(entry, this.query.nowMs)) return 0;
    return !this.givesValue(entry) && !this.names.mayHaveMoved(key, entry.revision) ? 0 : entry.bytes;
  }

  private givesValue({ revision }: Pick<ValueHead, 'revision'>): boolean {
    return !this.query.keysOnly || this.query.needsValue?.(revision) === true;
  }

  private read(): void {
    const { keysOnly, maxBytes, takesDamaged, holding, budget } = this.query;
    const fetched: Item[] = [];
    let count = 0;
    let bytes = 0;
    let bytesLeft = maxBytes - this.bytes;
    for (const item of this.planned) {
      const more = this.bytesToRead(item);
      if (!keysOnly && isHead(item.entry)) bytesLeft -= more;
      if (bytes > 0 && (bytes + more > maxSliceBytes || bytesLeft < 0)) break;
      count++;
      bytes += more;
      if (more === 0) continue;
      item.held = holding?.(item.key);
      fetched.push(item);
    }
    const items = this.planned.splice(0, count);
    const dataKeys = fetched.map(({ key }) => dataKey(this.bucketId, ringHash(key), key));
    const onValues: Parameters<Reader['fetch']>[1] = (error, found, damaged) => {
      if (error !== undefined && takesDamaged !== true) {
        this.end(error);
        return;
      }
      const stored = damaged.size === 0 ? found : found.map((value, at) => (damaged.has(at) ? unreadValue : value));
      for (const value of stored) budget?.noteRead(value?.encoded.length ?? 0);
      const lost = fetched.filter(({ key }, at) => stored[at] === undefined && this.isUnknown(key));
      const lostNames = lost.map(({ name }) => name);
      this.check(lostNames, () => this.addAll(items, fetched, stored));
    };
    const cachedBytes = keysOnly ? minHeadedBytes - 1 : maxCachedBytes;
    this.parts.reader.fetch(dataKeys, onValues, this.query.isBulk === true ? 0 : cachedBytes);
  }

  /** Whether memory knows nothing of the key, not even that it was deleted. */
  private isUnknown(key: Buffer): boolean {
    return !this.parts.reader.knows(this.bucketId, key);
  }

  private check(names: readonly Buffer[], onSound: () => void): void {
    const storedNames = names.map((name) => this.names.storedNameOf(name));
    if (names.length === 0) onSound();
    else checkNames(this.parts, storedNames, onSound, (damage) => this.end(damage));
  }

  /** `fetched` are the items whose values were read, and `stored` are those values in the same order. */
  private addAll(items: readonly Item[], fetched: readonly Item[], stored: readonly (StoredValue | undefined)[]): void {
    let next = 0;
    for (const item of items) {
      const hasSpace = item === fetched[next] ? this.addValue(item, stored[next++]) : this.addHead(item);
      if (hasSpace) continue;
      this.end(undefined, this.pairs.at(-1)?.key);
      return;
    }
    const done = items.at(-1)?.name;
    if (this.isFullBeforeNext()) this.end(undefined, this.pairs.at(-1)?.key);
    else this.goOn(done);
  }

  /** Whether the next value is known to exist and not to fit into the page. If so, it need not be read. */
  private isFullBeforeNext(): boolean {
    const { keysOnly, limit, maxBytes, nowMs } = this.query;
    const entry = this.planned[0]?.entry;
    if (keysOnly || this.pairs.length === 0 || !isHead(entry)) return false;
    return isLive(entry, nowMs) && (this.pairs.length >= limit || this.bytes + entry.bytes > maxBytes);
  }

  private addValue(item: Item, value: StoredValue | undefined): boolean {
    if (value === undefined || !isLive(value, this.query.nowMs) || !this.names.holds(item.name, value)) return true;
    return this.add(item, value, this.givesValue(value) ? valueIn(value) : emptyBytes, value.encoded.length);
  }

  private addHead(item: Item): boolean {
    const head = item.entry as ValueHead | null;
    return head === null || !isLive(head, this.query.nowMs) || this.add(item, head, emptyBytes, head.bytes);
  }

  /** Returns false if the page is full, in which case there may be more. */
  private add(
    item: Item,
    { revision, expiresAtMs }: Omit<ValueHead, 'bytes'>,
    value: Buffer,
    storedBytes: number,
  ): boolean {
    const { limit, maxBytes, withSizes } = this.query;
    const lease = this.leaseOf(item, revision);
    const bytes =
      item.name.length + value.length + (lease?.length ?? 0) + pairOverheadBytes + (withSizes ? sizeFieldBytes : 0);
    const isFull = this.pairs.length >= limit || this.bytes + bytes > maxBytes;
    if (isFull && this.pairs.length > 0) return false;
    const pair: ScanPair = { key: item.name, value, revision, expiresAtMs };
    if (withSizes) pair.valueBytes = contentBytesWithin(storedBytes, expiresAtMs);
    this.pairs.push(lease === undefined ? pair : { ...pair, lease });
    this.bytes += bytes;
    return true;
  }

  /**
   * The encoded lease of the value that was read, if any. The key may have been written during the read, so the lease
   * noted before it (`held`) applies only if the revisions match.
   */
  private leaseOf({ key, held: before }: Item, revision: number): Buffer | undefined {
    const held = before?.revision === revision ? before : this.query.holding?.(key);
    return held?.revision === revision ? encodeLease(held.lease) : undefined;
  }

  /** Ends the page. Without `resumeAfter`, it is the last one. */
  private end(error: Error | undefined, resumeAfter?: Buffer): void {
    this.names.close();
    this.callback(error, {
      pairs: this.pairs,
      more: resumeAfter !== undefined,
      resumeAfter: resumeAfter ?? emptyBytes,
    });
  }
}
