/** Secondary index queries (`find`, `findCount`, `findRank`): scans over all shards in index order. */
import { asBuffer, emptyBytes, isRingraftError, keyAfter, RingraftError, toStoredKey } from '../../base/index.js';
import type {
  CallDeadline,
  FindOptions,
  FoundItem,
  Key,
  Keys,
  Ranges,
  ReadOptions,
} from '../../protocol/calls/index.js';
import {
  copyCheckedRangeOptions,
  copyIfBytes,
  findOptions,
  inheritAbortSignal,
  isBucketGone,
  onPassed,
  scanLimit,
  startEagerly,
  toBytes,
  toScanItem,
} from '../../protocol/calls/index.js';
import {
  entriesOf,
  hasApproximateOperand,
  type IndexConditions,
  type IndexKeyRange,
  type IndexSelection,
  type IndexSource,
  parseIndexSource,
  parseWhere,
  rangeForSource,
  rangeOfEntry,
  tieOf,
  userKeyOfIndexKey,
} from '../../protocol/indexes/index.js';
import type { BucketIndex, IndexQuery, MapBucket, ScanPair } from '../../protocol/wire/index.js';
import type { CallReporter } from '../call-reporter.js';
import type { BucketNames } from '../cluster-map/bucket-names.js';
import { type BucketScans, withFirstPageBy } from './bucket-scans.js';
import { exactMatches, inExactOrder } from './exact-finds.js';

export type BucketFindsDeps = {
  readonly buckets: BucketNames;
  readonly scans: BucketScans;
  readonly get: Keys['get'];
  readonly checkOpen: () => void;
  readonly reporter: CallReporter | undefined;
};

/** An index from the cluster map and the range queried in it. `indexRange` is undefined if nothing can match. */
type IndexQueryPlan = {
  readonly bucket: MapBucket;
  readonly index: BucketIndex;
  readonly source: IndexSource;
  readonly conditions: IndexConditions;
  readonly indexRange: IndexKeyRange | undefined;
  /** The query is for one indexed value, so the results are in key order. */
  readonly isOneValue: boolean;
  /** The deadline of the first page. */
  readonly deadline: CallDeadline;
};

const toFoundItem = (pair: ScanPair): FoundItem => ({
  ...toScanItem({ ...pair, key: userKeyOfIndexKey(pair.key) }),
  place: pair.key,
});

export class BucketFinds {
  constructor(private readonly deps: BucketFindsDeps) {}

  readonly find: Ranges['find'] = (name, where, options = {}) =>
    startEagerly(() => this.findItems(name, copyCheckedRangeOptions(options, findOptions), parseWhere(where)));

  private async *findItems(name: string, options: FindOptions, selection: IndexSelection): AsyncGenerator<FoundItem> {
    this.deps.checkOpen();
    const limit = scanLimit(options);
    if (limit === 0) return;
    this.deps.reporter?.onRangeRead();
    try {
      const deadline = this.deps.scans.startDeadline(options);
      let queryPlan = await this.resolveIndex(name, selection, deadline);
      let yieldedCount = 0;
      let lastPosition = emptyBytes;
      // The first tie among the results. From there on, they are read with their values.
      let tie: Buffer | undefined;
      for (;;) {
        try {
          const isExact = tie !== undefined || needsValues(queryPlan, options);
          const items = isExact
            ? this.readExactly(queryPlan, options, limit + 1 - yieldedCount, tie)
            : this.read(queryPlan, options, limit + 1, toFoundItem);
          for await (const item of items) {
            if (yieldedCount === limit) {
              options.onMore?.(continuationTokenOf(lastPosition));
              return;
            }
            if (!isExact && sortsTies(queryPlan, options)) {
              tie = tieOf(item.place as Buffer);
              if (tie !== undefined) break;
            }
            yieldedCount++;
            lastPosition = item.place as Buffer;
            yield item;
          }
          if (isExact || tie === undefined) return;
          queryPlan = this.withNextDeadline(queryPlan, options);
        } catch (error) {
          if (yieldedCount > 0 || !isBucketGone(error)) throw error;
          tie = undefined;
          queryPlan = await this.resolveIndex(name, selection, deadline, queryPlan);
        }
      }
    } catch (error) {
      this.deps.reporter?.onError(error);
      throw error;
    }
  }

  readonly findCount: Ranges['findCount'] = async (name, where, callOptions = {}) => {
    const options = copyCheckedRangeOptions(callOptions, findOptions);
    this.deps.checkOpen();
    const selection = parseWhere(where);
    const limit = scanLimit(options);
    const deadline = this.deps.scans.startDeadline(options);
    const queryPlan = await this.resolveIndex(name, selection, deadline);
    const count = await this.countMatches(queryPlan, options).catch(async (error: unknown) => {
      if (!isBucketGone(error)) throw error;
      return this.countMatches(await this.resolveIndex(name, selection, deadline, queryPlan), options);
    });
    return Math.min(count, limit);
  };

  /** The number of results before the key; undefined if the key is not among the results. */
  readonly findRank: Ranges['findRank'] = async (name, where, keyArgument, callOptions = {}) => {
    const key = copyIfBytes(keyArgument);
    const options = copyCheckedRangeOptions(callOptions, findOptions);
    this.deps.checkOpen();
    const selection = parseWhere(where);
    const deadline = this.deps.scans.startDeadline(options);
    const queryPlan = await this.resolveIndex(name, selection, deadline);
    const rank = await this.computeRank(queryPlan, key, options).catch((error: unknown) => {
      if (!isBucketGone(error)) throw error;
      return 'gone' as const;
    });
    if (typeof rank === 'number') return rank;
    // A missing key is detected without querying the index, so check that the index has not been dropped.
    if (rank === undefined) await this.deps.buckets.renew(deadline.nextStepMs);
    const current = await this.resolveIndex(name, selection, deadline, rank === undefined ? undefined : queryPlan);
    return this.isSameIndex(queryPlan, current.index) ? undefined : this.computeRank(current, key, options);
  };

  private async computeRank(queryPlan: IndexQueryPlan, key: Key, options: FindOptions): Promise<number | undefined> {
    const limit = scanLimit(options);
    const { indexRange } = queryPlan;
    const bytes = toBytes(key, 'key');
    const prefix = asBuffer(options.prefix ?? emptyBytes);
    if (indexRange === undefined || !bytes.subarray(0, prefix.length).equals(prefix)) return undefined;
    const { consistency, available } = options;
    const timeoutMs = queryPlan.deadline.nextStepMs();
    const readOptions = { timeoutMs, consistency, available, ...inheritAbortSignal(options) } as ReadOptions;
    const storedEntry = await this.deps.get(queryPlan.bucket.name, bytes, readOptions);
    if (storedEntry === undefined) return undefined;
    const storedKey = toStoredKey(queryPlan.bucket, bytes);
    const [entries = []] = entriesOf([queryPlan.source], storedKey, storedEntry.value);
    const matchingEntries = entries.filter(
      (entry) => entry.compare(indexRange.gte) >= 0 && entry.compare(indexRange.lt) < 0,
    );
    const entry = matchingEntries.at(options.reverse === true ? -1 : 0);
    if (entry === undefined) return undefined;
    if (needsValues(queryPlan, options) || (sortsTies(queryPlan, options) && tieOf(entry) !== undefined)) {
      let rank = 0;
      for await (const item of this.readExactly(queryPlan, { ...options, keysOnly: true }, Number.POSITIVE_INFINITY)) {
        if (rank === limit) break;
        if (item.key.equals(bytes)) return rank;
        rank++;
      }
      return undefined;
    }
    const position = Buffer.concat([entry, storedKey]);
    const { gte, lt } = remainingRange(withKeyPrefix(indexRange, queryPlan, options), options);
    if (position.compare(gte) < 0 || position.compare(lt) >= 0) return undefined;
    const precedingRange = options.reverse === true ? { gte: keyAfter(position), lt } : { gte, lt: position };
    const rank = await this.countMatches(queryPlan, options, precedingRange);
    return rank < limit ? rank : undefined;
  }

  private async countMatches(
    queryPlan: IndexQueryPlan,
    options: FindOptions,
    subrange?: IndexKeyRange,
  ): Promise<number> {
    let sum = 0;
    if (needsValues(queryPlan, options)) {
      for await (const _ of this.readExactly(queryPlan, { ...options, keysOnly: true }, Number.POSITIVE_INFINITY))
        sum++;
      return sum;
    }
    const countOf = ({ count = 0 }: ScanPair): number => count;
    for await (const count of this.read(queryPlan, options, Number.POSITIVE_INFINITY, countOf, true, subrange))
      sum += count;
    return sum;
  }

  /**
   * The results as their values decide, from the start of `firstTie` or else from `after`. `expectedCount` only sizes the
   * first request.
   */
  private async *readExactly(
    queryPlan: IndexQueryPlan,
    options: FindOptions,
    expectedCount: number,
    firstTie?: Buffer,
  ): AsyncGenerator<FoundItem> {
    const { indexRange } = queryPlan;
    if (indexRange === undefined) return;
    const [reverse, keysOnly, everyPlace] = [options.reverse === true, options.keysOnly === true, !!options.everyPlace];
    const queryRange = withKeyPrefix(indexRange, queryPlan, options);
    const after = positionOf(options);
    const sorts = sortsTies(queryPlan, options);
    const tie = firstTie ?? (sorts && after !== undefined ? tieOf(after) : undefined);
    const range =
      tie === undefined
        ? remainingRange(queryRange, options)
        : { ...queryRange, ...(reverse ? { lt: rangeOfEntry(tie).lt } : { gte: tie }) };
    const readOptions = {
      ...options,
      keysOnly: false,
      // A key's first entry in the range may be one that does not match.
      everyPlace: everyPlace || (!queryPlan.isOneValue && hasApproximateOperand(queryPlan)),
      // A position that the nodes have passed may lie after results that are not yielded yet.
      [onPassed]: () => {},
    };
    const pairs = this.readInGrowingParts(queryPlan, readOptions, range, expectedCount + 1);
    const matches = exactMatches(pairs, { ...queryPlan, indexRange }, { reverse, keysOnly, everyPlace });
    for await (const { pair } of sorts ? inExactOrder(matches, reverse, after) : matches) yield toFoundItem(pair);
  }

  /** Reads the whole range, in small requests at first, because the caller may stop early. */
  private async *readInGrowingParts(
    firstPlan: IndexQueryPlan,
    options: FindOptions,
    firstRange: IndexKeyRange,
    firstLimit: number,
  ): AsyncGenerator<ScanPair> {
    for (let [queryPlan, range, limit] = [firstPlan, firstRange, firstLimit]; ; limit *= 4) {
      let count = 0;
      let lastPosition = emptyBytes;
      for await (const pair of this.read(queryPlan, options, limit, (item) => item, false, range)) {
        count++;
        lastPosition = pair.key;
        yield pair;
      }
      if (count < limit) return;
      range = rangeAfter(range, lastPosition, options);
      queryPlan = this.withNextDeadline(queryPlan, options);
    }
  }

  /** For a read that continues a query, and so has the timeout of a later page. */
  private withNextDeadline(queryPlan: IndexQueryPlan, options: FindOptions): IndexQueryPlan {
    const timeoutMs = options.stallTimeoutMs ?? options.timeoutMs;
    return { ...queryPlan, deadline: this.deps.scans.startDeadline(timeoutMs ? { ...options, timeoutMs } : options) };
  }

  /** `subrange` restricts the scan to a subrange of the query. The default is the whole range, continuing from `after`. */
  private async *read<T>(
    { bucket, index, indexRange, isOneValue, deadline }: IndexQueryPlan,
    options: FindOptions,
    limit: number,
    convert: (pair: ScanPair) => T,
    counts = false,
    subrange?: IndexKeyRange,
  ): AsyncGenerator<T> {
    if (indexRange === undefined) return;
    const { prefix, after: _after, onMore: _onMore, everyPlace = false, ...scanOptions } = options;
    const query: IndexQuery = {
      indexId: index.id,
      ...indexRange,
      prefix: asBuffer(prefix ?? emptyBytes),
      counts,
      everyPlace,
    };
    const bounds = subrange ?? remainingRange(withKeyPrefix(indexRange, { bucket, isOneValue }, options), options);
    yield* this.deps.scans.read(bucket, bounds, limit, withFirstPageBy(deadline, scanOptions), convert, query);
  }

  /**
   * Whether `queryPlan` is this index. Equal ids are not enough, because a rollback or a new bootstrap of the cluster
   * reuses index ids.
   */
  private isSameIndex(queryPlan: IndexQueryPlan | undefined, { id }: BucketIndex): boolean {
    return queryPlan?.index.id === id && !this.deps.buckets.isLost(queryPlan.bucket);
  }

  /** Rejects with NOT_FOUND if a fresh map has no such index either. `droppedIndex` is an index known to be dropped. */
  private async resolveIndex(
    name: string,
    selection: IndexSelection,
    deadline: CallDeadline,
    droppedIndex?: IndexQueryPlan,
  ): Promise<IndexQueryPlan> {
    // A query that is invalid or can match nothing reaches no node, so no node would report a stale map. Refresh it
    // here.
    const queryPlan = await this.resolveIndexFromMap(name, selection, deadline, droppedIndex).catch(
      (error: unknown) => {
        if (!isRingraftError(error, 'BAD_REQUEST')) throw error;
      },
    );
    if (queryPlan?.indexRange !== undefined) return queryPlan;
    await (queryPlan === undefined
      ? this.deps.buckets.confirm(deadline.nextStepMs)
      : this.deps.buckets.renew(deadline.nextStepMs));
    return this.resolveIndexFromMap(name, selection, deadline, droppedIndex);
  }

  private async resolveIndexFromMap(
    name: string,
    { index: indexName, conditions }: IndexSelection,
    deadline: CallDeadline,
    droppedIndex?: IndexQueryPlan,
  ): Promise<IndexQueryPlan> {
    const findIndex = ({ indexes = [] }: MapBucket): BucketIndex | undefined =>
      indexes.find((index) => index.name === indexName && !this.isSameIndex(droppedIndex, index));
    const isExpectedBucket = (candidate: MapBucket): boolean =>
      candidate.merging !== undefined || findIndex(candidate) !== undefined;
    const bucket = await this.deps.buckets.find(name, isExpectedBucket, deadline.nextStepMs);
    const index = findIndex(bucket);
    const isOneValue = conditions.eq !== undefined;
    if (index !== undefined) {
      const source = parseIndexSource(index.on);
      return {
        bucket,
        index,
        source,
        conditions,
        indexRange: rangeForSource(source, conditions),
        isOneValue,
        deadline,
      };
    }
    if (bucket.merging !== undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        `bucket ${name} is leaderless, and leaderless buckets do not support indexes`,
      );
    }
    const names = (bucket.indexes ?? []).map((candidate) => candidate.name).join(', ');
    const existingIndexesText = names === '' ? 'it has none' : `its indexes are: ${names}`;
    throw new RingraftError(
      'NOT_FOUND',
      `bucket ${name} has no index ${JSON.stringify(indexName)}; ${existingIndexesText}`,
    );
  }
}

/** Encodes an index position as a continuation token. */
const continuationTokenOf = (position: Buffer): string => position.toString('base64url');

/**
 * For one indexed value, the keys with the prefix are adjacent, so the range is narrowed. For a range of values the
 * nodes filter.
 */
function withKeyPrefix(
  indexRange: IndexKeyRange,
  queryPlan: Pick<IndexQueryPlan, 'bucket' | 'isOneValue'>,
  { prefix }: FindOptions,
): IndexKeyRange {
  if (!queryPlan.isOneValue || prefix == null) return indexRange;
  return rangeOfEntry(Buffer.concat([indexRange.gte, toStoredKey(queryPlan.bucket, asBuffer(prefix))]));
}

/** The results for one value are in key order, and those of `everyPlace` in the order of their positions. */
const sortsTies = ({ isOneValue }: IndexQueryPlan, { everyPlace }: FindOptions): boolean =>
  !isOneValue && everyPlace !== true;

/** Whether the entries alone cannot tell which keys match, or where the previous page has ended. */
function needsValues(queryPlan: IndexQueryPlan, options: FindOptions): boolean {
  if (hasApproximateOperand(queryPlan)) return true;
  const after = sortsTies(queryPlan, options) ? positionOf(options) : undefined;
  return after !== undefined && tieOf(after) !== undefined;
}

const rangeAfter = ({ gte, lt }: IndexKeyRange, position: Buffer, { reverse }: FindOptions): IndexKeyRange =>
  reverse === true ? { gte, lt: position } : { gte: keyAfter(position), lt };

function remainingRange(range: IndexKeyRange, options: FindOptions): IndexKeyRange {
  const position = positionOf(options);
  return position === undefined ? range : rangeAfter(range, position, options);
}

function positionOf({ after }: FindOptions): Buffer | undefined {
  if (after === undefined) return undefined;
  const position = Buffer.from(after, 'base64url');
  try {
    userKeyOfIndexKey(position);
  } catch (cause) {
    if (!isRingraftError(cause)) throw cause;
    throw new RingraftError(
      'BAD_REQUEST',
      'invalid position in "after"; pass the position from the previous page, unchanged',
      { cause },
    );
  }
  return position;
}
