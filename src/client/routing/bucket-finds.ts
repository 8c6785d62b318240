/** Secondary index queries (`find`, `findCount`, `findRank`): scans over all shards in index order. */
import { asBuffer, emptyBytes, isRingraftError, keyAfter, RingraftError, storedKeyIn } from '../../base/index.js';
import {
  entriesOf,
  type IndexSelection,
  keyOfPlace,
  type Places,
  parseSource,
  parseWhere,
  placesIn,
  placesOfEntry,
} from '../../protocol/indexes/index.js';
import type { BucketIndex, IndexQuery, MapBucket, ScanPair } from '../../protocol/wire/index.js';
import type { FindOptions, FoundItem, Key, ReadOptions, RingraftClient } from '../core/index.js';
import {
  abortedWith,
  captureRange,
  copyIfBytes,
  eagerly,
  findOptions,
  isGone,
  scanLimit,
  toBytes,
  toScanItem,
} from '../core/index.js';
import type { BucketNames } from './bucket-names.js';
import type { BucketScans } from './bucket-scans.js';

export type BucketFindsParts = {
  readonly buckets: BucketNames;
  readonly scans: BucketScans;
  readonly get: RingraftClient['get'];
  readonly checkOpen: () => void;
};

/** An index from the cluster map and the range queried in it. `places` is undefined if nothing can match. */
type Found = {
  readonly bucket: MapBucket;
  readonly index: BucketIndex;
  readonly places: Places | undefined;
  /** The query is for one indexed value, so the results are in key order. */
  readonly isOneValue: boolean;
};

const toFoundItem = (pair: ScanPair): FoundItem => ({
  ...toScanItem({ ...pair, key: keyOfPlace(pair.key) }),
  place: pair.key,
});

export class BucketFinds {
  constructor(private readonly parts: BucketFindsParts) {}

  readonly find: RingraftClient['find'] = (name, where, options = {}) =>
    eagerly(() => this.items(name, captureRange(options, findOptions), parseWhere(where)));

  private async *items(name: string, options: FindOptions, asked: IndexSelection): AsyncGenerator<FoundItem> {
    this.parts.checkOpen();
    const limit = scanLimit(options);
    if (limit === 0) return;
    let found = await this.indexOf(name, asked);
    let given = 0;
    let last = emptyBytes;
    for (;;) {
      try {
        for await (const item of this.read(found, options, limit + 1, toFoundItem)) {
          if (given++ === limit) {
            options.onMore?.(tokenOf(last));
            return;
          }
          last = item.place as Buffer;
          yield item;
        }
        return;
      } catch (error) {
        if (given > 0 || !isGone(error)) throw error;
        found = await this.indexOf(name, asked, found);
      }
    }
  }

  readonly findCount: RingraftClient['findCount'] = async (name, where, callOptions = {}) => {
    const options = captureRange(callOptions, findOptions);
    this.parts.checkOpen();
    const asked = parseWhere(where);
    const limit = scanLimit(options);
    const found = await this.indexOf(name, asked);
    const count = await this.countIn(found, options).catch(async (error: unknown) => {
      if (!isGone(error)) throw error;
      return this.countIn(await this.indexOf(name, asked, found), options);
    });
    return Math.min(count, limit);
  };

  /** The number of results before the key; undefined if the key is not among the results. */
  readonly findRank: RingraftClient['findRank'] = async (name, where, givenKey, callOptions = {}) => {
    const key = copyIfBytes(givenKey);
    const options = captureRange(callOptions, findOptions);
    this.parts.checkOpen();
    const asked = parseWhere(where);
    const found = await this.indexOf(name, asked);
    const rank = await this.rankIn(found, key, options).catch((error: unknown) => {
      if (!isGone(error)) throw error;
      return 'gone' as const;
    });
    if (typeof rank === 'number') return rank;
    // A missing key is detected without querying the index, so check that the index has not been dropped.
    if (rank === undefined) await this.parts.buckets.renew();
    const current = await this.indexOf(name, asked, rank === undefined ? undefined : found);
    return this.isIndexOf(found, current.index) ? undefined : this.rankIn(current, key, options);
  };

  private async rankIn(found: Found, key: Key, options: FindOptions): Promise<number | undefined> {
    const limit = scanLimit(options);
    const { places } = found;
    const bytes = toBytes(key, 'key');
    const prefix = asBuffer(options.prefix ?? emptyBytes);
    if (places === undefined || !bytes.subarray(0, prefix.length).equals(prefix)) return undefined;
    const { timeoutMs, consistency, available } = options;
    const read = { timeoutMs, consistency, available, ...abortedWith(options) } as ReadOptions;
    const stored = await this.parts.get(found.bucket.name, bytes, read);
    if (stored === undefined) return undefined;
    const storedKey = storedKeyIn(found.bucket, bytes);
    const [entries = []] = entriesOf([parseSource(found.index.on)], storedKey, stored.value);
    const met = entries.filter((entry) => entry.compare(places.gte) >= 0 && entry.compare(places.lt) < 0);
    const entry = met.at(options.reverse === true ? -1 : 0);
    if (entry === undefined) return undefined;
    const place = Buffer.concat([entry, storedKey]);
    const { gte, lt } = restOf(withKeyPrefix(places, found, options), options);
    if (place.compare(gte) < 0 || place.compare(lt) >= 0) return undefined;
    const before = options.reverse === true ? { gte: keyAfter(place), lt } : { gte, lt: place };
    const rank = await this.countIn(found, options, before);
    return rank < limit ? rank : undefined;
  }

  private async countIn(found: Found, options: FindOptions, part?: Places): Promise<number> {
    let sum = 0;
    const counts = ({ count = 0 }: ScanPair): number => count;
    for await (const count of this.read(found, options, Number.POSITIVE_INFINITY, counts, true, part)) sum += count;
    return sum;
  }

  /** `part` restricts the scan to a subrange of the query. The default is the whole range, continuing from `after`. */
  private async *read<T>(
    { bucket, index, places, isOneValue }: Found,
    options: FindOptions,
    limit: number,
    show: (pair: ScanPair) => T,
    counts = false,
    part?: Places,
  ): AsyncGenerator<T> {
    if (places === undefined) return;
    const { prefix, after: _after, onMore: _onMore, everyPlace = false, ...others } = options;
    const query: IndexQuery = {
      indexId: index.id,
      ...places,
      prefix: asBuffer(prefix ?? emptyBytes),
      counts,
      everyPlace,
    };
    const bounds = part ?? restOf(withKeyPrefix(places, { bucket, isOneValue }, options), options);
    yield* this.parts.scans.read(bucket, bounds, limit, others, show, query);
  }

  /**
   * Whether `found` is this index. Equal ids are not enough, because a rollback or a new bootstrap of the cluster
   * reuses index ids.
   */
  private isIndexOf(found: Found | undefined, { id }: BucketIndex): boolean {
    return found?.index.id === id && !this.parts.buckets.isLost(found.bucket);
  }

  /** Rejects with NOT_FOUND if a fresh map has no such index either. `gone` is an index known to be dropped. */
  private async indexOf(name: string, asked: IndexSelection, gone?: Found): Promise<Found> {
    // A query that is invalid or can match nothing reaches no node, so no node would report a stale map. Refresh it
    // here.
    const found = await this.knownIndex(name, asked, gone).catch((error: unknown) => {
      if (!isRingraftError(error, 'BAD_REQUEST')) throw error;
    });
    if (found?.places !== undefined) return found;
    await this.parts.buckets.renew();
    return this.knownIndex(name, asked, gone);
  }

  private async knownIndex(name: string, { index: wanted, conditions }: IndexSelection, gone?: Found): Promise<Found> {
    const indexIn = ({ indexes = [] }: MapBucket): BucketIndex | undefined =>
      indexes.find((index) => index.name === wanted && !this.isIndexOf(gone, index));
    const isMeant = (each: MapBucket): boolean => each.merging !== undefined || indexIn(each) !== undefined;
    const bucket = await this.parts.buckets.find(name, isMeant);
    const index = indexIn(bucket);
    const isOneValue = conditions.eq !== undefined;
    if (index !== undefined) return { bucket, index, places: placesIn(parseSource(index.on), conditions), isOneValue };
    if (bucket.merging !== undefined) {
      throw new RingraftError(
        'BAD_REQUEST',
        `bucket ${name} is leaderless, and leaderless buckets do not support indexes`,
      );
    }
    const names = (bucket.indexes ?? []).map((each) => each.name).join(', ');
    const there = names === '' ? 'it has none' : `its indexes are: ${names}`;
    throw new RingraftError('NOT_FOUND', `bucket ${name} has no index ${JSON.stringify(wanted)}; ${there}`);
  }
}

/** Encodes an index position as a continuation token. */
const tokenOf = (place: Buffer): string => place.toString('base64url');

/**
 * For one indexed value, the keys with the prefix are adjacent, so the range is narrowed. For a range of values the
 * nodes filter.
 */
function withKeyPrefix(places: Places, found: Pick<Found, 'bucket' | 'isOneValue'>, { prefix }: FindOptions): Places {
  if (!found.isOneValue || prefix == null) return places;
  return placesOfEntry(Buffer.concat([places.gte, storedKeyIn(found.bucket, asBuffer(prefix))]));
}

function restOf({ gte, lt }: Places, { after, reverse }: FindOptions): Places {
  if (after === undefined) return { gte, lt };
  const place = Buffer.from(after, 'base64url');
  try {
    keyOfPlace(place);
  } catch (cause) {
    if (!isRingraftError(cause)) throw cause;
    throw new RingraftError(
      'BAD_REQUEST',
      'invalid position in "after"; pass the position from the previous page, unchanged',
      { cause },
    );
  }
  return reverse === true ? { gte, lt: place } : { gte: keyAfter(place), lt };
}
