/**
 * Range queries on a secondary index. They return *places*, the positions in the index's order
 * (`src/protocol/indexes/entries.ts`), with the values of their keys.
 *
 * Invariant: the iterator and the unwritten index changes are taken at one instant, at which the index matches the data
 * exactly. Values are read afterwards. A newer value is returned at its key's old place, if it still matches the query.
 */
import { emptyBytes, mapKey } from '../../../base/index.js';
import { entriesOf, keyOfPlace, type Places } from '../../../protocol/indexes/index.js';
import type { EngineIterator } from '../../engine/index.js';
import { type FieldIndex, fieldKey, isFirstWithin, isRecordLive, placeAt } from '../indexes/field-keys.js';
import type { EntryChange, IndexChanges } from '../indexes/index-changes.js';
import { valueIn } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import {
  type Candidate,
  checkNames,
  type Names,
  type PageQuery,
  readPage,
  type ScanCallback,
  type ScanPageResult,
  type ScanParts,
} from './page.js';
import { type ScanQuery, slicesFor } from './scan.js';

export type FindQuery = PageQuery &
  Pick<ScanQuery, 'reverse' | 'accept' | 'share'> & {
    readonly index: FieldIndex;
    /** The range of the whole query. */
    readonly wanted: Places;
    /** The part of that range that this page covers. */
    readonly gte: Buffer;
    readonly lt: Buffer;
    /** If set, returns the number of matches instead of the matches. */
    readonly counts: boolean;
    /** If set, a key with several matching entries is returned for each of them, not only for the first. */
    readonly everyPlace?: boolean;
    /** Whether anything was applied since the query began. */
    readonly isChanged: () => boolean;
    /** Whether the key's shard assigned this revision after the query began. */
    readonly isNewer: (key: Buffer, revision: number) => boolean;
  };

const none: ScanPageResult = { pairs: [], more: false, resumeAfter: emptyBytes };

/** `changes` are the shards' index changes that are not in the engine yet, oldest first for each shard. */
export function find(
  parts: ScanParts,
  changes: readonly IndexChanges[],
  query: FindQuery,
  callback: ScanCallback,
): void {
  const { index, wanted, reverse } = query;
  const gte = Buffer.compare(query.gte, wanted.gte) > 0 ? query.gte : wanted.gte;
  const lt = query.lt.length > 0 && Buffer.compare(query.lt, wanted.lt) < 0 ? query.lt : wanted.lt;
  if (Buffer.compare(gte, lt) >= 0) {
    callback(undefined, none);
    return;
  }
  const range = { gte: fieldKey(index, gte), lt: fieldKey(index, lt) };
  const { sliceKeys, readAheadBytes } = slicesFor(query.counts ? { ...query, limit: Number.POSITIVE_INFINITY } : query);
  const iterator = parts.engine.iterate({ ...range, reverse, readAheadBytes });
  const names = new PlaceNames(iterator, changed(changes, range, reverse), query, sliceKeys);
  if (query.counts) count(parts, names, query, callback);
  else readPage(parts, names, index.bucketId, query, callback);
}

/** The latest change of each entry in the range, in the order of the query. */
function changed(changes: readonly IndexChanges[], { gte, lt }: Places, reverse: boolean): readonly EntryChange[] {
  const newest = new Map<string, EntryChange>();
  for (const some of changes) for (const change of some.within(mapKey(gte), mapKey(lt))) newest.set(change[0], change);
  const inOrder = [...newest.values()].sort(([one], [other]) => (one < other ? -1 : 1));
  return reverse ? inOrder.reverse() : inOrder;
}

class PlaceNames implements Names {
  private nextChange = 0;

  constructor(
    private readonly iterator: EngineIterator,
    private readonly changes: readonly EntryChange[],
    private readonly query: FindQuery,
    private readonly sliceKeys: number,
  ) {}

  next(callback: Parameters<Names['next']>[0]): void {
    this.iterator.next(this.sliceKeys, (error, page) => {
      const wanted: Candidate[] = [];
      if (error !== undefined) {
        callback(error, { wanted, entries: 0, last: undefined });
        return;
      }
      const firstChange = this.nextChange;
      for (const [key, record] of page) {
        const name = mapKey(key);
        this.takeBefore(name, wanted);
        if (this.changes[this.nextChange]?.[0] === name)
          this.take(this.changes[this.nextChange++] as EntryChange, wanted);
        else this.consider(key, record, wanted);
      }
      if (page.length === 0) this.takeBefore(undefined, wanted);
      const entries = page.length + this.nextChange - firstChange;
      callback(undefined, { wanted, entries, last: page.at(-1)?.[0].subarray(placeAt) });
    });
  }

  close(): void {
    this.iterator.close();
  }

  /** Takes the unwritten changes that come before `name`, or all remaining ones if it is undefined. */
  private takeBefore(name: string | undefined, into: Candidate[]): void {
    for (; this.nextChange < this.changes.length; this.nextChange++) {
      const change = this.changes[this.nextChange] as EntryChange;
      if (name !== undefined && (this.query.reverse ? change[0] <= name : change[0] >= name)) return;
      this.take(change, into);
    }
  }

  private take([name, record]: EntryChange, into: Candidate[]): void {
    if (record !== null) this.consider(Buffer.from(name, 'latin1'), record, into);
  }

  private consider(stored: Buffer, record: Buffer, into: Candidate[]): void {
    const { wanted, reverse, nowMs, accept, everyPlace = false } = this.query;
    if (!isRecordLive(record, nowMs) || !(everyPlace || isFirstWithin(record, wanted, reverse))) return;
    const name = stored.subarray(placeAt);
    const key = keyOfPlace(name);
    if (accept(key)) into.push({ name, key });
  }

  mayHaveMoved(key: Buffer, revision: number): boolean {
    return this.query.isNewer(key, revision);
  }

  storedNameOf(place: Buffer): Buffer {
    return fieldKey(this.query.index, place);
  }

  holds(place: Buffer, stored: Parameters<Names['holds']>[1]): boolean {
    if (!this.query.isChanged()) return true;
    if (isRemoved(stored)) return false;
    const { index, wanted } = this.query;
    const [entries = []] = entriesOf([index.source], keyOfPlace(place), valueIn(stored));
    return entries.some((entry) => Buffer.compare(entry, wanted.gte) >= 0 && Buffer.compare(entry, wanted.lt) < 0);
  }
}

/**
 * Returns a page with a single pair: its key is the last index position counted, and its `count` is the number of
 * matches up to and including that position.
 */
function count(parts: ScanParts, names: PlaceNames, { budget }: FindQuery, callback: ScanCallback): void {
  let total = 0;
  let lastCounted = emptyBytes;
  const end = (error: Error | undefined, resumeAfter?: Buffer): void => {
    names.close();
    const pair = { key: lastCounted, value: emptyBytes, revision: 0, expiresAtMs: 0, count: total };
    const page = { pairs: total === 0 ? [] : [pair], more: resumeAfter !== undefined };
    callback(error, error === undefined ? { ...page, resumeAfter: resumeAfter ?? emptyBytes } : none);
  };
  const step = (): void =>
    names.next((error, { wanted, entries, last }) => {
      if (error !== undefined) parts.onDamagedIndex(error);
      total += wanted.length;
      lastCounted = wanted.at(-1)?.name ?? lastCounted;
      budget?.noteEntries(entries);
      if (last === undefined) end(error);
      else if (budget?.isSpent() !== true) step();
      else checkNames(parts, [names.storedNameOf(last)], () => end(undefined, last), end);
    });
  step();
}
