/**
 * A secondary index query for many entries at once, which returns the keys that have them. It reads no values, and one
 * seek serves all requested entries that fall between two neighbouring entries of the index.
 *
 * Invariant: all iterators and the unwritten index changes are taken at one instant.
 */
import { bytesToMapKey, emptyBytes } from '../../../base/index.js';
import { userKeyOfIndexKey } from '../../../protocol/indexes/index.js';
import type { Engine, EngineIterator } from '../../engine/index.js';
import { entryPositionOffset, secondaryIndexKey } from '../indexes/field-keys.js';
import type { IndexChanges } from '../indexes/index-changes.js';
import type { FindQuery } from './find.js';
import { pairOverheadBytes, type ScanCallback, type ScanDeps, type ScanPageResult } from './page-builder.js';

/** The query always runs forwards, starting at `gte`. */
export type EntryQuery = Pick<FindQuery, 'index' | 'gte' | 'limit' | 'maxBytes' | 'accept'> & {
  readonly entries: readonly Buffer[];
};

/** A range of engine keys, as strings. */
type StringKeyRange = { readonly gte: string; readonly lt: string };

/** The engine keys found in some ranges. `isTruncated` means that more may follow the last one. */
type FoundEntryKeys = { readonly engineKeyStrings: readonly string[]; readonly isTruncated: boolean };

/** Each step of an iterator waits for a pool thread, so the entries are divided among several iterators. */
const maxIterators = 4;
const minRangesPerIterator = 8;
/**
 * How many keys an iterator may read beyond the page limit, because keys of other shards do not count towards the page.
 */
const extraKeysPerRead = 256;

const emptyPage: ScanPageResult = { pairs: [], more: false, resumeAfter: emptyBytes };

const bytesOf = (name: string): Buffer => Buffer.from(name, 'latin1');

/** For `changes`, see `find`. */
export function findEntries(
  deps: ScanDeps,
  changes: readonly IndexChanges[],
  query: EntryQuery,
  callback: ScanCallback,
): void {
  const ranges = rangesOf(query);
  const latestChanges = new Map<string, Buffer | null>();
  for (const shardChanges of changes)
    for (const { gte, lt } of ranges)
      for (const [name, record] of shardChanges.changesInRange(gte, lt)) latestChanges.set(name, record);
  const rangesPerIterator = Math.max(minRangesPerIterator, Math.ceil(ranges.length / maxIterators));
  const reads: Promise<FoundEntryKeys>[] = [];
  for (let i = 0; i < ranges.length; i += rangesPerIterator)
    reads.push(readRanges(deps.engine, ranges.slice(i, i + rangesPerIterator), query.limit + extraKeysPerRead));
  Promise.all(reads).then(
    (results) => callback(undefined, buildPage(results, latestChanges, query)),
    (error: Error) => {
      deps.onDamagedIndex(error);
      callback(error, emptyPage);
    },
  );
}

/** The key ranges of the requested entries, sorted and disjoint. */
function rangesOf({ index, entries, gte }: EntryQuery): readonly StringKeyRange[] {
  const indexPrefix = bytesToMapKey(secondaryIndexKey(index));
  const ranges: StringKeyRange[] = [];
  let lowerBound = indexPrefix + bytesToMapKey(gte);
  for (const start of entries.map((entry) => indexPrefix + bytesToMapKey(entry)).sort()) {
    const lt = afterPrefix(start);
    if (start === indexPrefix || lt <= lowerBound) continue;
    // biome-ignore lint/complexity/useMathMinMax: these are strings.
    ranges.push({ gte: start < lowerBound ? lowerBound : start, lt });
    lowerBound = lt;
  }
  return ranges;
}

function afterPrefix(prefix: string): string {
  let end = prefix.length - 1;
  while (prefix.charCodeAt(end) === 0xff) end--;
  return prefix.slice(0, end) + String.fromCharCode(prefix.charCodeAt(end) + 1);
}

const nextKeyString = (iterator: EngineIterator): Promise<string | undefined> =>
  new Promise((resolve, reject) =>
    iterator.next(1, (error, pairs) => {
      if (error !== undefined) reject(error);
      else resolve(pairs[0] && bytesToMapKey(pairs[0][0]));
    }),
  );

/** Opens its iterator synchronously, before the first `await`. */
async function readRanges(engine: Engine, ranges: readonly StringKeyRange[], maxKeys: number): Promise<FoundEntryKeys> {
  const bounds = { gte: bytesOf((ranges[0] as StringKeyRange).gte), lt: bytesOf((ranges.at(-1) as StringKeyRange).lt) };
  const iterator = engine.iterate({ ...bounds, keysOnly: true, readAheadBytes: 1 });
  const engineKeyStrings: string[] = [];
  try {
    let name = await nextKeyString(iterator);
    for (const { gte, lt } of ranges) {
      if (name !== undefined && name < gte) {
        iterator.seek(bytesOf(gte));
        name = await nextKeyString(iterator);
      }
      for (; name !== undefined && name < lt; name = await nextKeyString(iterator))
        if (engineKeyStrings.push(name) === maxKeys) return { engineKeyStrings, isTruncated: true };
    }
    return { engineKeyStrings, isTruncated: false };
  } finally {
    iterator.close();
  }
}

function buildPage(
  results: readonly FoundEntryKeys[],
  latestChanges: ReadonlyMap<string, Buffer | null>,
  { limit, maxBytes, accept }: EntryQuery,
): ScanPageResult {
  // Nothing is known beyond the last key of the first iterator that stopped early.
  const lastKnownKey = results.find(({ isTruncated }) => isTruncated)?.engineKeyStrings.at(-1);
  const engineKeyStrings = new Set([...results.flatMap((result) => result.engineKeyStrings), ...latestChanges.keys()]);
  const pairs: ScanPageResult['pairs'][number][] = [];
  let bytes = 0;
  for (const name of [...engineKeyStrings].sort()) {
    if (lastKnownKey !== undefined && name > lastKnownKey) break;
    const entryPosition = bytesOf(name.slice(entryPositionOffset));
    if (latestChanges.get(name) === null || !accept(userKeyOfIndexKey(entryPosition))) continue;
    bytes += entryPosition.length + pairOverheadBytes;
    const lastPair = pairs.at(-1);
    if (lastPair !== undefined && (pairs.length >= limit || bytes > maxBytes))
      return { pairs, more: true, resumeAfter: lastPair.key };
    pairs.push({ key: entryPosition, value: emptyBytes, revision: 0, expiresAtMs: 0 });
  }
  return {
    pairs,
    more: lastKnownKey !== undefined,
    resumeAfter: lastKnownKey === undefined ? emptyBytes : bytesOf(lastKnownKey.slice(entryPositionOffset)),
  };
}
