/** What indexes of a bucket find: scans in the order of an index, over all shards. */
import { asBuffer, checkedOptions, emptyBytes, isRingraftError, keyBehind, RingraftError } from '../../base/index.js';
import {
  type Asked,
  askedWhere,
  entriesOf,
  keyOfPlace,
  type Places,
  parseSource,
  placesIn,
  placesOfEntry,
  type Where,
} from '../../protocol/indexes/index.js';
import type { BucketIndex, IndexQuery, MapBucket, ScanPair } from '../../protocol/wire/index.js';
import { type BucketNames, isGone } from './bucket-names.js';
import type { BucketScans } from './bucket-scans.js';
import { toBytes } from './operation-builder.js';
import { findOptions } from './options-taken.js';
import { toScanItem } from './scan.js';
import { scanLimit } from './scan-bounds.js';
import type { FindOptions, FoundItem, Key, ReadOptions, RingraftClient } from './types.js';

export type BucketFindsParts = {
  readonly buckets: BucketNames;
  readonly scans: BucketScans;
  readonly get: RingraftClient['get'];
  readonly checkOpen: () => void;
};

/** An index as the map has it, and what is asked of it; `places` undefined: nothing can be there. */
type Found = {
  readonly bucket: MapBucket;
  readonly index: BucketIndex;
  readonly places: Places | undefined;
  /** All places have the same entry, so they are in key order. */
  readonly isOneValue: boolean;
};

const toFoundItem = (pair: ScanPair): FoundItem => ({
  ...toScanItem({ ...pair, key: keyOfPlace(pair.key) }),
  place: pair.key,
});

export class BucketFinds {
  constructor(private readonly parts: BucketFindsParts) {}

  readonly find: RingraftClient['find'] = (name, where, options = {}) => this.items(name, where, options);

  private async *items(name: string, where: Where, callOptions: FindOptions): AsyncGenerator<FoundItem> {
    const options = checkedOptions(callOptions, findOptions);
    this.parts.checkOpen();
    const asked = askedWhere(where);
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
    const options = checkedOptions(callOptions, findOptions);
    this.parts.checkOpen();
    const asked = askedWhere(where);
    const limit = scanLimit(options);
    const found = await this.indexOf(name, asked);
    const count = await this.countIn(found, options).catch(async (error: unknown) => {
      if (!isGone(error)) throw error;
      return this.countIn(await this.indexOf(name, asked, found), options);
    });
    return Math.min(count, limit);
  };

  /** How many come before the key; undefined: it is not among them. */
  readonly findRank: RingraftClient['findRank'] = async (name, where, key, callOptions = {}) => {
    const options = checkedOptions(callOptions, findOptions);
    this.parts.checkOpen();
    const asked = askedWhere(where);
    const found = await this.indexOf(name, asked);
    const rank = await this.rankIn(found, key, options).catch((error: unknown) => {
      if (!isGone(error)) throw error;
      return 'gone' as const;
    });
    if (typeof rank === 'number') return rank;
    // That a key is not among them is found out without a request to the index, which may have been dropped.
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
    const stored = await this.parts.get(found.bucket.name, bytes, { timeoutMs, consistency, available } as ReadOptions);
    if (stored === undefined) return undefined;
    const [entries = []] = entriesOf([parseSource(found.index.on)], bytes, stored.value);
    const met = entries.filter((entry) => entry.compare(places.gte) >= 0 && entry.compare(places.lt) < 0);
    const entry = met.at(options.reverse === true ? -1 : 0);
    if (entry === undefined) return undefined;
    const place = Buffer.concat([entry, bytes]);
    const { gte, lt } = restOf(withKeyPrefix(places, found.isOneValue, options), options);
    if (place.compare(gte) < 0 || place.compare(lt) >= 0) return undefined;
    const before = options.reverse === true ? { gte: keyBehind(place), lt } : { gte, lt: place };
    const rank = await this.countIn(found, options, before);
    return rank < limit ? rank : undefined;
  }

  private async countIn(found: Found, options: FindOptions, part?: Places): Promise<number> {
    let sum = 0;
    const counts = ({ count = 0 }: ScanPair): number => count;
    for await (const count of this.read(found, options, Number.POSITIVE_INFINITY, counts, true, part)) sum += count;
    return sum;
  }

  /** `part`: of the places that are asked for; absent: all, or what `after` leaves of them. */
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
    const bounds = part ?? restOf(withKeyPrefix(places, isOneValue, options), options);
    yield* this.parts.scans.read(bucket, bounds, limit, others, show, query);
  }

  /** Ids of indexes recur in another history. */
  private isIndexOf(found: Found | undefined, { id }: BucketIndex): boolean {
    return found?.index.id === id && !this.parts.buckets.isLost(found.bucket);
  }

  /** NOT_FOUND once a map that is new has no such index either. `gone`: that one was dropped. */
  private async indexOf(name: string, asked: Asked, gone?: Found): Promise<Found> {
    // No node would see a request that is refused or that nothing can match, and say that the map at hand is out of date.
    const found = await this.knownIndex(name, asked, gone).catch((error: unknown) => {
      if (!isRingraftError(error, 'BAD_REQUEST')) throw error;
    });
    if (found?.places !== undefined) return found;
    await this.parts.buckets.renew();
    return this.knownIndex(name, asked, gone);
  }

  private async knownIndex(name: string, { index: wanted, conditions }: Asked, gone?: Found): Promise<Found> {
    const indexIn = ({ indexes = [] }: MapBucket): BucketIndex | undefined =>
      indexes.find((index) => index.name === wanted && !this.isIndexOf(gone, index));
    const isMeant = (each: MapBucket): boolean => each.merging !== undefined || indexIn(each) !== undefined;
    const bucket = await this.parts.buckets.find(name, isMeant);
    const index = indexIn(bucket);
    const isOneValue = conditions.eq !== undefined;
    if (index !== undefined) return { bucket, index, places: placesIn(parseSource(index.on), conditions), isOneValue };
    if (bucket.merging !== undefined) {
      throw new RingraftError('BAD_REQUEST', `bucket ${name} is leaderless, and has no indexes`);
    }
    const names = (bucket.indexes ?? []).map((each) => each.name).join(', ');
    const there = names === '' ? 'it has none' : `it has ${names}`;
    throw new RingraftError('NOT_FOUND', `bucket ${name} has no index ${JSON.stringify(wanted)}; ${there}`);
  }
}

/** A place in an index as text. */
const tokenOf = (place: Buffer): string => place.toString('base64url');

/** The keys of one value that have the prefix are neighbours. In a range of values they are not, and the nodes filter them. */
function withKeyPrefix(places: Places, isOneValue: boolean, { prefix }: FindOptions): Places {
  return isOneValue && prefix != null ? placesOfEntry(Buffer.concat([places.gte, asBuffer(prefix)])) : places;
}

function restOf({ gte, lt }: Places, { after, reverse }: FindOptions): Places {
  if (after === undefined) return { gte, lt };
  const place = Buffer.from(after, 'base64url');
  try {
    keyOfPlace(place);
  } catch (cause) {
    if (!isRingraftError(cause)) throw cause;
    throw new RingraftError('BAD_REQUEST', 'after is not what an answer told to go on with', { cause });
  }
  return reverse === true ? { gte, lt: place } : { gte: keyBehind(place), lt };
}
