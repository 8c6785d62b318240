/**
 * Buckets in the cluster map. The id of a removed bucket is never reused, because keys with that id may still be on
 * some disk; its name can be reused. The map remembers only the id of a removed bucket. Maps of format 2 and lower keep
 * the whole entry, marked `isRemoved`.
 */
import { type BucketId, type IdRange, IdRanges, RingraftError } from '../../../base/index.js';
import { labelBytes, type MapBucketSettings, storedSettings } from './bucket-settings.js';

export const maxIndexesPerBucket = 16;
/** The limit keeps the cluster map small. */
export const maxClusterIndexes = 500;

export type BucketIndex = {
  readonly name: string;
  /** What is indexed, in the syntax of `parseIndexSource`. */
  readonly on: string;
  /** The epoch of the first map that has the index, so no two indexes have the same id. */
  readonly id: number;
  /**
   * The state of the uniqueness constraint; absent: there is none. `building`: duplicates are allowed until all keys
   * are indexed. `checking`: new duplicates are refused while existing keys are checked for duplicates. `kept`: every
   * value belongs to one key.
   */
  readonly unique?: 'building' | 'checking' | 'kept';
  /** @internal The manager's check for duplicates, until its verdict. */
  readonly check?: {
    /** The epoch of the first map that has this check. It tells the check from earlier ones. */
    readonly epoch: number;
    /** Duplicates leave the index `checking`. Otherwise they remove the constraint. */
    readonly keepsEnforcing?: true;
  };
};

export type MapBucket = MapBucketSettings & {
  readonly id: BucketId;
  readonly name: string;
  readonly isRemoved: boolean;
  /** Secondary indexes, sorted by name. Absent if there are none. A leaderless bucket never has any. */
  readonly indexes?: readonly BucketIndex[];
  /**
   * The most recent buckets that had this name and were replaced, newest first. Their leases may still be held.
   * @internal
   */
  readonly replaces?: readonly BucketId[];
  /**
   * Present if and only if the bucket is ordered. It determines the bucket's ring position (`ordered-keys.ts`). It is the
   * bucket's id, or the tag of the bucket that this one was created to replace, whose leases must be in the same shard.
   * @internal
   */
  readonly ringTag?: number;
  /** When an admin command created this ordered bucket. */
  readonly createdAtMs?: number;
};

/** The maximum number of buckets in the map, including those marked as removed. It bounds the size of the map. */
export const maxBuckets = 1000;
/** The maximum number of buckets over a cluster's lifetime, because ids are never reused. */
export const maxLifetimeBuckets = 0xfffe;

const maxClusterLabelBytes = 128 * 1024;

/** Throws BAD_REQUEST if the descriptions and metadata would make the map too large for one message. */
export function checkTotalLabelBytes(buckets: readonly MapBucketSettings[]): void {
  const bytes = buckets.reduce(
    (sum, { description, metadata }) => sum + labelBytes(description) + labelBytes(metadata),
    0,
  );
  if (bytes <= maxClusterLabelBytes) return;
  throw new RingraftError(
    'BAD_REQUEST',
    `the descriptions and metadata of all buckets would exceed ${maxClusterLabelBytes} bytes in total; shorten or remove some`,
  );
}

export type PartialBucket = { readonly [Name in keyof MapBucket]?: MapBucket[Name] | undefined };

/**
 * Makes the map's entry for a bucket from a command, a configuration or a stored map. It fills in the defaults,
 * and drops unknown fields and settings that are off.
 */
export const normalizeBucket = (bucket: Pick<MapBucket, 'id' | 'name'> & PartialBucket): MapBucket => ({
  id: bucket.id,
  name: bucket.name,
  ...storedSettings(bucket),
  ...(bucket.merging === undefined ? {} : { merging: bucket.merging }),
  ...(bucket.mirror ? { mirror: bucket.mirror } : {}),
  ...((bucket.indexes?.length ?? 0) > 0 ? { indexes: bucket.indexes as readonly BucketIndex[] } : {}),
  ...(bucket.replaces === undefined ? {} : { replaces: bucket.replaces }),
  ...(bucket.ordered === true && { ringTag: bucket.ringTag ?? bucket.id }),
  ...(bucket.createdAtMs !== undefined && { createdAtMs: bucket.createdAtMs }),
  isRemoved: bucket.isRemoved ?? false,
});

/** Fills in the bucket defaults of a map from disk or from another node, since a stored map may lack settings. */
export const withNormalizedBuckets = <Map extends { readonly buckets: readonly MapBucket[] }>(map: Map): Map => ({
  ...map,
  buckets: map.buckets.map(normalizeBucket),
});

type WithBuckets = {
  readonly buckets: readonly MapBucket[];
  readonly removedBuckets?: readonly IdRange[];
};

/** The ids of all buckets that were ever removed. */
export function removedBucketsOf({ buckets, removedBuckets = [] }: WithBuckets): IdRanges<BucketId> {
  const removedIds = new IdRanges<BucketId>(removedBuckets);
  const markedIds = buckets.filter(({ isRemoved }) => isRemoved).map(({ id }) => id);
  return markedIds.length === 0 ? removedIds : removedIds.union(IdRanges.of(markedIds));
}

/** Replaces the entries of removed buckets with id ranges. */
export function compactRemovedBuckets<Map extends WithBuckets>(map: Map): Map {
  const { buckets } = map;
  if (!buckets.some(({ isRemoved }) => isRemoved)) return map;
  const removedBuckets = removedBucketsOf(map).ranges;
  return { ...map, buckets: buckets.filter(({ isRemoved }) => !isRemoved), removedBuckets };
}

/** The bucket that currently has this name. */
export const findLiveBucket = (buckets: readonly MapBucket[], name: string): MapBucket | undefined =>
  buckets.find((bucket) => bucket.name === name && !bucket.isRemoved);

/** The names that JetStream allows, up to a length. `__proto__` is left out, because programs index objects by name. */
export const bucketNamePattern = /^(?!__proto__$)[A-Za-z0-9_-]{1,63}$/;
export const bucketNameRule = '1 to 63 letters, digits, - and _';

/** Throws BAD_REQUEST. */
export function checkNewBucketName(name: string): void {
  if (!bucketNamePattern.test(name))
    throw new RingraftError('BAD_REQUEST', `invalid bucket name: it must consist of ${bucketNameRule}`);
}

/** For a request to create an ordered or leaderless bucket that exists as a sharded one. */
export const bucketKindAdvice =
  'The kind of a bucket cannot be changed: if it is unused, remove it with `kvctl bucket rm` and create it again. ' +
  '`kvctl init --secure` creates sharded buckets unless you pass --bucket-kind or --no-buckets';
