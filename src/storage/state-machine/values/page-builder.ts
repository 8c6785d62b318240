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
import { type IndexEntry, minLargeValueBytes, type ValueHead } from '../records/index-entries.js';
import { dataKey } from '../records/keys.js';
import { verifyScanMatchesLookup } from '../records/pair-verifier.js';
import { estimateContentBytes, isLive, type StoredValue, valueIn } from '../records/stored-values.js';
import { maxConcurrentUnsizedReads, type ValueHeadReader } from './head-reads.js';
import { maxSliceKeys, type PageBudget } from './page-budget.js';
import type { ValueReader } from './value-reader.js';

/** A key's lease. `revision` is that of the write that attached the key. */
type LeaseAttachment = { readonly revision: number; readonly lease: LeaseReference } | undefined;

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
  readonly toleratesDamage?: boolean;
  /** Returns the lease that a key is attached to now. If absent, the pairs carry no leases. */
  readonly attachmentOf?: (key: Buffer) => LeaseAttachment;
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
export type PageReader = Pick<ValueReader, 'fetch' | 'isCached'> & {
  readonly headReader: Pick<ValueHeadReader, 'peek' | 'readIndexEntries'>;
};

export type PageDeps = {
  readonly engine: Engine;
  readonly reader: PageReader;
  /** Called when the index is damaged. */
  readonly onDamagedIndex: (error: Error) => void;
};

export type ScanDeps = PageDeps & { readonly reader: ValueReader };

/** `entry` is the key's entry in the ordered index, if the name comes from there. A head is left out, and looked up. */
export type PageCandidate = {
  readonly name: Buffer;
  readonly key: Buffer;
  readonly entry?: Exclude<IndexEntry, ValueHead> | undefined;
};

type CandidateSlice = {
  /** The matching names, in order. */
  readonly candidates: readonly PageCandidate[];
  /** The number of index entries examined. */
  readonly examinedCount: number;
  /** The last name examined, whether or not it matched. Undefined if the index is exhausted. */
  readonly lastExaminedPosition: Buffer | undefined;
};

/** The source of a page's names: a cursor over an index. */
export type IndexCursor = {
  next(callback: (error: Error | undefined, slice: CandidateSlice) => void): void;
  close(): void;
  /** The engine key of a name. */
  engineKeyOf(name: Buffer): Buffer;
  /**
   * Whether the key's write with this revision may have happened after its name was read from the index. If so, `stillMatches`
   * must check that the name still matches.
   */
  mayHaveMoved(key: Buffer, revision: number): boolean;
  /** Whether a value, which may be newer than the name, still matches it. */
  stillMatches(name: Buffer, value: StoredValue): boolean;
};

const maxSliceBytes = 256 * 1024;
/** Larger values are not cached. They would displace many small ones, and a scan does not read them again. */
const maxCachedValueBytes = 16 * 1024;
/** The size that each pair is assumed to add to a page, besides its key and value. */
export const pairOverheadBytes = 32;
const sizeFieldBytes = 7;

/** The placeholder for an unreadable value: empty, with revision 0. */
const unreadableValue: StoredValue = { revision: 0, expiresAtMs: 0, encoded: Buffer.alloc(7) };

/** A name that is being added to the page. It is mutable, since a page creates thousands. */
type PageItem = {
  readonly name: Buffer;
  readonly key: Buffer;
  /** Null if the key was deleted. */
  entry: IndexEntry | null;
  /** The key's lease just before its head or value was read. */
  attachment: LeaseAttachment;
};

const isHead = (entry: IndexEntry | null | undefined): entry is ValueHead =>
  typeof entry === 'object' && entry !== null;

export function readPage(
  deps: PageDeps,
  cursor: IndexCursor,
  bucketId: BucketId,
  query: PageQuery,
  callback: ScanCallback,
): void {
  new PageBuilder(deps, cursor, bucketId, query, callback).readSlice();
}

/** Verifies names from an iterator by lookups, and then calls `onIntact` or `onDamage`. */
export function verifyIndexKeys(
  deps: PageDeps,
  engineKeys: readonly Buffer[],
  onIntact: () => void,
  onDamage: (error: Error) => void,
): void {
  const verifyIndexPositions = async (): Promise<void> => {
    for (const name of engineKeys) await verifyScanMatchesLookup(deps.engine, name);
  };
  verifyIndexPositions().then(onIntact, (error: Error) => {
    deps.onDamagedIndex(error);
    onDamage(error);
  });
}

class PageBuilder {
  private readonly pairs: ScanPair[] = [];
  private bytes = 0;
  /** The rest of the current slice of names: `sizedItems`, whose sizes are known, followed by `unsizedCandidates`. */
  private sizedItems: PageItem[] = [];
  private unsizedCandidates: readonly PageCandidate[] = [];
  private lastPositionOfSlice: Buffer | undefined;

  constructor(
    private readonly deps: PageDeps,
    private readonly cursor: IndexCursor,
    private readonly bucketId: BucketId,
    private readonly query: PageQuery,
    private readonly callback: ScanCallback,
  ) {}

  readSlice(): void {
    this.cursor.next((error, { candidates, examinedCount, lastExaminedPosition }) => {
      if (error !== undefined) {
        this.deps.onDamagedIndex(error);
        this.finish(error);
        return;
      }
      this.query.budget?.addExaminedEntries(examinedCount);
      this.unsizedCandidates = candidates;
      this.lastPositionOfSlice = lastExaminedPosition;
      this.advance(undefined);
    });
  }

  /** `lastHandledPosition` is the last name of this slice that was handled. */
  private advance(lastHandledPosition: Buffer | undefined): void {
    const isSliceDone = this.sizedItems.length + this.unsizedCandidates.length === 0;
    const resumePosition = isSliceDone ? this.lastPositionOfSlice : lastHandledPosition;
    if (isSliceDone && resumePosition === undefined) this.finish(undefined);
    else if (resumePosition !== undefined && this.query.budget?.isSpent() === true) this.endPageAt(resumePosition);
    else if (isSliceDone) this.readSlice();
    else if (this.sizedItems.length === 0) this.estimateSizes();
    else this.readValues();
  }

  private endPageAt(name: Buffer): void {
    if (name === this.pairs.at(-1)?.key) this.finish(undefined, name);
    else this.verifyIndexPositions([name], () => this.finish(undefined, name));
  }

  /** Finds the sizes of as many values as the page can still take, plus one to tell whether there are more. */
  private estimateSizes(): void {
    const { bucketId, query, deps } = this;
    const count = Math.min(maxSliceKeys, query.limit - this.pairs.length + 1);
    const itemsToLookUp: PageItem[] = [];
    for (const { name, key, entry } of this.unsizedCandidates.slice(0, count)) {
      const head = deps.reader.headReader.peek(bucketId, key);
      const item = {
        name,
        key,
        entry: head === undefined ? (entry ?? 'unknown') : head,
        attachment: query.attachmentOf?.(key),
      };
      if (head === undefined && entry === undefined) itemsToLookUp.push(item);
      this.sizedItems.push(item);
    }
    this.unsizedCandidates = this.unsizedCandidates.slice(count);
    if (itemsToLookUp.length === 0) {
      this.readValues();
      return;
    }
    const keys = itemsToLookUp.map(({ key }) => ({ bucketId, key }));
    deps.reader.headReader.readIndexEntries(keys, (entries) => {
      for (const [i, item] of itemsToLookUp.entries()) item.entry = entries[i] as IndexEntry;
      this.readValues();
    });
  }

  /** The approximate bytes that must be read for the item, or 0 if its head is enough. */
  private bytesToRead({ key, entry }: PageItem): number {
    if (entry === null) return 0;
    if (entry === 'small') return minLargeValueBytes;
    if (entry === 'unknown') return maxSliceBytes / maxConcurrentUnsizedReads;
    if (!isLive(entry, this.query.nowMs)) return 0;
    return !this.returnsValue(entry) && !this.cursor.mayHaveMoved(key, entry.revision) ? 0 : entry.bytes;
  }

  private returnsValue({ revision }: Pick<ValueHead, 'revision'>): boolean {
    return !this.query.keysOnly || this.query.needsValue?.(revision) === true;
  }

  private readValues(): void {
    const { keysOnly, maxBytes, toleratesDamage, attachmentOf, budget } = this.query;
    const fetchedItems: PageItem[] = [];
    let count = 0;
    let bytes = 0;
    let remainingBytes = maxBytes - this.bytes;
    for (const item of this.sizedItems) {
      const itemBytes = this.bytesToRead(item);
      if (!keysOnly && isHead(item.entry)) remainingBytes -= itemBytes;
      if (bytes > 0 && (bytes + itemBytes > maxSliceBytes || remainingBytes < 0)) break;
      count++;
      bytes += itemBytes;
      if (itemBytes === 0) continue;
      item.attachment = attachmentOf?.(item.key);
      fetchedItems.push(item);
    }
    const items = this.sizedItems.splice(0, count);
    const dataKeys = fetchedItems.map(({ key }) => dataKey(this.bucketId, ringHash(key), key));
    const onValues: Parameters<ValueReader['fetch']>[1] = (error, values, damaged) => {
      if (error !== undefined && toleratesDamage !== true) {
        this.finish(error);
        return;
      }
      const storedValues =
        damaged.size === 0 ? values : values.map((value, i) => (damaged.has(i) ? unreadableValue : value));
      for (const value of storedValues) budget?.addReadBytes(value?.encoded.length ?? 0);
      const missingItems = fetchedItems.filter(({ key }, i) => storedValues[i] === undefined && this.isUncached(key));
      const missingPositions = missingItems.map(({ name }) => name);
      this.verifyIndexPositions(missingPositions, () => this.addAll(items, fetchedItems, storedValues));
    };
    const cachedBytes = keysOnly ? minLargeValueBytes - 1 : maxCachedValueBytes;
    this.deps.reader.fetch(dataKeys, onValues, this.query.isBulk === true ? 0 : cachedBytes);
  }

  /** Whether memory knows nothing of the key, not even that it was deleted. */
  private isUncached(key: Buffer): boolean {
    return !this.deps.reader.isCached(this.bucketId, key);
  }

  private verifyIndexPositions(names: readonly Buffer[], onIntact: () => void): void {
    const engineKeys = names.map((name) => this.cursor.engineKeyOf(name));
    if (names.length === 0) onIntact();
    else verifyIndexKeys(this.deps, engineKeys, onIntact, (error) => this.finish(error));
  }

  /** `fetchedItems` are the items whose values were read, and `storedValues` are those values in the same order. */
  private addAll(
    items: readonly PageItem[],
    fetchedItems: readonly PageItem[],
    storedValues: readonly (StoredValue | undefined)[],
  ): void {
    let fetchedIndex = 0;
    for (const item of items) {
      const hasSpace =
        item === fetchedItems[fetchedIndex] ? this.addValue(item, storedValues[fetchedIndex++]) : this.addHead(item);
      if (hasSpace) continue;
      this.finish(undefined, this.pairs.at(-1)?.key);
      return;
    }
    const lastHandledPosition = items.at(-1)?.name;
    if (this.isFullBeforeNext()) this.finish(undefined, this.pairs.at(-1)?.key);
    else this.advance(lastHandledPosition);
  }

  /** Whether the next value is known to exist and not to fit into the page. If so, it need not be read. */
  private isFullBeforeNext(): boolean {
    const { keysOnly, limit, maxBytes, nowMs } = this.query;
    const entry = this.sizedItems[0]?.entry;
    if (keysOnly || this.pairs.length === 0 || !isHead(entry)) return false;
    return isLive(entry, nowMs) && (this.pairs.length >= limit || this.bytes + entry.bytes > maxBytes);
  }

  private addValue(item: PageItem, value: StoredValue | undefined): boolean {
    if (value === undefined || !isLive(value, this.query.nowMs) || !this.cursor.stillMatches(item.name, value))
      return true;
    return this.add(item, value, this.returnsValue(value) ? valueIn(value) : emptyBytes, value.encoded.length);
  }

  private addHead(item: PageItem): boolean {
    const head = item.entry as ValueHead | null;
    return head === null || !isLive(head, this.query.nowMs) || this.add(item, head, emptyBytes, head.bytes);
  }

  /** Returns false if the page is full, in which case there may be more. */
  private add(
    item: PageItem,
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
    if (withSizes) pair.valueBytes = estimateContentBytes(storedBytes, expiresAtMs);
    this.pairs.push(lease === undefined ? pair : { ...pair, lease });
    this.bytes += bytes;
    return true;
  }

  /**
   * The encoded lease of the value that was read, if any. The key may have been written during the read, so the lease
   * noted before it (`attachment`) applies only if the revisions match.
   */
  private leaseOf({ key, attachment: earlierAttachment }: PageItem, revision: number): Buffer | undefined {
    const attachment = earlierAttachment?.revision === revision ? earlierAttachment : this.query.attachmentOf?.(key);
    return attachment?.revision === revision ? encodeLease(attachment.lease) : undefined;
  }

  /** Ends the page. Without `resumeAfter`, it is the last one. */
  private finish(error: Error | undefined, resumeAfter?: Buffer): void {
    this.cursor.close();
    this.callback(error, {
      pairs: this.pairs,
      more: resumeAfter !== undefined,
      resumeAfter: resumeAfter ?? emptyBytes,
    });
  }
}
