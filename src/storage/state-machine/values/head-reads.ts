/**
 * Reads a key's head (its revision and expiry time) without reading a large value: from memory, or else from the
 * ordered index.
 *
 * Invariants:
 * 1. A head is at least as new as the state at the time of the request, because memory is checked first, and the engine
 *    has everything that memory has dropped.
 * 2. Of values whose size is not in the index, at most `maxConcurrentUnsizedReads` are being read for `exists` at a time.
 */
import type { BucketId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine } from '../../engine/index.js';
import {
  decodeOrderedIndexEntry,
  type IndexEntry,
  minLargeValueBytes,
  type ValueHead,
} from '../records/index-entries.js';
import { readIsolatingDamage } from '../records/isolated-reads.js';
import { dataKey, orderedIndexKey } from '../records/keys.js';
import type { StoredValue } from '../records/stored-values.js';
import type { ValueTable } from './value-table.js';

/** The maximum number of values of unknown size that are read at a time. Each may be as large as a message. */
export const maxConcurrentUnsizedReads = 8;

export type HeadLookupKey = { readonly bucketId: BucketId; readonly key: Buffer };

/** Undefined if the key has no value, and an error if its value is unreadable. */
export type FoundHead = Pick<ValueHead, 'revision' | 'expiresAtMs'> | Error | undefined;

type FetchValues = (
  dataKeys: readonly Buffer[],
  callback: (
    error: unknown,
    storedValues: readonly (StoredValue | undefined)[],
    damaged: ReadonlyMap<number, Error>,
  ) => void,
  maxCachedBytes: number,
) => void;

type HeadRead = { readonly key: HeadLookupKey; readonly resolveHead: (head: FoundHead) => void };

export class ValueHeadReader {
  private readonly unsizedReads: HeadRead[] = [];
  private isReadingUnsized = false;

  constructor(
    private readonly engine: Engine,
    private readonly values: ValueTable,
    private readonly fetch: FetchValues,
  ) {}

  /**
   * The head from memory, without copying the value. Null if the key was deleted, and undefined if only the engine can
   * tell.
   */
  peek(bucketId: BucketId, key: Buffer): ValueHead | null | undefined {
    const recordRef = this.values.find(bucketId, key);
    if (recordRef === 0) return undefined;
    if (this.values.isDeleted(recordRef)) return null;
    const bytes = this.values.storedBytes(recordRef);
    return { revision: this.values.revision(recordRef), expiresAtMs: this.values.expiresAtMs(recordRef), bytes };
  }

  /**
   * Reads the ordered index entries of keys that `peek` has just missed, in the same turn of the event loop. A key
   * without an entry is reported as `smallReads`, so that the caller looks up its value.
   */
  readIndexEntries(keys: readonly HeadLookupKey[], callback: (entries: readonly IndexEntry[]) => void): void {
    const indexKeys = keys.map(({ bucketId, key }) => orderedIndexKey(bucketId, key));
    readIsolatingDamage(this.engine, indexKeys, ({ values: valueTable, errorsByIndex }) => {
      const entryOf = (entry: Buffer | undefined, i: number): IndexEntry => {
        if (errorsByIndex.has(i)) return 'unknown';
        return entry === undefined ? 'small' : decodeOrderedIndexEntry(entry);
      };
      callback(valueTable.map(entryOf));
    });
  }

  /** Calls back on a later turn, with the heads in the keys' order. */
  read(keys: readonly HeadLookupKey[], callback: (heads: readonly FoundHead[]) => void): void {
    const heads: FoundHead[] = [];
    const uncachedReads: HeadRead[] = [];
    let pendingReads = 1;
    const onReadDone = (): void => {
      if (--pendingReads === 0) callback(heads);
    };
    keys.forEach((key, i) => {
      const head = this.peek(key.bucketId, key.key);
      heads.push(head ?? undefined);
      if (head !== undefined) return;
      pendingReads++;
      const resolveHead = (result: FoundHead): void => {
        heads[i] = result;
        onReadDone();
      };
      uncachedReads.push({ key, resolveHead });
    });
    const uncachedKeys = uncachedReads.map(({ key }) => key);
    this.readIndexEntries(uncachedKeys, (entries) => {
      const smallReads: HeadRead[] = [];
      uncachedReads.forEach((read, i) => {
        const entry = entries[i] as IndexEntry;
        if (entry === 'small') smallReads.push(read);
        else if (entry === 'unknown') this.unsizedReads.push(read);
        else read.resolveHead(entry);
      });
      if (smallReads.length > 0) this.readValues(smallReads, () => {});
      this.readUnsized();
      onReadDone();
    });
  }

  private readUnsized(): void {
    if (this.isReadingUnsized || this.unsizedReads.length === 0) return;
    this.isReadingUnsized = true;
    this.readValues(this.unsizedReads.splice(0, maxConcurrentUnsizedReads), () => {
      this.isReadingUnsized = false;
      this.readUnsized();
    });
  }

  private readValues(reads: readonly HeadRead[], done: () => void): void {
    const dataKeys = reads.map(({ key: { bucketId, key } }) => dataKey(bucketId, ringHash(key), key));
    const settleAll: Parameters<FetchValues>[1] = (_, storedValues, damaged) => {
      for (const [i, { resolveHead }] of reads.entries()) {
        const value = storedValues[i];
        resolveHead(damaged.get(i) ?? (value && { revision: value.revision, expiresAtMs: value.expiresAtMs }));
      }
      done();
    };
    this.fetch(dataKeys, settleAll, minLargeValueBytes - 1);
  }
}
