/**
 * Buckets in the cluster map. The id of a removed bucket is never reused, because keys with that id may still be on
 * some disk; its name can be reused. The map remembers only the id of a removed bucket. Up to feature level 2 it keeps
 * the whole entry, marked `isRemoved`.
 */
import { type BucketId, firstFeatureLevel, type IdRange, IdRanges, RingraftError, supports } from '../../base/index.js';
import type { Mirroring } from './mirrors.js';
import type { EvictionPolicy, PolicyWord } from './quotas.js';

export const bucketModes = ['consistent', 'available', 'leaderless'] as const;
export type BucketMode = (typeof bucketModes)[number];

/**
 * How a leaderless bucket resolves concurrent writes: it keeps siblings, lets the last write win (`newest`), or merges
 * a CRDT.
 */
export const mergeKinds = ['siblings', 'newest', 'counter', 'set', 'flag', 'map'] as const;
export type MergeKind = (typeof mergeKinds)[number];

/** The settings of a leaderless bucket. */
export type Merging = {
  readonly kind: MergeKind;
  /** The number of nodes that must acknowledge a write (W), and that must respond to a read (R). */
  readonly writeQuorum: number;
  readonly readQuorum: number;
  /** Strict quorum: reads and writes are refused if fewer of the key's own replicas than the quorum are reachable. */
  readonly isStrict: boolean;
  /**
   * The epoch of the first map that has the bucket. A replica that is older than that knows that it has missed none of
   * the bucket's data.
   */
  readonly since?: number;
  /**
   * The epoch of the first map in which another site also wrote to the bucket. It remains after the sharing ends.
   * Absent: never shared.
   */
  readonly sharedSince?: number;
};

export const bucketLevels = ['linearizable', 'lease', 'quorum', 'one'] as const;
export type BucketLevel = (typeof bucketLevels)[number];

/**
 * The settings that can change while the bucket is in use. A leaderless bucket stays leaderless, and keeps its merge
 * kind.
 */
export type BucketSettings = {
  readonly mode: BucketMode;
  /** The consistency level of reads that specify none. */
  readonly defaultLevel: BucketLevel;
  /** The TTL of values that are written without one; 0: they never expire. */
  readonly ttlMs: number;
  /** The lower of this and the node's limit applies; 0: only the node's limit. */
  readonly maxValueBytes: number;
  /** The fraction of a node's value cache that is reserved for the bucket; 0: it uses the shared cache. */
  readonly cacheShare: number;
  /** The eviction policy of the reserved cache. Absent: that of the shared cache. */
  readonly cacheEvict?: EvictionPolicy;
  /**
   * The quota for keys, values and versions together. Absent: no quota. Leaderless buckets and mirrors never have one.
   */
  readonly maxBytes?: number;
  /** The policy that evicts keys when the quota is reached. Absent: writes that add bytes are refused instead. */
  readonly evict?: EvictionPolicy;
  /**
   * The number of versions kept per key, including the newest. Absent: only the newest. Never set on a leaderless
   * bucket.
   */
  readonly history?: number;
  /** Whether each change is published (`announcements.ts`). Absent instead of false. */
  readonly announce?: boolean;
  /** Present if and only if the bucket is leaderless. */
  readonly merging?: Merging;
  /** Present if the bucket is a mirror of another bucket. */
  readonly mirror?: Mirroring;
};

/**
 * The bucket settings given in an admin command or a configuration. Omitted settings keep their current or default
 * values.
 */
export type BucketWish = Partial<Omit<BucketSettings, 'merging' | 'mirror' | 'evict' | 'cacheEvict'>> & {
  readonly evict?: PolicyWord;
  readonly cacheEvict?: PolicyWord;
  /** null: the bucket stops being a mirror. */
  readonly mirror?: Mirroring | null;
  readonly merge?: MergeKind;
  readonly writeQuorum?: number;
  readonly readQuorum?: number;
  readonly strict?: boolean;
};

export const maxIndexes = 16;
/** The limit exists because the cluster map must fit into one message. */
export const maxIndexesOfCluster = 500;

export type BucketIndex = {
  readonly name: string;
  /** What is indexed, in the syntax of `parseSource`. */
  readonly on: string;
  /** The epoch of the first map that has the index, which makes it unique. */
  readonly id: number;
  /**
   * The state of the uniqueness constraint; absent: there is none. `building`: duplicates are allowed until all keys
   * are indexed. `checking`: new duplicates are refused while existing keys are checked for duplicates. `kept`: every
   * value belongs to one key.
   */
  readonly unique?: 'building' | 'checking' | 'kept';
};

export type MapBucket = BucketSettings & {
  readonly id: BucketId;
  readonly name: string;
  readonly isRemoved: boolean;
  /** Secondary indexes, sorted by name. Absent if there are none. A leaderless bucket never has any. */
  readonly indexes?: readonly BucketIndex[];
  /** The most recent buckets that had this name and were replaced, newest first. Their leases may still be held. */
  readonly replaces?: readonly BucketId[];
};

/** Ten years. */
export const maxTtlMs = 10 * 366 * 24 * 3_600_000;
/** The maximum value size in any bucket, chosen to fit into one message. */
export const maxBucketValueBytes = 900_000;
/** The maximum number of buckets in the map, including those marked as removed. The map must fit into one message. */
export const maxBuckets = 1000;
/** The maximum number of buckets over a cluster's lifetime, because ids are never reused. */
export const maxBucketsEver = 0xfffe;

export const defaultBucketSettings: BucketSettings = {
  mode: 'consistent',
  defaultLevel: 'linearizable',
  ttlMs: 0,
  maxValueBytes: 0,
  cacheShare: 0,
};

type Bounds = Pick<BucketSettings, 'cacheEvict' | 'maxBytes' | 'evict'>;

/**
 * The quota and eviction settings that are set. A policy is dropped if the bucket lacks the quota or cache share that
 * it applies to.
 */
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

/** Fills in the defaults of a bucket from a configuration or from an earlier version. */
export const wholeBucket = (bucket: Pick<MapBucket, 'id' | 'name'> & Partial<MapBucket>): MapBucket => ({
  id: bucket.id,
  name: bucket.name,
  mode: bucket.mode ?? defaultBucketSettings.mode,
  defaultLevel: bucket.defaultLevel ?? (bucket.mode === 'leaderless' ? 'quorum' : defaultBucketSettings.defaultLevel),
  ttlMs: bucket.ttlMs ?? defaultBucketSettings.ttlMs,
  maxValueBytes: bucket.maxValueBytes ?? defaultBucketSettings.maxValueBytes,
  cacheShare: bucket.cacheShare ?? defaultBucketSettings.cacheShare,
  ...boundsOfBucket(bucket),
  ...((bucket.history ?? 1) > 1 ? { history: bucket.history as number } : {}),
  ...(bucket.announce === true ? { announce: true } : {}),
  ...(bucket.merging === undefined ? {} : { merging: bucket.merging }),
  ...(bucket.mirror ? { mirror: bucket.mirror } : {}),
  ...((bucket.indexes?.length ?? 0) > 0 ? { indexes: bucket.indexes as readonly BucketIndex[] } : {}),
  ...(bucket.replaces === undefined ? {} : { replaces: bucket.replaces }),
  isRemoved: bucket.isRemoved ?? false,
});

/** Fills in the bucket defaults of a map from disk or from another node, which an earlier version may have written. */
export const withWholeBuckets = <Map extends { readonly buckets: readonly MapBucket[] }>(map: Map): Map => ({
  ...map,
  buckets: map.buckets.map(wholeBucket),
});

type WithBuckets = {
  readonly level?: number;
  readonly buckets: readonly MapBucket[];
  readonly removedBuckets?: readonly IdRange[];
};

/** The ids of all buckets that were ever removed. */
export function removedBucketsOf({ buckets, removedBuckets = [] }: WithBuckets): IdRanges<BucketId> {
  const removed = new IdRanges<BucketId>(removedBuckets);
  const marked = buckets.filter(({ isRemoved }) => isRemoved).map(({ id }) => id);
  return marked.length === 0 ? removed : removed.and(IdRanges.of(marked));
}

/** Replaces the entries of removed buckets with id ranges, if the map's feature level supports that. */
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

/** The bucket that currently has this name. */
export const liveBucket = (buckets: readonly MapBucket[], name: string): MapBucket | undefined =>
  buckets.find((bucket) => bucket.name === name && !bucket.isRemoved);

/** Throws BAD_REQUEST. */
export function checkNewBucketName(name: string): void {
  if (/^[a-z0-9][a-z0-9_-]{0,62}$/.test(name)) return;
  const rule =
    'a bucket is named with lower-case letters, digits, - and _, beginning with a letter or digit, at most 63';
  throw new RingraftError('BAD_REQUEST', rule);
}
