/**
 * What a cluster reports about a bucket to its mirrors, and what a mirror stores of that report
 * (docs/internals/protocol.md, "Between sites"). The decoders accept reports from later versions, and drop what this
 * version does not know.
 */

import { bucketSettingList, hasSettingType, type MapBucketSettings, usesSetting } from '../buckets/bucket-settings.js';
import { type MapBucket, normalizeBucket } from '../buckets/buckets.js';
import { type PolicyName, policyOf } from '../buckets/quotas.js';
import { enforcesUniqueness } from '../buckets/unique.js';
import { isObject, type JsonRequestFields } from '../request-checks.js';

export type IndexRule = { readonly name: string; readonly on: string; readonly isUnique: boolean };

type RuleName = Exclude<keyof MapBucketSettings, 'cacheShare' | 'cacheEvict' | 'merging' | 'mirror'>;

/** The settings and indexes that a promoted mirror takes over. A setting is absent where it has its default. */
export type BucketRules = Partial<Pick<MapBucketSettings, RuleName>> & { readonly indexes: readonly IndexRule[] };

/** Identifies a bucket by cluster identity and name, independently of the network address that leads to it. */
export type BucketAddress = {
  /** The identity of the cluster. */
  readonly cluster: string;
  readonly bucket: string;
};

/** What a mirror last found at the address that it follows. */
export type SourceLink = {
  /** The chain of sources: the mirror's source, then that bucket's source, and so on. */
  readonly upstream: readonly BucketAddress[];
  /** Whether the source bucket existed. */
  readonly exists: boolean;
  /** When the source was seen, by the wall clock of the mirror's cluster. */
  readonly seenMs: number;
};

export type SourceDescription = {
  /** The identity of the cluster. */
  readonly cluster?: string;
  /** The current time on the source cluster's wall clock. */
  readonly nowMs: number;
  /** The cluster's replication factor. */
  readonly replication?: number;
  /** Present while the cluster grants no locks after a forced recovery. */
  readonly areLocksHeld?: true;
  /** @internal The manager has confirmed that there is no such bucket. */
  readonly isMissing?: true;
  /** Absent: there is no such bucket. */
  readonly rules?: BucketRules;
  /** The bucket's own settings and indexes, without `mirror`. */
  readonly bucket?: MapBucket;
  /** Absent: the bucket is not a mirror. `link` is absent until the bucket has reached its own source. */
  readonly follows?: { readonly from: string; readonly link?: SourceLink };
};

/** What the node that follows a mirror's source reports in its status. */
export type FollowedMirror = {
  readonly bucket: string;
  /** The mirror has diverged from its source, and is stopped until an operator intervenes. */
  readonly isDiverged: boolean;
  /** The replication lag; null: the mirror has never caught up with its source. */
  readonly behindMs: number | null;
  readonly problem?: string;
};

/**
 * `source` is null if the source cluster was unreachable; `problem` then gives the reason.
 */
export type InspectedSource = { readonly source: SourceDescription | null; readonly problem?: string };

/**
 * The maximum recorded length of a chain of mirrors. A longer chain is truncated, and a cycle through it goes
 * undetected.
 */
export const maxUpstreamChain = 16;

type BucketName = Pick<MapBucket, 'id' | 'name'>;

/**
 * The prefix of a mirror's keys in `mirrorsBucket`. The id distinguishes it from an earlier bucket of the same name.
 */
export const mirrorKeyPrefixOf = ({ id, name }: BucketName): string => `${name}.${id}`;

/** The key of a mirror's `SourceLink`. It names the source, because a leaderless bucket can be given another source. */
export const linkKeyOf = (bucket: BucketName & Pick<MapBucket, 'mirror'>): string =>
  `${mirrorKeyPrefixOf(bucket)}/link/${bucket.mirror?.bucket}/${bucket.mirror?.from}`;

export const rulesKeyOf = (bucket: BucketName): string => `${mirrorKeyPrefixOf(bucket)}/rules`;

const objectElementsOf = (value: unknown) => (Array.isArray(value) ? value.filter(isObject) : []);

function extractRules(settings: JsonRequestFields, indexes: readonly IndexRule[]): BucketRules {
  const rules: Record<string, unknown> = {};
  for (const setting of bucketSettingList) {
    const { name, kind, needs } = setting;
    // `cacheShare` is not taken over from the source, because each site divides its own cache.
    if (name === 'cacheShare' || setting.isLeaderless || (needs && !rules[needs])) continue;
    // A description and metadata are not rules.
    if (name === 'description' || name === 'metadata') continue;
    if (!hasSettingType(setting, settings[name]) || !usesSetting(settings, setting)) continue;
    rules[name] = kind === 'policy' ? policyOf(settings[name] as PolicyName) : settings[name];
  }
  return { ...rules, indexes };
}

export const rulesOfBucket = (bucket: MapBucket): BucketRules =>
  extractRules(
    bucket,
    (bucket.indexes ?? []).map((index) => ({ name: index.name, on: index.on, isUnique: enforcesUniqueness(index) })),
  );

export function decodeRules(json: unknown): BucketRules | undefined {
  if (!isObject(json)) return undefined;
  const indexes = objectElementsOf(json.indexes).flatMap(({ name, on, isUnique }) =>
    typeof name === 'string' && typeof on === 'string' ? [{ name, on, isUnique: isUnique === true }] : [],
  );
  return extractRules(json, indexes);
}

export function decodeSourceLink(json: unknown): SourceLink | undefined {
  if (!isObject(json) || typeof json.seenMs !== 'number') return undefined;
  const upstream = objectElementsOf(json.upstream).flatMap(({ cluster, bucket }) =>
    typeof cluster === 'string' && typeof bucket === 'string' ? [{ cluster, bucket }] : [],
  );
  return { upstream: upstream.slice(0, maxUpstreamChain), exists: json.exists === true, seenMs: json.seenMs };
}

export function decodeSourceDescription(json: unknown): SourceDescription | undefined {
  if (!isObject(json) || typeof json.nowMs !== 'number') return undefined;
  const { cluster, nowMs, follows } = json;
  const rules = decodeRules(json.rules);
  const link = isObject(follows) ? decodeSourceLink(follows.link) : undefined;
  return {
    ...(typeof cluster === 'string' && { cluster }),
    nowMs,
    ...(json.areLocksHeld === true && { areLocksHeld: true }),
    ...(rules && { rules }),
    ...(isObject(json.bucket) && { bucket: normalizeBucket(json.bucket as MapBucket) }),
    ...(isObject(follows) && { follows: { from: String(follows.from), ...(link && { link }) } }),
  };
}

/** The record that is stored under `rulesKeyOf`. */
export type StoredMirrorRules = {
  /** The source's rules, as of the last time that it had the history that the mirror follows. */
  readonly source: BucketRules | undefined;
  /**
   * The source's rules when their version history setting and indexes were last applied to the mirror. If the source
   * drops one of these, the mirror drops it too.
   */
  readonly adopted: BucketRules | undefined;
};

export function decodeStoredRules(json: unknown): StoredMirrorRules {
  const { source, adopted } = isObject(json) ? json : {};
  return { source: decodeRules(source), adopted: decodeRules(adopted) };
}

/** Returns undefined if the record is missing or is not JSON. */
export function parseJsonRecord(record: { readonly value: Buffer } | undefined): unknown {
  try {
    return record && JSON.parse(record.value.toString());
  } catch {
    return undefined;
  }
}
