/** The options of every call of `ringraft/kv`, named as in `@nats-io/kv` and `nats` 2. Checks and types both come from these descriptions. */
import {
  anObject,
  callback,
  checkedOptions,
  type ExactOptionsOf,
  isRingraftError,
  type KnownOptions,
  knownOptions,
  messageTtlOf,
  type OptionKind,
  type OptionsOf,
  oneOf,
  optionKind,
  optionKinds,
  orNull,
} from '../../base/index.js';
import { isCodecs, type KvCodecs } from './codecs.js';
import { JetStreamApiError } from './errors.js';

export const KvWatchInclude = { LastValue: '', AllHistory: 'history', UpdatesOnly: 'updates' } as const;
export type KvWatchInclude = (typeof KvWatchInclude)[keyof typeof KvWatchInclude];

/** As Go writes durations, or a whole number of seconds. undefined: it is neither. */
export function ttlMsOf(ttl: unknown): number | undefined {
  if (typeof ttl !== 'string' && typeof ttl !== 'number') return undefined;
  return messageTtlOf(String(ttl));
}

const wholeNumber = (min: number): OptionKind<number> =>
  optionKind(`a whole number from ${min} on`, (value) => Number.isSafeInteger(value) && (value as number) >= min);

/** A number that is sent in a header. Its digits, as a program has them from a URL or the environment, mean the same. */
const headerNumber = (is: string, min: number): OptionKind<number> =>
  optionKind(
    is,
    (value) =>
      ['number', 'bigint', 'string'].includes(typeof value) && /^\d+$/.test(String(value)) && Number(value) >= min,
  );

const flag = orNull(optionKinds.flag);
const text = orNull(optionKinds.text);
const count = orNull(wholeNumber(0));
const byteLimit = orNull(wholeNumber(-1));
const revision = headerNumber('a revision, which is a whole number', 0);
const timeout = orNull(headerNumber('a whole number of milliseconds from 1 on', 1));
const storage = orNull<string>(oneOf(['file', 'memory']));
const streamSetting: OptionKind = orNull(optionKinds.object);

const isText = optionKinds.text.accepts;
const filter = optionKind<string | string[]>(
  'text or a list of texts',
  (value) => isText(value) || (Array.isArray(value) && Array.from(value).every(isText)),
);

const kvmOptions = {
  /** First token of the cluster's public subjects: its `subjectPrefix`. */
  prefix: optionKind<string>(
    'subject tokens without wildcards',
    (value) => typeof value === 'string' && /^[^\s.*>]+(\.[^\s.*>]+)*$/.test(value),
  ),
  /** Needed by `create`, `list`, `status` and `destroy` where several clusters share the servers. */
  cluster: optionKinds.text,
};

const bucketOptions = {
  /** Milliseconds, of each request. */
  timeout,
  codec: optionKind<KvCodecs>('{ key, value }, each with the functions encode and decode', isCodecs),
  /** `create` opens the bucket without making it. */
  bindOnly: flag,
  /** Refused unless it is `KV_` and the bucket's name: no other stream can be read. */
  streamName: text,
  /** Versions of a value that are kept, 64 at most. */
  history: count,
  /** Milliseconds. */
  ttl: count,
  /** -1: the limit of the nodes. */
  maxValueSize: byteLimit,
  /** Every bucket has the replicas of its cluster. More than these are refused. */
  replicas: count,
  /** Accepted: a label that no call returns. It is not stored. */
  description: text,
  /** Accepted: labels that no call returns. They are not stored. */
  metadata: orNull(anObject<Record<string, string>>()),
  /** Accepted: every bucket is on disk, which gives what `memory` promises too. */
  storage,
  /** Accepted: it changes no result. */
  compression: flag,
  /** Accepted: it permits stale reads, and every read is linearizable. */
  allow_direct: flag,
  /** Accepted: every bucket allows a TTL for each key, and shows no delete markers. */
  markerTTL: count,
  /** Refused when a bucket is made, unless it is -1 or 0: no limit. */
  max_bytes: byteLimit,
  /** Refused when a bucket is made. */
  placement: streamSetting,
  /** Refused when a bucket is made. */
  republish: streamSetting,
  /** Refused when a bucket is made. */
  mirror: streamSetting,
  /** Refused when a bucket is made. */
  sources: orNull(optionKind<unknown[]>('a list', Array.isArray)),
};

/** The names that `nats` 2 has besides, for `max_bytes`, `placement` and `storage`. */
const olderBucketOptions = { maxBucketSize: byteLimit, placementCluster: text, backingStore: storage };

const putOptions = {
  /** The key must have this revision. 0: it must not exist. */
  previousSeq: revision,
  /** Milliseconds. */
  timeout,
};

const getOptions = {
  /** The version that this write left. 0: the newest. */
  revision: orNull(revision),
};

const deleteOptions = {
  /** The key must have this revision. 0 is no condition, as in `@nats-io/kv`. */
  previousSeq: orNull(revision),
};

const purgeOptions = {
  ...deleteOptions,
  /** Accepted: how long the marker of a purged key stays in JetStream. Here a purge leaves none. */
  ttl: orNull(
    optionKind<string>(
      'a duration such as 90s, 1h30m or seconds',
      (value) => value === '' || value === 'never' || ttlMsOf(value) !== undefined,
    ),
  ),
};

const historyOptions = {
  /** Keys, with `*` for a token and `>` for all that follow. */
  key: filter,
  /** Values are left out. */
  headers_only: flag,
};

const watchOptions = {
  ...historyOptions,
  ignoreDeletes: flag,
  include: orNull(oneOf(Object.values(KvWatchInclude))),
  /** Refused unless it is 0: revisions of two keys have no order. */
  resumeFromRevision: orNull(revision),
  /** Called once, after the entries that were there at the start. */
  initializedFn: callback<() => void>(),
};

/** The options of each call, by its name. For `update` and `keys` they are positional arguments. */
export const knownKvOptions = {
  Kvm: knownOptions(kvmOptions),
  bucket: knownOptions({ ...bucketOptions, ...olderBucketOptions }),
  put: knownOptions(putOptions),
  update: knownOptions({ revision, timeout }, 'argument'),
  get: knownOptions(getOptions),
  delete: knownOptions(deleteOptions),
  purge: knownOptions(purgeOptions),
  keys: knownOptions({ filter }, 'argument'),
  history: knownOptions(historyOptions),
  watch: knownOptions(watchOptions),
} satisfies Record<string, KnownOptions>;

/** Throws a `JetStreamApiError` that names the first unknown or mistyped option. */
export function checked<Options extends object>(options: Options, known: KnownOptions): Options {
  try {
    return checkedOptions(options, known);
  } catch (error) {
    throw isRingraftError(error) ? new JetStreamApiError(error) : error;
  }
}

/** The exported types have the modifiers of their namesakes in `@nats-io/kv`. */
type Writable<Options> = { -readonly [Name in keyof Options]: Options[Name] };
type AllOf<Description> = Writable<Required<ExactOptionsOf<Description>>>;

export type KvmOptions = ExactOptionsOf<typeof kvmOptions>;
export type KvOptions = AllOf<typeof bucketOptions>;
export type KvPutOptions = AllOf<typeof putOptions>;
export type KvDeleteOptions = AllOf<typeof deleteOptions>;
export type KvPurgeOptions = AllOf<typeof purgeOptions>;
export type KvWatchOptions = Writable<ExactOptionsOf<typeof watchOptions>>;

/** What each call takes: every option may be absent or `undefined`. */
export type OptionsOfCall = {
  readonly Kvm: OptionsOf<typeof kvmOptions>;
  readonly bucket: OptionsOf<typeof bucketOptions & typeof olderBucketOptions>;
  readonly put: OptionsOf<typeof putOptions>;
  readonly get: OptionsOf<typeof getOptions>;
  readonly delete: OptionsOf<typeof deleteOptions>;
  readonly purge: OptionsOf<typeof purgeOptions>;
  readonly history: OptionsOf<typeof historyOptions>;
  readonly watch: OptionsOf<typeof watchOptions>;
};
