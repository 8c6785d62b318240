/**
 * Scans a bucket in key order, by merging its ordered index with the keys that are not in the index yet.
 *
 * Invariant: the iterator and the added keys are taken at one instant, so no key that exists throughout the scan is
 * missed.
 */
import { type BucketId, bytesToMapKey, emptyBytes } from '../../../base/index.js';
import type { EngineIterator, EnginePair, EngineRange } from '../../engine/index.js';
import { entryByFirstByte, entryBytesByFirstByte } from '../records/index-entries.js';
import { orderedIndexKey, orderedIndexRange, userKeyOfIndexKey } from '../records/keys.js';
import { type UnindexedKeys, UnindexedKeysCursor } from './added-keys.js';
import { maxSliceKeys } from './page-budget.js';
import {
  type IndexCursor,
  type PageCandidate,
  type PageDeps,
  type PageQuery,
  readPage,
  type ScanCallback,
} from './page-builder.js';
import type { ValueReader } from './value-reader.js';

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
const typicalKeyBytes = 32;
/** Keys differ in length, and reading a few pairs too many costs less than a second read. */
const readAheadMargin = 1.1;

/**
 * How many index entries a query reads at a time, and about how many bytes that is. Some entries belong to shards that
 * are not queried.
 */
export function sliceSizeFor(
  { limit, share, budget }: Pick<ScanQuery, 'limit' | 'share' | 'budget'>,
  pairBytes = typicalKeyBytes,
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
function mergeWithUnindexedKeys(entries: readonly EnginePair[], addedCursor: UnindexedKeysCursor): PageCandidate[] {
  const mergedCandidates: PageCandidate[] = [];
  let nextAddedKey = addedCursor.peek();
  const takeAddedKey = (name: string): void => {
    const key = Buffer.from(name, 'latin1');
    mergedCandidates.push({ name: key, key });
    addedCursor.skip(name);
    nextAddedKey = addedCursor.peek();
  };
  for (const [engineKey, entry] of entries) {
    const key = userKeyOfIndexKey(engineKey);
    const name = nextAddedKey === undefined ? '' : bytesToMapKey(key);
    while (nextAddedKey !== undefined && addedCursor.precedes(nextAddedKey, name)) takeAddedKey(nextAddedKey);
    if (nextAddedKey === name) takeAddedKey(name);
    else mergedCandidates.push({ name: key, key, entry: entryByFirstByte(entry) });
  }
  if (entries.length === 0) while (nextAddedKey !== undefined) takeAddedKey(nextAddedKey);
  return mergedCandidates;
}

export function scan(
  deps: PageDeps & {
    readonly reader: Partial<Pick<ValueReader, 'indexPairBytes'>>;
    readonly iterateIndex?: (range: EngineRange) => Pick<EngineIterator, 'next' | 'close'>;
  },
  addedKeys: readonly UnindexedKeys[],
  bucketId: BucketId,
  query: ScanQuery,
  callback: ScanCallback,
): void {
  const { gte, lt, reverse, accept } = query;
  if (lt !== undefined && Buffer.compare(gte, lt) >= 0) {
    callback(undefined, { pairs: [], more: false, resumeAfter: emptyBytes });
    return;
  }
  const sources = addedKeys.map((keys) => keys.sortedKeys(bucketId));
  const addedCursor = new UnindexedKeysCursor(
    sources,
    bytesToMapKey(gte),
    lt === undefined ? undefined : bytesToMapKey(lt),
    reverse,
  );
  const { indexPairBytes } = deps.reader;
  const pairBytes = indexPairBytes?.get(bucketId);
  const { sliceKeys, readAheadBytes } = sliceSizeFor(query, pairBytes && pairBytes * readAheadMargin);
  const range = { ...orderedIndexRange(bucketId, gte, lt), reverse, firstBytesOnly: true, readAheadBytes };
  const iterator = deps.iterateIndex?.(range) ?? deps.engine.iterate(range);
  const cursor: IndexCursor = {
    next: (onSlice) =>
      iterator.next(sliceKeys, (error, entries) => {
        if (error === undefined && entries.length > 0) indexPairBytes?.set(bucketId, meanBytesOf(entries));
        const candidates = error === undefined ? mergeWithUnindexedKeys(entries, addedCursor) : [];
        const lastExaminedPosition = entries.length === 0 ? undefined : candidates.at(-1)?.name;
        onSlice(error, {
          candidates: candidates.filter(({ key }) => accept(key)),
          examinedCount: candidates.length,
          lastExaminedPosition,
        });
      }),
    close: () => iterator.close(),
    engineKeyOf: (key) => orderedIndexKey(bucketId, key),
    mayHaveMoved: () => false,
    stillMatches: () => true,
  };
  readPage(deps, cursor, bucketId, query, callback);
}
