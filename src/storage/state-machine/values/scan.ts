/**
 * Scans a bucket in key order, by merging its ordered index with the keys that are not in the index yet.
 *
 * Invariant: the iterator and the added keys are taken at one instant, so no key that exists throughout the scan is
 * missed.
 */
import { type BucketId, emptyBytes, mapKey } from '../../../base/index.js';
import type { EngineIterator, EnginePair, EngineRange } from '../../engine/index.js';
import { entryByFirstByte, entryBytesByFirstByte } from '../records/index-entries.js';
import { indexKey, indexRange, userKeyOfIndexKey } from '../records/keys.js';
import { AddedCursor, type AddedKeys } from './added-keys.js';
import { type Candidate, type Names, type PageParts, type PageQuery, readPage, type ScanCallback } from './page.js';
import { maxSliceKeys } from './page-budget.js';
import type { Reader } from './reader.js';

export type ScanQuery = PageQuery & {
  readonly gte: Buffer;
  /** The exclusive end. Undefined means the end of the bucket. */
  readonly lt: Buffer | undefined;
  readonly reverse: boolean;
  /** Filters the keys. */
  readonly accept: (key: Buffer) => boolean;
  /** The estimated fraction of the keys in the range that `accept` passes, in (0, 1]. */
  readonly share: number;
};

const minSliceKeys = 16;
/** The typical size of an index key. */
const usualKeyBytes = 32;
/** Keys differ in length, and reading a few pairs too many costs less than a second read. */
const readAheadMargin = 1.1;

/**
 * How many index entries a query reads at a time, and about how many bytes that is. Some entries belong to shards that
 * are not queried.
 */
export function slicesFor(
  { limit, share, budget }: Pick<ScanQuery, 'limit' | 'share' | 'budget'>,
  pairBytes = usualKeyBytes,
): {
  readonly sliceKeys: number;
  readonly readAheadBytes: number;
} {
  // One extra key tells whether there are more.
  const sliceKeys = Math.min(budget?.sliceKeys ?? maxSliceKeys, Math.max(minSliceKeys, Math.ceil((limit + 1) / share)));
  return { sliceKeys, readAheadBytes: Math.ceil(sliceKeys * pairBytes) };
}

const meanBytesOf = (entries: readonly EnginePair[]): number =>
  entries.reduce((sum, [key, entry]) => sum + key.length + entryBytesByFirstByte(entry), 0) / entries.length;

/**
 * Merges index entries with the added keys up to the last entry. Without entries, it returns all remaining added keys.
 */
function merge(entries: readonly EnginePair[], added: AddedCursor): Candidate[] {
  const merged: Candidate[] = [];
  let next = added.peek();
  const take = (name: string): void => {
    const key = Buffer.from(name, 'latin1');
    merged.push({ name: key, key });
    added.skip(name);
    next = added.peek();
  };
  for (const [stored, entry] of entries) {
    const key = userKeyOfIndexKey(stored);
    const name = next === undefined ? '' : mapKey(key);
    while (next !== undefined && added.precedes(next, name)) take(next);
    if (next === name) take(name);
    else merged.push({ name: key, key, entry: entryByFirstByte(entry) });
  }
  if (entries.length === 0) while (next !== undefined) take(next);
  return merged;
}

export function scan(
  parts: PageParts & {
    readonly reader: Partial<Pick<Reader, 'indexPairBytes'>>;
    readonly iterateIndex?: (range: EngineRange) => Pick<EngineIterator, 'next' | 'close'>;
  },
  addedKeys: readonly AddedKeys[],
  bucketId: BucketId,
  query: ScanQuery,
  callback: ScanCallback,
): void {
  const { gte, lt, reverse, accept } = query;
  if (lt !== undefined && Buffer.compare(gte, lt) >= 0) {
    callback(undefined, { pairs: [], more: false, resumeAfter: emptyBytes });
    return;
  }
  const sources = addedKeys.map((keys) => keys.sorted(bucketId));
  const added = new AddedCursor(sources, mapKey(gte), lt === undefined ? undefined : mapKey(lt), reverse);
  const { indexPairBytes } = parts.reader;
  const pairBytes = indexPairBytes?.get(bucketId);
  const { sliceKeys, readAheadBytes } = slicesFor(query, pairBytes && pairBytes * readAheadMargin);
  const range = { ...indexRange(bucketId, gte, lt), reverse, firstBytesOnly: true, readAheadBytes };
  const iterator = parts.iterateIndex?.(range) ?? parts.engine.iterate(range);
  const names: Names = {
    next: (found) =>
      iterator.next(sliceKeys, (error, entries) => {
        if (error === undefined && entries.length > 0) indexPairBytes?.set(bucketId, meanBytesOf(entries));
        const all = error === undefined ? merge(entries, added) : [];
        const last = entries.length === 0 ? undefined : all.at(-1)?.name;
        found(error, { wanted: all.filter(({ key }) => accept(key)), entries: all.length, last });
      }),
    close: () => iterator.close(),
    storedNameOf: (key) => indexKey(bucketId, key),
    mayHaveMoved: () => false,
    holds: () => true,
  };
  readPage(parts, names, bucketId, query, callback);
}
