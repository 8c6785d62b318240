/**
 * The settings of a bucket, each described once. The checks of admin commands, the configuration schema, the options and
 * output of `kvctl`, the entries of the cluster map, restores and mirrors are derived from the table.
 */
import type { Mirroring } from '../mirrors/mirrors.js';
import {
  isBoolean,
  isNonNegativeInteger,
  isNumber,
  isObject,
  isPositiveInteger,
  type JsonRequestFields,
} from '../request-checks.js';
import { defaultEvictionPolicy, type EvictionPolicy, type PolicyName, policyNames } from './quotas.js';
import { maxLargeValueBytes } from './value-sizes.js';

const bucketModes = ['consistent', 'available', 'leaderless'] as const;
type BucketMode = (typeof bucketModes)[number];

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
   * @internal
   */
  readonly since?: number;
  /**
   * The epoch of the first map in which another site also wrote to the bucket. It remains after the sharing ends.
   * Absent: never shared.
   * @internal
   */
  readonly sharedSince?: number;
};

export const bucketLevels = ['linearizable', 'lease', 'quorum', 'one'] as const;
export type BucketLevel = (typeof bucketLevels)[number];

/**
 * The settings that can change while the bucket is in use. A leaderless bucket stays leaderless, and keeps its merge
 * kind.
 */
export type MapBucketSettings = {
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
  /** Whether all keys are in one shard and share one sequence of revisions. Absent instead of false. It never changes. */
  readonly ordered?: boolean;
  /**
   * In an ordered bucket, how long the marker of an expired key is kept. Absent: for `defaultMarkerTtlMs`, and JetStream
   * clients do not see it if the bucket has a TTL.
   */
  readonly markerTtlMs?: number;
  /** Whether each change is published (`announcements.ts`). Absent instead of false. */
  readonly announce?: boolean;
  /** For people and programs; the store does not interpret these two. Absent instead of empty. */
  readonly description?: string;
  readonly metadata?: Readonly<Record<string, string>>;
  /** Present if and only if the bucket is leaderless. */
  readonly merging?: Merging;
  /** Present if the bucket is a mirror of another bucket. */
  readonly mirror?: Mirroring;
};

/**
 * The bucket settings given in an admin command or a configuration. Omitted settings keep their current or default
 * values.
 */
export type RequestedBucketSettings = Partial<
  Omit<MapBucketSettings, 'merging' | 'mirror' | 'evict' | 'cacheEvict'>
> & {
  readonly evict?: PolicyName;
  readonly cacheEvict?: PolicyName;
  /** null: the bucket stops being a mirror. */
  readonly mirror?: Mirroring | null;
  readonly merge?: MergeKind;
  readonly writeQuorum?: number;
  readonly readQuorum?: number;
  readonly strict?: boolean;
};

export type BucketSettingName = Exclude<keyof RequestedBucketSettings, 'mirror'>;

export type BucketSetting = {
  /** The field in admin commands, the configuration and the cluster map. */
  readonly name: BucketSettingName;
  /** A `count` starts at 1. A `switch` and a `boolean` differ only in `kvctl`, where a switch takes `on` or `off`. */
  readonly kind:
    | 'choice'
    | 'policy'
    | 'duration'
    | 'size'
    | 'count'
    | 'fraction'
    | 'switch'
    | 'boolean'
    | 'text'
    | 'labels';
  /** The values of a choice or a policy. */
  readonly words?: readonly string[];
  readonly max?: number;
  /** The valid numbers, as the error of an admin command states them. */
  readonly expected?: string;
  readonly default?: string | number | boolean;
  /**
   * The cluster map has the setting even at its default, and `kvctl` also reads it from the environment. Other settings
   * are absent at their default.
   */
  readonly isBasic?: true;
  /** Only leaderless buckets have the setting. The cluster map keeps it in `merging`. */
  readonly isLeaderless?: true;
  /** Leaderless buckets refuse the setting. */
  readonly needsLeaders?: true;
  /** The setting cannot change once the bucket exists. */
  readonly isFixed?: true;
  /** The setting is dropped unless this other setting is in use. */
  readonly needs?: BucketSettingName;
  /** The description in the configuration schema. */
  readonly about: string;
  /** The option of `kvctl`, with its short form and help text. */
  readonly flag: string;
  readonly alias?: string;
  readonly help: string;
  /** The heading in `kvctl bucket ls`. Absent: the list omits the setting. */
  readonly column?: string;
  /** What `kvctl` shows if the setting is 0 or absent. */
  readonly unsetText?: string;
};

/** Ten years. */
export const maxTtlMs = 10 * 366 * 24 * 3_600_000;
export const maxVersions = 64;
/** For a description, and for metadata, as JSON. */
const maxLabelBytes = 1024;

/** The order is that of the JSON fields, the help and the output. */
const settingsTable: { readonly [Name in BucketSettingName]: Omit<BucketSetting, 'name'> } = {
  mode: {
    kind: 'choice',
    words: bucketModes,
    default: 'consistent',
    isBasic: true,
    about:
      'Behaviour without a majority: consistent fails, available serves stale reads, leaderless also accepts writes and merges them',
    flag: 'mode',
    help: 'Without a majority, consistent fails, available serves stale reads, and leaderless also accepts writes',
    column: 'MODE',
  },
  defaultLevel: {
    kind: 'choice',
    words: bucketLevels,
    default: 'linearizable',
    isBasic: true,
    needsLeaders: true,
    about: 'Consistency level of reads that specify none; not for leaderless buckets',
    flag: 'level',
    help: 'Default consistency level of reads',
    column: 'LEVEL',
  },
  ttlMs: {
    kind: 'duration',
    max: maxTtlMs,
    expected: `a number of milliseconds up to ${maxTtlMs}`,
    default: 0,
    isBasic: true,
    about: 'TTL of values written without one; 0 means no expiry',
    flag: 'ttl',
    help: 'Default TTL for writes without one, such as 1h; 0 for no expiry',
    column: 'TTL',
    unsetText: 'none',
  },
  maxValueBytes: {
    kind: 'size',
    max: maxLargeValueBytes,
    expected: `a number of bytes up to ${maxLargeValueBytes}`,
    default: 0,
    isBasic: true,
    about: 'Maximum size of a value; 0 means the limit of the node',
    flag: 'max-value',
    help: "Maximum value size, such as 64KiB; 0 for the node's limit",
    column: 'MAX VALUE',
    unsetText: "the node's limit",
  },
  cacheShare: {
    kind: 'fraction',
    max: 1,
    expected: 'a number from 0 to 1',
    default: 0,
    isBasic: true,
    about: 'Fraction of the value cache reserved for the bucket; with 0 it uses the shared cache',
    flag: 'cache-share',
    help: "Fraction of each node's cache reserved for this bucket, 0 to 1; 0 for the shared cache",
    column: 'CACHE',
    unsetText: 'common',
  },
  cacheEvict: {
    kind: 'policy',
    words: policyNames,
    needs: 'cacheShare',
    about: 'Eviction policy of the cache share that cacheShare reserves',
    flag: 'cache-evict',
    help: 'Eviction policy for that cache share; same values as --evict',
  },
  maxBytes: {
    kind: 'size',
    expected: 'a number of bytes, or 0 for no quota',
    needsLeaders: true,
    about: 'Quota for the total size of keys, values and versions; 0 means none; not for leaderless buckets',
    flag: 'max-bytes',
    help: 'Quota for the total size of keys and values, such as 1GiB; 0 for no quota',
    column: 'MAX BYTES',
    unsetText: 'none',
  },
  evict: {
    kind: 'policy',
    words: policyNames,
    needs: 'maxBytes',
    needsLeaders: true,
    about: 'Eviction policy above maxBytes; if unset, writes that add data are refused',
    flag: 'evict',
    help: `Eviction policy at the quota: ${policyNames.join(', ')}. No value means auto, which is ${defaultEvictionPolicy}; none rejects writes`,
    column: 'EVICT',
    unsetText: 'none',
  },
  history: {
    kind: 'count',
    max: maxVersions,
    expected: `a number of versions from 1 to ${maxVersions}`,
    default: 1,
    needsLeaders: true,
    about: 'Number of versions kept for each key, including the newest; not for leaderless buckets',
    flag: 'history',
    help: `Number of versions to keep per key, including the current one: 1 to ${maxVersions} [default: 1]`,
    column: 'HISTORY',
  },
  ordered: {
    kind: 'boolean',
    needsLeaders: true,
    isFixed: true,
    about: 'Whether all keys are in one shard and share one sequence of revisions; cannot be changed later',
    flag: 'ordered',
    help: 'Keep all keys in one shard, with one sequence of revisions, as JetStream does; cannot be changed later',
    column: 'ORDERED',
  },
  markerTtlMs: {
    kind: 'duration',
    max: maxTtlMs,
    expected: `a number of milliseconds up to ${maxTtlMs}`,
    needs: 'ordered',
    needsLeaders: true,
    about:
      'How long an ordered bucket keeps the marker of an expired key; 0 means its TTL, from one minute to one hour',
    flag: 'marker-ttl',
    help: 'Ordered buckets: how long the marker of an expired key is kept, such as 10m; 0 for the default',
  },
  announce: {
    kind: 'switch',
    default: false,
    needsLeaders: true,
    about: 'Whether each change is published on <subjectPrefix>-changed.<bucket>.<key>; not for leaderless buckets',
    flag: 'announce',
    help: 'Publish each change on NATS; off disables it',
    column: 'ANNOUNCE',
  },
  description: {
    kind: 'text',
    expected: `a string of at most ${maxLabelBytes} bytes as JSON`,
    about: 'What the bucket is for',
    flag: 'description',
    help: 'What the bucket is for; an empty string removes it',
  },
  metadata: {
    kind: 'labels',
    expected: `an object of strings, of at most ${maxLabelBytes} bytes as JSON`,
    about: 'Key-value pairs of strings for your own use',
    flag: 'metadata',
    help: 'A JSON object of strings for your own use; {} removes it',
  },
  merge: {
    kind: 'choice',
    words: mergeKinds,
    isLeaderless: true,
    isFixed: true,
    about: 'How a leaderless bucket merges concurrent writes; siblings if unset',
    flag: 'merge',
    help: 'Leaderless: how concurrent writes are resolved [default: siblings]',
    column: 'MERGE',
  },
  writeQuorum: {
    kind: 'count',
    expected: 'a positive integer',
    isLeaderless: true,
    about: 'Number of nodes that must store a leaderless write before it is acknowledged; a majority if unset',
    flag: 'write-quorum',
    alias: 'W',
    help: 'Leaderless: replicas that must acknowledge a write [default: a majority]',
    column: 'W',
  },
  readQuorum: {
    kind: 'count',
    expected: 'a positive integer',
    isLeaderless: true,
    about: 'Number of nodes that must respond to a leaderless read; a majority if unset',
    flag: 'read-quorum',
    alias: 'R',
    help: 'Leaderless: replicas that must respond to a read [default: a majority]',
    column: 'R',
  },
  strict: {
    kind: 'boolean',
    isLeaderless: true,
    about: 'Whether a leaderless operation fails without a quorum of its own replicas',
    flag: 'strict',
    help: "Leaderless: strict quorum; fail if too few of the key's own replicas respond",
    column: 'STRICT',
  },
};

export const bucketSettingList = Object.entries(settingsTable).map(
  ([name, entry]) => ({ name, ...entry }) as BucketSetting,
);

/** The size of a description or of metadata in the cluster map. */
export const labelBytes = (value: unknown): number =>
  value === undefined ? 0 : Buffer.byteLength(JSON.stringify(value));

const isStringRecord = (value: unknown): boolean =>
  isObject(value) && Object.values(value).every((text) => typeof text === 'string');

/** Whether a value has the type of the setting. The maximum of a number is not checked. */
export function hasSettingType({ kind, words: allowedValues }: BucketSetting, value: unknown): boolean {
  if (allowedValues !== undefined) return allowedValues.includes(value as string);
  if (kind === 'switch' || kind === 'boolean') return isBoolean(value);
  if (kind === 'text') return typeof value === 'string' && labelBytes(value) <= maxLabelBytes;
  if (kind === 'labels') return isStringRecord(value) && labelBytes(value) <= maxLabelBytes;
  if (kind === 'fraction') return isNumber(value) && (value as number) >= 0;
  return kind === 'count' ? isPositiveInteger(value) : isNonNegativeInteger(value);
}

/** Whether a bucket of this kind can ever use the setting. */
export function allowsSetting(
  bucket: JsonRequestFields,
  { isLeaderless, needsLeaders, needs }: BucketSetting,
): boolean {
  if (bucket.mode === 'leaderless' ? needsLeaders : isLeaderless) return false;
  const requiredSetting = bucketSettingList.find(({ name }) => name === needs);
  return requiredSetting?.isFixed !== true || Boolean(bucket[requiredSetting.name]);
}

/** Whether the bucket uses the setting: its value is neither the default nor off. */
export function usesSetting(bucket: JsonRequestFields, setting: BucketSetting): boolean {
  const value = bucket[setting.name];
  if (setting.kind === 'text') return Boolean(value);
  if (setting.kind === 'labels') return Object.keys(value ?? {}).length > 0;
  return Boolean(value) && value !== 'none' && value !== setting.default;
}

/** The settings as the cluster map stores them, without `merging` and `mirror`. */
export function storedSettings(bucket: JsonRequestFields): MapBucketSettings {
  const settings: Record<string, unknown> = {};
  for (const setting of bucketSettingList) {
    const { name, isBasic: isAlwaysStored, isLeaderless, needs: requiredSetting } = setting;
    if (isAlwaysStored) settings[name] = bucket[name] ?? setting.default;
    else if (!isLeaderless && usesSetting(bucket, setting) && (!requiredSetting || bucket[requiredSetting]))
      settings[name] = bucket[name];
  }
  if (bucket.mode === 'leaderless') settings.defaultLevel = bucket.defaultLevel ?? 'quorum';
  return settings as MapBucketSettings;
}

/** Why these settings contradict each other with regard to `ordered`; undefined if they do not. */
export function validateOrderedSettings({
  ordered,
  markerTtlMs,
  mode,
  evict = 'none',
}: JsonRequestFields): string | undefined {
  if (ordered !== true) return markerTtlMs ? 'a marker TTL (markerTtlMs) requires an ordered bucket' : undefined;
  if (mode === 'leaderless') return 'a leaderless bucket cannot be ordered: no node sees all of its writes';
  return evict === 'none'
    ? undefined
    : 'an ordered bucket cannot evict keys; omit the eviction policy, or use a sharded bucket';
}
