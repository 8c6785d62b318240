/** The options of every call of `ringraft/kv`, named as in `@nats-io/kv` and `nats` 2. Checks and types both come from these descriptions. */
import {
  callbackOption,
  checkedOptions,
  describeAllAs,
  type ExactOptionsOf,
  isRingraftError,
  type KnownOptions,
  knownOptions,
  type OptionKind,
  type OptionsOf,
  objectOption,
  oneOf,
  optionKind,
  optionKinds,
  optionsIgnoredBy,
  orNull,
  parseMessageTtl,
  refusedOption,
  restricting,
} from '../../base/index.js';
import { isCodecs, type KvCodecs } from './codecs.js';
import { JetStreamApiError } from './errors.js';
import { NoopKvCodecs } from './keys.js';

export const KvWatchInclude = { LastValue: '', AllHistory: 'history', UpdatesOnly: 'updates' } as const;
export type KvWatchInclude = (typeof KvWatchInclude)[keyof typeof KvWatchInclude];

/** Parses a Go duration or a whole number of seconds. Returns undefined for anything else. */
export function ttlMsOf(ttl: unknown): number | undefined {
  if (typeof ttl !== 'string' && typeof ttl !== 'number') return undefined;
  return parseMessageTtl(String(ttl));
}

const integerAtLeast = (min: number): OptionKind<number> =>
  optionKind(`an integer of at least ${min}`, (value) => Number.isSafeInteger(value) && (value as number) >= min);

/** A number that is sent in a header. A string of digits, as from a URL or the environment, is accepted too. */
const headerNumber = (expected: string, min: number): OptionKind<number> =>
  optionKind(
    expected,
    (value) =>
      ['number', 'bigint', 'string'].includes(typeof value) && /^\d+$/.test(String(value)) && Number(value) >= min,
  );

const flag = orNull(optionKinds.flag);
const text = orNull(optionKinds.text);
const count = orNull(integerAtLeast(0));
const byteLimit = orNull(integerAtLeast(-1));
const revision = headerNumber('a non-negative integer', 0);
const timeout = orNull(headerNumber('a positive integer (milliseconds)', 1));

/** For a setting that changes no result, so that its form does not matter. */
const anySetting = <Value>(): OptionKind<Value> => optionKind('a setting', (value) => !Number.isNaN(value));
const storage = anySetting<string>();
const streamSetting = anySetting<unknown>();

const isText = optionKinds.text.accepts;
const filter = optionKind<string | string[]>(
  'a string or an array of strings',
  (value) => isText(value) || (Array.isArray(value) && Array.from(value).every(isText)),
);

const kvmOptions = {
  /** The first token of the cluster's public subjects: its `subjectPrefix`. */
  prefix: optionKind<string>(
    'subject tokens without wildcards',
    (value) => typeof value === 'string' && /^[^\s.*>]+(\.[^\s.*>]+)*$/.test(value),
  ),
  /**
   * The cluster's name. `create`, `list`, `status` and `destroy` need it if several clusters share the NATS servers.
   */
  cluster: optionKinds.text,
};

const bucketOptions = {
  /** The timeout of each request in milliseconds. */
  timeout,
  codec: optionKind<KvCodecs>('{ key, value }, each with the functions encode and decode', isCodecs),
  /** Makes `create` open the bucket without creating it. */
  bindOnly: flag,
  /** Any name but `KV_` followed by the bucket's name is refused when a bucket is created, and otherwise ignored with a warning. */
  streamName: text,
  /** The number of versions to keep per key, at most 64. */
  history: count,
  /** The TTL of the bucket's keys in milliseconds. */
  ttl: count,
  /** The maximum size of a value in bytes. -1 means the nodes' limit. */
  maxValueSize: byteLimit,
  /** Every bucket has the cluster's replication factor. A higher number causes a warning. */
  replicas: anySetting<number>(),
  description: text,
  metadata: orNull(objectOption<Record<string, string>>()),
  /** Reported in the status, and without effect: every bucket is on disk, which also meets the guarantees of `memory`. */
  storage,
  /** Reported in the status, and without effect. */
  compression: anySetting<boolean>(),
  /** Accepted and ignored: it only permits stale reads, and every read is linearizable. */
  allow_direct: anySetting<boolean>(),
  /** For how many milliseconds the marker of an expiry is shown. A sharded bucket has no markers. */
  markerTTL: orNull(integerAtLeast(-1)),
  /** The quota in bytes; -1 or 0 means no limit. A sharded bucket divides it among its shards. */
  max_bytes: byteLimit,
  /** Refused when a bucket is created. */
  placement: streamSetting,
  /** Refused when a bucket is created. */
  republish: streamSetting,
  /** Refused when a bucket is created. */
  mirror: streamSetting,
  /** Refused when a bucket is created. */
  sources: orNull(optionKind<unknown[]>('a list', Array.isArray)),
};

const ringraftBucketOptions = {
  /**
   * `ordered` gives a new bucket one sequence of revisions and delete markers, as in JetStream. It then lies in one shard. The
   * default is `ordered`.
   */
  kind: oneOf(['sharded', 'ordered']),
};

/** The aliases that `nats` 2 has for `max_bytes`, `placement` and `storage`. */
const aliasBucketOptions = { maxBucketSize: byteLimit, placementCluster: text, backingStore: storage };

const putOptions = {
  /** The key must have this revision. 0: it must not exist. */
  previousSeq: restricting(revision, 'no condition'),
  /** The timeout in milliseconds. */
  timeout,
};

const getOptions = {
  /** The revision to read. 0 means the newest. */
  revision: orNull(revision),
};

const deleteOptions = {
  /** The key must have this revision. 0 is no condition, as in `@nats-io/kv`. */
  previousSeq: restricting(revision, 'no condition'),
};

const purgeOptions = {
  ...deleteOptions,
  /** How long the marker stays in an ordered bucket, such as `90s`. Other buckets have no markers. */
  ttl: anySetting<string>(),
};

const purgeBucketOptions = {
  /** The subject of the keys to purge, such as `$KV.orders.eu.>`. */
  filter: restricting(optionKinds.text, 'all keys'),
};

const historyOptions = {
  /** The keys to include. `*` matches one token and `>` all remaining tokens. */
  key: restricting(filter, 'all keys'),
  /** Omits the values. */
  headers_only: flag,
};

const watchOptions = {
  ...historyOptions,
  ignoreDeletes: flag,
  include: orNull(oneOf(Object.values(KvWatchInclude))),
  /** The first revision to deliver. Refused above 0 unless the bucket is ordered. */
  resumeFromRevision: orNull(revision),
  /** Called once, after the entries that existed at the start. */
  initializedFn: callbackOption<() => void>(),
};

/** A write refuses names that no call has, because they could be meant as a condition. */
const otherCallOptionNames = Object.keys({ ...bucketOptions, ...watchOptions });
const refusedFilterOptions = describeAllAs(
  ['filter', 'prefix'],
  refusedOption('cannot select keys: use the option key'),
);

/** The options of each call, by its name. For `update`, `purgeDeletes` and `keys` they are positional arguments. */
export const knownKvOptions = {
  Kvm: knownOptions(kvmOptions),
  bucket: knownOptions({ ...bucketOptions, ...aliasBucketOptions, ...ringraftBucketOptions }),
  put: knownOptions({
    ...optionsIgnoredBy(
      'put',
      otherCallOptionNames.filter((name) => name !== 'ttl'),
    ),
    ...putOptions,
  }),
  update: knownOptions({ revision, timeout }, 'argument'),
  get: knownOptions(getOptions),
  delete: knownOptions({ ...optionsIgnoredBy('delete', otherCallOptionNames), ...deleteOptions }),
  purge: knownOptions({ ...optionsIgnoredBy('purge', otherCallOptionNames), ...purgeOptions }),
  purgeBucket: knownOptions({
    ...describeAllAs(['seq', 'keep'], refusedOption('is not supported: only whole keys are purged')),
    ...purgeBucketOptions,
  }),
  purgeDeletes: knownOptions(
    { olderMillis: optionKind<number>('a number', (value) => typeof value === 'number' && !Number.isNaN(value)) },
    'argument',
  ),
  keys: knownOptions({ filter }, 'argument'),
  history: knownOptions({
    ...refusedFilterOptions,
    ...optionsIgnoredBy('history', Object.keys(watchOptions)),
    ...historyOptions,
  }),
  watch: knownOptions({ ...refusedFilterOptions, ...watchOptions }),
} satisfies Record<string, KnownOptions>;

/** Returns a copy. Throws a `JetStreamApiError` that names the first unknown or mistyped option. */
export function validateOptions<Options extends object>(options: Options, schema: KnownOptions): Options {
  try {
    return { ...checkedOptions(options, schema) };
  } catch (error) {
    throw isRingraftError(error) ? new JetStreamApiError(error) : error;
  }
}

/** The exported types have the same modifiers as the types of the same name in `@nats-io/kv`. */
type Writable<Options> = { -readonly [Name in keyof Options]: Options[Name] };
type AllOf<Description> = Writable<Required<ExactOptionsOf<Description>>>;

export type KvmOptions = OptionsOf<typeof kvmOptions>;
export type KvOptions = AllOf<typeof bucketOptions> & Writable<ExactOptionsOf<typeof ringraftBucketOptions>>;
export type KvPutOptions = AllOf<typeof putOptions>;
export type KvDeleteOptions = AllOf<typeof deleteOptions>;
export type KvPurgeOptions = AllOf<typeof purgeOptions>;
export type KvWatchOptions = Writable<ExactOptionsOf<typeof watchOptions>>;

/** The defaults of `@nats-io/kv`, for programs that spread them into their options. */
export const defaultBucketOpts = (): Partial<KvOptions> => ({
  history: 1,
  replicas: 1,
  storage: 'file',
  max_bytes: -1,
  maxValueSize: -1,
  timeout: 2000,
  codec: NoopKvCodecs(),
});

/** What each call takes: every option may be absent. `previousSeq`, `key` and `filter` must not be `undefined`. */
export type OptionsOfCall = {
  readonly bucket: OptionsOf<typeof bucketOptions & typeof aliasBucketOptions & typeof ringraftBucketOptions>;
  readonly put: OptionsOf<typeof putOptions>;
  readonly get: OptionsOf<typeof getOptions>;
  readonly delete: OptionsOf<typeof deleteOptions>;
  readonly purge: OptionsOf<typeof purgeOptions>;
  readonly purgeBucket: OptionsOf<typeof purgeBucketOptions>;
  readonly history: OptionsOf<typeof historyOptions>;
  readonly watch: OptionsOf<typeof watchOptions>;
};
