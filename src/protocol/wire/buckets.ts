/**
 * Buckets as the cluster map has them. The id of a removed bucket stands in keys that may still lie on some disk, so no other bucket
 * ever gets it; its name is free. The map remembers it by its id alone, and up to feature level 2 as a marked bucket.
 */
import { type BucketId, firstFeatureLevel, type IdRange, IdRanges, RingraftError, supports } from '../../base/index.js';
import type { EvictionPolicy, PolicyWord } from './bounds.js';
import type { Mirroring } from './mirrors.js';

export const bucketModes = ['consistent', 'available', 'leaderless'] as const;
export type BucketMode = (typeof bucketModes)[number];

/** What becomes of values of a leaderless bucket that were written without knowing of one another. */
export const mergeKinds = ['siblings', 'newest', 'counter', 'set', 'flag', 'map'] as const;
export type MergeKind = (typeof mergeKinds)[number];

/** Of a leaderless bucket. */
export type Merging = {
  readonly kind: MergeKind;
  /** Nodes that are to have a write before it is answered, and that are to answer a read. */
  readonly writeQuorum: number;
  readonly readQuorum: number;
  /** Writes are refused, and reads as well, where fewer of the key's own replicas than that can be reached. */
  readonly isStrict: boolean;
  /** Epoch of the first map that has the bucket: who was here before knows that nothing of it is missing. */
  readonly since?: number;
  /** Epoch of the first map in which another site wrote the bucket as well. It stays, also where that is over. Absent: none ever did. */
  readonly sharedSince?: number;
};

export const bucketLevels = ['linearizable', 'lease', 'quorum', 'one'] as const;
export type BucketLevel = (typeof bucketLevels)[number];

/** What can be changed while the bucket is in use; but one without leaders stays so, and so does its kind of merging. */
export type BucketSettings = {
  readonly mode: BucketMode;
  /** Of reads that ask for none. */
  readonly defaultLevel: BucketLevel;
  /** Of values that are written without a time to live; 0: they stay. */
  readonly ttlMs: number;
  /** 0: the node's limit. The lesser of the two counts. */
  readonly maxValueBytes: number;
  /** Fraction of a node's cache of values that is the bucket's own; 0: it shares the common one. */
  readonly cacheShare: number;
  /** By which values leave that part of the cache. Absent: as they leave the common one. */
  readonly cacheEvict?: EvictionPolicy;
  /** What its keys, values and versions may take together. Absent: there is no bound. Never of a leaderless bucket, or of a mirror. */
  readonly maxBytes?: number;
  /** By which keys go where it is full. Absent: writes that add are refused then. */
  readonly evict?: EvictionPolicy;
  /** How many versions of a value are kept, the newest included. Absent: that alone. Never of a leaderless bucket. */
  readonly history?: number;
  /** Each change is published (`announcements.ts`). Absent where none is. */
  readonly announce?: boolean;
  /** Of a leaderless bucket, and there alone. */
  readonly merging?: Merging;
  /** It follows another bucket. */
  readonly mirror?: Mirroring;
};

/** What an order or a configuration says of a bucket. The rest is as it was, or as usual. */
export type BucketWish = Partial<Omit<BucketSettings, 'merging' | 'mirror' | 'evict' | 'cacheEvict'>> & {
  readonly evict?: PolicyWord;
  readonly cacheEvict?: PolicyWord;
  /** null: it follows nobody any more. */
  readonly mirror?: Mirroring | null;
  readonly merge?: MergeKind;
  readonly writeQuorum?: number;
  readonly readQuorum?: number;
  readonly strict?: boolean;
};

export const maxIndexes = 16;
/** Its map must fit into one message. */
export const maxIndexesOfCluster = 500;

export type BucketIndex = {
  readonly name: string;
  /** What it is over: `parseSource`. */
  readonly on: string;
  /** Epoch of the first map that has it: no other index has the same. */
  readonly id: number;
  /**
   * Absent: several keys may have a value. `building`: they may until all keys are in the index. `checking`: from now on none gets that of another
   * one, and whether some had the same before is being looked at. `kept`: every value is that of one key.
   */
  readonly unique?: 'building' | 'checking' | 'kept';
};

export type MapBucket = BucketSettings & {
  readonly id: BucketId;
  readonly name: string;
  readonly isRemoved: boolean;
  /** In the order of their names. Absent where there are none; never of a leaderless bucket. */
  readonly indexes?: readonly BucketIndex[];
  /** The last buckets that had this name and were replaced, the newest first. Their leases may still be held. */
  readonly replaces?: readonly BucketId[];
};

/** Ten years. */
export const maxTtlMs = 10 * 366 * 24 * 3_600_000;
/** Of a value in any bucket: what a message takes. */
export const maxBucketValueBytes = 900_000;
/** Buckets of a cluster, marked ones included: its map must fit into one message. */
export const maxBuckets = 1000;
/** In its life: an id is never used again. */
export const maxBucketsEver = 0xfffe;

export const usualBucket: BucketSettings = {
  mode: 'consistent',
  defaultLevel: 'linearizable',
  ttlMs: 0,
  maxValueBytes: 0,
  cacheShare: 0,
};

type Bounds = Pick<BucketSettings, 'cacheEvict' | 'maxBytes' | 'evict'>;

/** Those that it has. A policy is none without what it is for. */
export const boundsOfBucket = ({
  cacheShare,
  cacheEvict,
  maxBytes,
  evict,
}: { readonly [Name in keyof Bounds | 'cacheShare']?: BucketSettings[Name] | undefined }): Bounds => ({
  ...(cacheShare && cacheEvict ? { cacheEvict } : {}),
  ...(maxBytes ? { maxBytes } : {}),
  ...(maxBytes && evict ? { evict } : {}),
});

/** A bucket as an earlier version or a configuration has it: what it does not say is as usual. */
export const wholeBucket = (bucket: Pick<MapBucket, 'id' | 'name'> & Partial<MapBucket>): MapBucket => ({
  id: bucket.id,
  name: bucket.name,
  mode: bucket.mode ?? usualBucket.mode,
  defaultLevel: bucket.defaultLevel ?? (bucket.mode === 'leaderless' ? 'quorum' : usualBucket.defaultLevel),
  ttlMs: bucket.ttlMs ?? usualBucket.ttlMs,
  maxValueBytes: bucket.maxValueBytes ?? usualBucket.maxValueBytes,
  cacheShare: bucket.cacheShare ?? usualBucket.cacheShare,
  ...boundsOfBucket(bucket),
  ...((bucket.history ?? 1) > 1 ? { history: bucket.history as number } : {}),
  ...(bucket.announce === true ? { announce: true } : {}),
  ...(bucket.merging === undefined ? {} : { merging: bucket.merging }),
  ...(bucket.mirror ? { mirror: bucket.mirror } : {}),
  ...((bucket.indexes?.length ?? 0) > 0 ? { indexes: bucket.indexes as readonly BucketIndex[] } : {}),
  ...(bucket.replaces === undefined ? {} : { replaces: bucket.replaces }),
  isRemoved: bucket.isRemoved ?? false,
});

/** A map as it came from a disk or from another node, perhaps of an earlier version. */
export const withWholeBuckets = <Map extends { readonly buckets: readonly MapBucket[] }>(map: Map): Map => ({
  ...map,
  buckets: map.buckets.map(wholeBucket),
});

type WithBuckets = {
  readonly level?: number;
  readonly buckets: readonly MapBucket[];
  readonly removedBuckets?: readonly IdRange[];
};

/** Every bucket that was ever removed. */
export function removedBucketsOf({ buckets, removedBuckets = [] }: WithBuckets): IdRanges<BucketId> {
  const removed = new IdRanges<BucketId>(removedBuckets);
  const marked = buckets.filter(({ isRemoved }) => isRemoved).map(({ id }) => id);
  return marked.length === 0 ? removed : removed.and(IdRanges.of(marked));
}

/** The map in the form of its feature level. */
export function withoutMarks<Map extends WithBuckets>(map: Map): Map {
  const { level = firstFeatureLevel, buckets } = map;
  if (!supports(level, 'bucketIdRanges') || !buckets.some(({ isRemoved }) => isRemoved)) return map;
  const removedBuckets = removedBucketsOf(map).ranges;
  return { ...map, buckets: buckets.filter(({ isRemoved }) => !isRemoved), removedBuckets };
}

export const settingsOfBucket = ({
  mode,
  defaultLevel,
  ttlMs,
  maxValueBytes,
  cacheShare,
  history,
  announce,
  merging,
  mirror,
  ...others
}: MapBucket): BucketSettings => ({
  mode,
  defaultLevel,
  ttlMs,
  maxValueBytes,
  cacheShare,
  ...boundsOfBucket({ ...others, cacheShare }),
  ...(history === undefined ? {} : { history }),
  ...(announce === undefined ? {} : { announce }),
  ...(merging === undefined ? {} : { merging }),
  ...(mirror === undefined ? {} : { mirror }),
});

/** The bucket that has this name now. */
export const liveBucket = (buckets: readonly MapBucket[], name: string): MapBucket | undefined =>
  buckets.find((bucket) => bucket.name === name && !bucket.isRemoved);

/** Throws BAD_REQUEST. */
export function checkNewBucketName(name: string): void {
  if (/^[a-z0-9][a-z0-9_-]{0,62}$/.test(name)) return;
  const rule =
    'a bucket is named with lower-case letters, digits, - and _, beginning with a letter or digit, at most 63';
  throw new RingraftError('BAD_REQUEST', rule);
}
