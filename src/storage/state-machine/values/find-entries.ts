/**
 * A secondary index query for many entries at once, which returns the keys that have them. It reads no values, and one
 * seek serves all requested entries that fall between two neighbouring entries of the index.
 *
 * Invariant: all iterators and the unwritten index changes are taken at one instant.
 */
import { emptyBytes, mapKey } from '../../../base/index.js';
import { keyOfPlace } from '../../../protocol/indexes/index.js';
import type { Engine, EngineIterator } from '../../engine/index.js';
import { fieldKey, placeAt } from '../indexes/field-keys.js';
import type { IndexChanges } from '../indexes/index-changes.js';
import type { FindQuery } from './find.js';
import { pairOverheadBytes, type ScanCallback, type ScanPageResult, type ScanParts } from './page.js';

/** The query always runs forwards, starting at `gte`. */
export type EntryQuery = Pick<FindQuery, 'index' | 'gte' | 'limit' | 'maxBytes' | 'accept'> & {
  readonly entries: readonly Buffer[];
};

/** A range of engine keys, as strings. */
type Range = { readonly gte: string; readonly lt: string };

/** The engine keys found in some ranges. `isCut` means that more may follow the last one. */
type Found = { readonly names: readonly string[]; readonly isCut: boolean };

/** Each step of an iterator waits for a pool thread, so the entries are divided among several iterators. */
const maxIterators = 4;
const minRangesOfIterator = 8;
/**
 * How many keys an iterator may read beyond the page limit, because keys of other shards do not count towards the page.
 */
const spareNames = 256;

const none: ScanPageResult = { pairs: [], more: false, resumeAfter: emptyBytes };

const bytesOf = (name: string): Buffer => Buffer.from(name, 'latin1');

/** For `changes`, see `find`. */
export function findEntries(
  parts: ScanParts,
  changes: readonly IndexChanges[],
  query: EntryQuery,
  callback: ScanCallback,
): void {
  const ranges = rangesOf(query);
  const newest = new Map<string, Buffer | null>();
  for (const some of changes)
    for (const { gte, lt } of ranges) for (const [name, record] of some.within(gte, lt)) newest.set(name, record);
  const share = Math.max(minRangesOfIterator, Math.ceil(ranges.length / maxIterators));
  const reads: Promise<Found>[] = [];
  for (let at = 0; at < ranges.length; at += share)
    reads.push(readRanges(parts.engine, ranges.slice(at, at + share), query.limit + spareNames));
  Promise.all(reads).then(
    (found) => callback(undefined, pageOf(found, newest, query)),
    (error: Error) => {
      parts.onDamagedIndex(error);
      callback(error, none);
    },
  );
}

/** The key ranges of the requested entries, sorted and disjoint. */
function rangesOf({ index, entries, gte }: EntryQuery): readonly Range[] {
  const head = mapKey(fieldKey(index));
  const ranges: Range[] = [];
  let from = head + mapKey(gte);
  for (const start of entries.map((entry) => head + mapKey(entry)).sort()) {
    const lt = afterPrefix(start);
    if (start === head || lt <= from) continue;
    ranges.push({ gte: start < from ? from : start, lt });
    from = lt;
  }
  return ranges;
}

function afterPrefix(prefix: string): string {
  let end = prefix.length - 1;
  while (prefix.charCodeAt(end) === 0xff) end--;
  return prefix.slice(0, end) + String.fromCharCode(prefix.charCodeAt(end) + 1);
}

const nextName = (iterator: EngineIterator): Promise<string | undefined> =>
  new Promise((resolve, reject) =>
    iterator.next(1, (error, pairs) => {
      if (error !== undefined) reject(error);
      else resolve(pairs[0] && mapKey(pairs[0][0]));
    }),
  );

/** Opens its iterator synchronously, before the first `await`. */
async function readRanges(engine: Engine, ranges: readonly Range[], maxNames: number): Promise<Found> {
  const bounds = { gte: bytesOf((ranges[0] as Range).gte), lt: bytesOf((ranges.at(-1) as Range).lt) };
  const iterator = engine.iterate({ ...bounds, keysOnly: true, readAheadBytes: 1 });
  const names: string[] = [];
  try {
    let name = await nextName(iterator);
    for (const { gte, lt } of ranges) {
      if (name !== undefined && name < gte) {
        iterator.seek(bytesOf(gte));
        name = await nextName(iterator);
      }
      for (; name !== undefined && name < lt; name = await nextName(iterator))
        if (names.push(name) === maxNames) return { names, isCut: true };
    }
    return { names, isCut: false };
  } finally {
    iterator.close();
  }
}

function pageOf(
  found: readonly Found[],
  newest: ReadonlyMap<string, Buffer | null>,
  { limit, maxBytes, accept }: EntryQuery,
): ScanPageResult {
  // Nothing is known beyond the last key of the first iterator that stopped early.
  const end = found.find(({ isCut }) => isCut)?.names.at(-1);
  const names = new Set([...found.flatMap((some) => some.names), ...newest.keys()]);
  const pairs: ScanPageResult['pairs'][number][] = [];
  let bytes = 0;
  for (const name of [...names].sort()) {
    if (end !== undefined && name > end) break;
    const place = bytesOf(name.slice(placeAt));
    if (newest.get(name) === null || !accept(keyOfPlace(place))) continue;
    bytes += place.length + pairOverheadBytes;
    const last = pairs.at(-1);
    if (last !== undefined && (pairs.length >= limit || bytes > maxBytes))
      return { pairs, more: true, resumeAfter: last.key };
    pairs.push({ key: place, value: emptyBytes, revision: 0, expiresAtMs: 0 });
  }
  return { pairs, more: end !== undefined, resumeAfter: end === undefined ? emptyBytes : bytesOf(end.slice(placeAt)) };
}
