/**
 * Reads a key's head (its revision and expiry time) without reading a large value: from memory, or else from the
 * ordered index.
 *
 * Invariants:
 * 1. A head is at least as new as the state at the time of the request, because memory is checked first, and the engine
 *    has everything that memory has dropped.
 * 2. Of values whose size is not in the index, at most `maxUnsizedValues` are being read for `exists` at a time.
 */
import type { BucketId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Engine } from '../../engine/index.js';
import { decodeIndexEntry, type IndexEntry, minHeadedBytes, type ValueHead } from '../records/index-entries.js';
import { readSoundly } from '../records/isolated-reads.js';
import { dataKey, indexKey } from '../records/keys.js';
import type { StoredValue } from '../records/stored-values.js';
import type { ValueTable } from './value-table.js';

/** The maximum number of values of unknown size that are read at a time. Each may be as large as a message. */
export const maxUnsizedValues = 8;

export type BucketKey = { readonly bucketId: BucketId; readonly key: Buffer };

/** Undefined if the key has no value, and an error if its value is unreadable. */
export type FoundHead = Pick<ValueHead, 'revision' | 'expiresAtMs'> | Error | undefined;

type Fetch = (
  dataKeys: readonly Buffer[],
  callback: (error: unknown, stored: readonly (StoredValue | undefined)[], damaged: ReadonlyMap<number, Error>) => void,
  maxCachedBytes: number,
) => void;

type HeadRead = { readonly key: BucketKey; readonly settle: (found: FoundHead) => void };

export class HeadReads {
  private readonly unsized: HeadRead[] = [];
  private isReadingUnsized = false;

  constructor(
    private readonly engine: Engine,
    private readonly values: ValueTable,
    private readonly fetch: Fetch,
  ) {}

  /**
   * The head from memory, without copying the value. Null if the key was deleted, and undefined if only the engine can
   * tell.
   */
  peek(bucketId: BucketId, key: Buffer): ValueHead | null | undefined {
    const reference = this.values.find(bucketId, key);
    if (reference === 0) return undefined;
    if (this.values.isDeleted(reference)) return null;
    const bytes = this.values.storedBytes(reference);
    return { revision: this.values.revision(reference), expiresAtMs: this.values.expiresAtMs(reference), bytes };
  }

  /**
   * Reads the ordered index entries of keys that `peek` has just missed, in the same turn of the event loop. A key
   * without an entry is reported as `small`, so that the caller looks up its value.
   */
  entries(keys: readonly BucketKey[], callback: (entries: readonly IndexEntry[]) => void): void {
    const indexKeys = keys.map(({ bucketId, key }) => indexKey(bucketId, key));
    readSoundly(this.engine, indexKeys, ({ values, damaged }) => {
      const entryOf = (entry: Buffer | undefined, at: number): IndexEntry => {
        if (damaged.has(at)) return 'unknown';
        return entry === undefined ? 'small' : decodeIndexEntry(entry);
      };
      callback(values.map(entryOf));
    });
  }

  /** Calls back on a later turn, with the heads in the keys' order. */
  read(keys: readonly BucketKey[], callback: (found: readonly FoundHead[]) => void): void {
    const found: FoundHead[] = [];
    const cold: HeadRead[] = [];
    let open = 1;
    const close = (): void => {
      if (--open === 0) callback(found);
    };
    keys.forEach((key, at) => {
      const head = this.peek(key.bucketId, key.key);
      found.push(head ?? undefined);
      if (head !== undefined) return;
      open++;
      const settle = (result: FoundHead): void => {
        found[at] = result;
        close();
      };
      cold.push({ key, settle });
    });
    const coldKeys = cold.map(({ key }) => key);
    this.entries(coldKeys, (entries) => {
      const small: HeadRead[] = [];
      cold.forEach((read, at) => {
        const entry = entries[at] as IndexEntry;
        if (entry === 'small') small.push(read);
        else if (entry === 'unknown') this.unsized.push(read);
        else read.settle(entry);
      });
      if (small.length > 0) this.readValues(small, () => {});
      this.readUnsized();
      close();
    });
  }

  private readUnsized(): void {
    if (this.isReadingUnsized || this.unsized.length === 0) return;
    this.isReadingUnsized = true;
    this.readValues(this.unsized.splice(0, maxUnsizedValues), () => {
      this.isReadingUnsized = false;
      this.readUnsized();
    });
  }

  private readValues(reads: readonly HeadRead[], done: () => void): void {
    const dataKeys = reads.map(({ key: { bucketId, key } }) => dataKey(bucketId, ringHash(key), key));
    const settleAll: Parameters<Fetch>[1] = (_, stored, damaged) => {
      for (const [at, { settle }] of reads.entries()) {
        const value = stored[at];
        settle(damaged.get(at) ?? (value && { revision: value.revision, expiresAtMs: value.expiresAtMs }));
      }
      done();
    };
    this.fetch(dataKeys, settleAll, minHeadedBytes - 1);
  }
}
