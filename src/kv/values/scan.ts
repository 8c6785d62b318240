/**
 * Scans: names in their order, and what is under them. In key order these are the keys of the ordered index of the bucket, merged with the
 * keys that it does not show yet.
 *
 * Invariants:
 * 1. The iterator and the added keys are taken at one instant, so no key that was there throughout is missed. Values are read
 *    afterwards, from memory first, and may be newer; a key that is deleted by then is left out.
 * 2. The engine does not compare checksums where it reads in order. A key of the index that nobody knows a value of is therefore asked
 *    for by its name: one that was bent would hide the true one.
 */
import { type BucketId, emptyBytes, mapKey } from '../../base/index.js';
import type { Engine } from '../../engine/index.js';
import { ringHash } from '../../ring/index.js';
import { encodeLease, type LeaseReference, type ScanPair } from '../../wire/index.js';
import { dataKey, indexKey, indexRange, userKeyOfIndexKey } from '../records/keys.js';
import { checkKey } from '../records/pair-check.js';
import { isLive, type StoredValue, valueIn } from '../records/stored-values.js';
import { AddedCursor, type AddedKeys } from './added-keys.js';
import type { Reader } from './reader.js';

export type ScanQuery = {
  readonly gte: Buffer;
  /** Exclusive; undefined: to the end of the bucket. */
  readonly lt: Buffer | undefined;
  readonly reverse: boolean;
  readonly keysOnly: boolean;
  readonly limit: number;
  readonly maxBytes: number;
  /** Which keys are wanted at all. */
  readonly accept: (key: Buffer) => boolean;
  /** Which part of the keys in the interval that are, above 0, at most 1; a guess. */
  readonly share: number;
  readonly nowMs: number;
  /** A key whose value does not read is given, with an empty one. Else the scan ends with an error. */
  readonly takesDamaged?: boolean;
  /** The lease that a key is attached to now. Absent: the pairs name no leases. */
  readonly holding?: (key: Buffer) => Holding;
};

/** `revision` is that of the write that attached the key. */
type Holding = { readonly revision: number; readonly lease: LeaseReference } | undefined;

/** What a page is to hold, whatever its names are. */
export type PageQuery = Pick<ScanQuery, 'keysOnly' | 'limit' | 'maxBytes' | 'nowMs' | 'takesDamaged' | 'holding'>;

export type ScanPageResult = {
  readonly pairs: readonly ScanPair[];
  /** There may be more after `resumeAfter`. */
  readonly more: boolean;
  readonly resumeAfter: Buffer;
};

export type ScanCallback = (error: Error | undefined, page: ScanPageResult) => void;

/** What a scan goes through. */
export type Names = {
  /** The next ones that are wanted, in order. `isLast`: there are no more. */
  next(callback: (error: Error | undefined, names: readonly Buffer[], isLast: boolean) => void): void;
  close(): void;
  /** What the name is, or stands for. */
  keyOf(name: Buffer): Buffer;
  /** As it stands in the engine. */
  storedNameOf(name: Buffer): Buffer;
  /** Whether a value still belongs there, which may be newer than the name. */
  holds(name: Buffer, value: StoredValue): boolean;
};

/** Keys of an index looked at together: some are of shards that are not asked for. */
const maxPageKeys = 256;
const minPageKeys = 16;
/** Of a key of an index, by and large. */
const usualKeyBytes = 32;
const pairOverheadBytes = 32;

/** How many names a query reads at a time, and about how many bytes that are. */
export function pagesFor({ limit, share }: Pick<ScanQuery, 'limit' | 'share'>): {
  readonly pageKeys: number;
  readonly readAheadBytes: number;
} {
  // One more says whether there are more.
  const pageKeys = Math.min(maxPageKeys, Math.max(minPageKeys, Math.ceil((limit + 1) / share)));
  return { pageKeys, readAheadBytes: pageKeys * usualKeyBytes };
}

/** Merges a page of index keys with keys that the index does not show yet, up to the page's last key (or to the end). */
function merge(page: readonly Buffer[], added: AddedCursor, isLast: boolean): Buffer[] {
  const merged: Buffer[] = [];
  let next = added.peek();
  const skip = (key: string): void => {
    added.skip(key);
    next = added.peek();
  };
  const take = (key: string): void => {
    merged.push(Buffer.from(key, 'latin1'));
    skip(key);
  };
  for (const bytes of page) {
    if (next !== undefined) {
      const key = mapKey(bytes);
      while (next !== undefined && added.precedes(next, key)) take(next);
      if (next === key) skip(key);
    }
    merged.push(bytes);
  }
  if (isLast) while (next !== undefined) take(next);
  return merged;
}

/** Revision 0, and nothing. */
const unreadValue: StoredValue = { revision: 0, expiresAtMs: 0, encoded: Buffer.alloc(7) };

export type ScanParts = {
  readonly engine: Engine;
  readonly reader: Reader;
  /** The index does not read as it was written. */
  readonly onDamagedIndex: (error: Error) => void;
};

export function scan(
  parts: ScanParts,
  addedKeys: readonly AddedKeys[],
  bucketId: BucketId,
  query: ScanQuery,
  callback: ScanCallback,
): void {
  const { gte, lt, reverse } = query;
  if (lt !== undefined && Buffer.compare(gte, lt) >= 0) {
    callback(undefined, { pairs: [], more: false, resumeAfter: emptyBytes });
    return;
  }
  const sources = addedKeys.map((keys) => keys.sorted(bucketId));
  const added = new AddedCursor(sources, mapKey(gte), lt === undefined ? undefined : mapKey(lt), reverse);
  const { pageKeys, readAheadBytes } = pagesFor(query);
  const iterator = parts.engine.iterate({ ...indexRange(bucketId, gte, lt), reverse, keysOnly: true, readAheadBytes });
  const names: Names = {
    next: (found) =>
      iterator.next(pageKeys, (error, page) => {
        const isLast = page.length === 0;
        const keys = page.map(([key]) => userKeyOfIndexKey(key));
        found(error, error === undefined ? merge(keys, added, isLast).filter(query.accept) : [], isLast);
      }),
    close: () => iterator.close(),
    keyOf: (key) => key,
    storedNameOf: (key) => indexKey(bucketId, key),
    holds: () => true,
  };
  readPage(parts, names, bucketId, query, callback);
}

/** The names of one page, with what is under them. */
export function readPage(
  parts: ScanParts,
  names: Names,
  bucketId: BucketId,
  query: PageQuery,
  callback: ScanCallback,
): void {
  new Scan(parts, names, bucketId, query, callback).step();
}

class Scan {
  private readonly pairs: ScanPair[] = [];
  private bytes = 0;

  constructor(
    private readonly parts: ScanParts,
    private readonly names: Names,
    private readonly bucketId: BucketId,
    private readonly query: PageQuery,
    private readonly callback: ScanCallback,
  ) {}

  step(): void {
    this.names.next((error, names, isLast) => {
      if (error === undefined) {
        this.collect(names, isLast);
        return;
      }
      this.parts.onDamagedIndex(error);
      this.end(error, false);
    });
  }

  /** Reads no more values than the page has room for, and one that says whether there is more. */
  private collect(names: readonly Buffer[], isLast: boolean): void {
    if (names.length === 0) {
      if (isLast) this.end(undefined, false);
      else this.step();
      return;
    }
    const room = this.query.limit - this.pairs.length + 1;
    const wanted = names.slice(0, room);
    const dataKeys = wanted.map((name) => {
      const key = this.names.keyOf(name);
      return dataKey(this.bucketId, ringHash(key), key);
    });
    const { holding } = this.query;
    const held = holding && wanted.map((name) => holding(this.names.keyOf(name)));
    const goOn = (stored: readonly (StoredValue | undefined)[]): void => {
      if (this.add(wanted, stored, held)) this.collect(names.slice(room), isLast);
      else this.end(undefined, true);
    };
    this.parts.reader.fetch(dataKeys, (error, found, damaged) => {
      const isFailed = error !== undefined && this.query.takesDamaged !== true;
      const stored = damaged.size === 0 ? found : found.map((value, at) => (damaged.has(at) ? unreadValue : value));
      const lost = isFailed ? [] : wanted.filter((name, at) => stored[at] === undefined && this.isUnknown(name));
      if (isFailed) this.end(error, false);
      else if (lost.length === 0) goOn(stored);
      else
        this.checkIndex(lost).then(
          () => goOn(stored),
          (damage: Error) => {
            this.parts.onDamagedIndex(damage);
            this.end(damage, false);
          },
        );
    });
  }

  /** Memory does not say either that the key was deleted. */
  private isUnknown(name: Buffer): boolean {
    return this.parts.reader.peek(this.bucketId, this.names.keyOf(name)) === undefined;
  }

  /** As a rule they were deleted since the iterator was made. Rejects with CORRUPT. */
  private async checkIndex(names: readonly Buffer[]): Promise<void> {
    for (const name of names) await checkKey(this.parts.engine, this.names.storedNameOf(name));
  }

  /** False: the page is full, and there may be more. */
  private add(
    names: readonly Buffer[],
    stored: readonly (StoredValue | undefined)[],
    held?: readonly Holding[],
  ): boolean {
    const { keysOnly, limit, maxBytes, nowMs } = this.query;
    for (const [at, name] of names.entries()) {
      const value = stored[at];
      if (value === undefined || !isLive(value, nowMs) || !this.names.holds(name, value)) continue;
      const shown = keysOnly ? emptyBytes : valueIn(value);
      const lease = held && this.leaseOf(name, value, held[at]);
      const bytes = name.length + shown.length + (lease?.length ?? 0) + pairOverheadBytes;
      const isFull = this.pairs.length >= limit || this.bytes + bytes > maxBytes;
      if (isFull && this.pairs.length > 0) return false;
      const pair = { key: name, value: shown, revision: value.revision, expiresAtMs: value.expiresAtMs };
      this.pairs.push(lease === undefined ? pair : { ...pair, lease });
      this.bytes += bytes;
    }
    return true;
  }

  /** The key may have been written while it was read: the value is that of `before`, or a newer one. */
  private leaseOf(name: Buffer, { revision }: StoredValue, before: Holding): Buffer | undefined {
    const held = before?.revision === revision ? before : this.query.holding?.(this.names.keyOf(name));
    return held?.revision === revision ? encodeLease(held.lease) : undefined;
  }

  private end(error: Error | undefined, more: boolean): void {
    this.names.close();
    const resumeAfter = more ? (this.pairs[this.pairs.length - 1]?.key ?? emptyBytes) : emptyBytes;
    this.callback(error, { pairs: this.pairs, more, resumeAfter });
  }
}
