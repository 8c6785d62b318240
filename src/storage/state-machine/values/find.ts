/**
 * Range queries on a secondary index. They return *places*, the positions in the index's order
 * (`src/protocol/indexes/entries.ts`), with the values of their keys.
 *
 * Invariant: the iterator and the unwritten index changes are taken at one instant, at which the index matches the data
 * exactly. Values are read afterwards. A newer value is returned at its key's old place, if it still matches the query.
 */
import { bytesToMapKey, emptyBytes } from '../../../base/index.js';
import { entriesOf, type IndexKeyRange, userKeyOfIndexKey } from '../../../protocol/indexes/index.js';
import type { EngineIterator } from '../../engine/index.js';
import {
  entryPositionOffset,
  type FieldIndex,
  isKeysFirstEntryInRange,
  isRecordLive,
  secondaryIndexKey,
} from '../indexes/field-keys.js';
import type { EntryChange, IndexChanges } from '../indexes/index-changes.js';
import { valueIn } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import {
  type IndexCursor,
  type PageCandidate,
  type PageQuery,
  readPage,
  type ScanCallback,
  type ScanDeps,
  type ScanPageResult,
  verifyIndexKeys,
} from './page-builder.js';
import { type ScanQuery, sliceSizeFor } from './scan.js';

export type FindQuery = PageQuery &
  Pick<ScanQuery, 'reverse' | 'accept' | 'share'> & {
    readonly index: FieldIndex;
    /** The range of the whole query. */
    readonly queryRange: IndexKeyRange;
    /** The part of that range that this page covers. */
    readonly gte: Buffer;
    readonly lt: Buffer;
    /** If set, returns the number of matches instead of the matches. */
    readonly isCountOnly: boolean;
    /** If set, a key with several matching entries is returned for each of them, not only for the first. */
    readonly everyPlace?: boolean;
    /** Whether anything was applied since the query began. */
    readonly hasAppliedSinceStart: () => boolean;
    /** Whether the key's shard assigned this revision after the query began. */
    readonly isWrittenSinceStart: (key: Buffer, revision: number) => boolean;
  };

const emptyPage: ScanPageResult = { pairs: [], more: false, resumeAfter: emptyBytes };

/** `changes` are the shards' index changes that are not in the engine yet, oldest first for each shard. */
export function find(deps: ScanDeps, changes: readonly IndexChanges[], query: FindQuery, callback: ScanCallback): void {
  const { index, queryRange, reverse } = query;
  const gte = Buffer.compare(query.gte, queryRange.gte) > 0 ? query.gte : queryRange.gte;
  const lt = query.lt.length > 0 && Buffer.compare(query.lt, queryRange.lt) < 0 ? query.lt : queryRange.lt;
  if (Buffer.compare(gte, lt) >= 0) {
    callback(undefined, emptyPage);
    return;
  }
  const range = { gte: secondaryIndexKey(index, gte), lt: secondaryIndexKey(index, lt) };
  const { sliceKeys, readAheadBytes } = sliceSizeFor(
    query.isCountOnly ? { ...query, limit: Number.POSITIVE_INFINITY } : query,
  );
  const iterator = deps.engine.iterate({ ...range, reverse, readAheadBytes });
  const cursor = new FieldIndexCursor(iterator, latestChangesIn(changes, range, reverse), query, sliceKeys);
  if (query.isCountOnly) countMatches(deps, cursor, query, callback);
  else readPage(deps, cursor, index.bucketId, query, callback);
}

/** The latest change of each entry in the range, in the order of the query. */
function latestChangesIn(
  changes: readonly IndexChanges[],
  { gte, lt }: IndexKeyRange,
  reverse: boolean,
): readonly EntryChange[] {
  const latestChanges = new Map<string, EntryChange>();
  for (const shardChanges of changes)
    for (const change of shardChanges.changesInRange(bytesToMapKey(gte), bytesToMapKey(lt)))
      latestChanges.set(change[0], change);
  const sortedChanges = [...latestChanges.values()].sort(([a], [b]) => (a < b ? -1 : 1));
  return reverse ? sortedChanges.reverse() : sortedChanges;
}

class FieldIndexCursor implements IndexCursor {
  private nextChangeIndex = 0;

  constructor(
    private readonly iterator: EngineIterator,
    private readonly changes: readonly EntryChange[],
    private readonly query: FindQuery,
    private readonly sliceKeys: number,
  ) {}

  next(callback: Parameters<IndexCursor['next']>[0]): void {
    this.iterator.next(this.sliceKeys, (error, page) => {
      const candidates: PageCandidate[] = [];
      if (error !== undefined) {
        callback(error, { candidates, examinedCount: 0, lastExaminedPosition: undefined });
        return;
      }
      const firstChangeIndex = this.nextChangeIndex;
      for (const [key, record] of page) {
        const name = bytesToMapKey(key);
        this.mergeChangesBefore(name, candidates);
        if (this.changes[this.nextChangeIndex]?.[0] === name)
          this.mergeChange(this.changes[this.nextChangeIndex++] as EntryChange, candidates);
        else this.addIfMatching(key, record, candidates);
      }
      if (page.length === 0) this.mergeChangesBefore(undefined, candidates);
      const examinedCount = page.length + this.nextChangeIndex - firstChangeIndex;
      callback(undefined, {
        candidates,
        examinedCount,
        lastExaminedPosition: page.at(-1)?.[0].subarray(entryPositionOffset),
      });
    });
  }

  close(): void {
    this.iterator.close();
  }

  /** Takes the unwritten changes that come before `name`, or all remaining ones if it is undefined. */
  private mergeChangesBefore(name: string | undefined, candidates: PageCandidate[]): void {
    for (; this.nextChangeIndex < this.changes.length; this.nextChangeIndex++) {
      const change = this.changes[this.nextChangeIndex] as EntryChange;
      if (name !== undefined && (this.query.reverse ? change[0] <= name : change[0] >= name)) return;
      this.mergeChange(change, candidates);
    }
  }

  private mergeChange([name, record]: EntryChange, candidates: PageCandidate[]): void {
    if (record !== null) this.addIfMatching(Buffer.from(name, 'latin1'), record, candidates);
  }

  private addIfMatching(engineKey: Buffer, record: Buffer, candidates: PageCandidate[]): void {
    const { queryRange, reverse, nowMs, accept, everyPlace = false } = this.query;
    if (!isRecordLive(record, nowMs) || !(everyPlace || isKeysFirstEntryInRange(record, queryRange, reverse))) return;
    const name = engineKey.subarray(entryPositionOffset);
    const key = userKeyOfIndexKey(name);
    if (accept(key)) candidates.push({ name, key });
  }

  mayHaveMoved(key: Buffer, revision: number): boolean {
    return this.query.isWrittenSinceStart(key, revision);
  }

  engineKeyOf(entryPosition: Buffer): Buffer {
    return secondaryIndexKey(this.query.index, entryPosition);
  }

  stillMatches(entryPosition: Buffer, stored: Parameters<IndexCursor['stillMatches']>[1]): boolean {
    if (!this.query.hasAppliedSinceStart()) return true;
    if (isRemoved(stored)) return false;
    const { index, queryRange } = this.query;
    const [entries = []] = entriesOf([index.source], userKeyOfIndexKey(entryPosition), valueIn(stored));
    return entries.some(
      (entry) => Buffer.compare(entry, queryRange.gte) >= 0 && Buffer.compare(entry, queryRange.lt) < 0,
    );
  }
}

/**
 * Returns a page with a single pair: its key is the last index position counted, and its `count` is the number of
 * matches up to and including that position.
 */
function countMatches(deps: ScanDeps, cursor: FieldIndexCursor, { budget }: FindQuery, callback: ScanCallback): void {
  let matchCount = 0;
  let lastCounted = emptyBytes;
  const finish = (error: Error | undefined, resumeAfter?: Buffer): void => {
    cursor.close();
    const pair = { key: lastCounted, value: emptyBytes, revision: 0, expiresAtMs: 0, count: matchCount };
    const page = { pairs: matchCount === 0 ? [] : [pair], more: resumeAfter !== undefined };
    callback(error, error === undefined ? { ...page, resumeAfter: resumeAfter ?? emptyBytes } : emptyPage);
  };
  const readSlice = (): void =>
    cursor.next((error, { candidates, examinedCount, lastExaminedPosition }) => {
      if (error !== undefined) deps.onDamagedIndex(error);
      matchCount += candidates.length;
      lastCounted = candidates.at(-1)?.name ?? lastCounted;
      budget?.addExaminedEntries(examinedCount);
      if (lastExaminedPosition === undefined) finish(error);
      else if (budget?.isSpent() !== true) readSlice();
      else
        verifyIndexKeys(
          deps,
          [cursor.engineKeyOf(lastExaminedPosition)],
          () => finish(undefined, lastExaminedPosition),
          finish,
        );
    });
  readSlice();
}
