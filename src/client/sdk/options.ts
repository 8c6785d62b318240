/**
 * The options of the SDK's calls: their descriptions, the types derived from them, and their translation for the
 * underlying clients.
 */
import {
  anObject,
  callback,
  checkedOptions,
  described,
  durationOf,
  type KnownOptions,
  knownOptions,
  type OptionsOf,
  oneOf,
  optionKind,
  optionKinds,
  RingraftError,
} from '../../base/index.js';
import {
  abortSignal,
  consistencies,
  type FindOptions,
  filtering,
  type Key,
  noOptions,
  type ReadOptions,
  resumedAfter,
  type ScanOptions,
  toBytes,
  untilAborted,
  type WriteOptions,
} from '../core/index.js';

/** A number of milliseconds, or text such as `'90s'`, `'1h30m'` or `'2 days'`. */
export type Duration = number | string;

const { flag, number, text, textOrBytes, signal, bucketKey, bucketValue } = optionKinds;

export const duration = optionKind<Duration>(
  "a duration, such as 500 (milliseconds) or '1h30m'",
  (value) => number.accepts(value) || (typeof value === 'string' && durationOf(value) !== undefined),
);

type Lease = { readonly name: string; readonly revision: number };

const lease = optionKind<Lease>('a lease returned by bucket.lease', (value) => {
  if (!anObject().accepts(value)) return false;
  const { name, revision } = value as Partial<Lease>;
  return textOrBytes.accepts(name) && (revision === undefined || number.accepts(revision));
});

export const calling = {
  /** Timeout of the call, including all retries. Default: the store's timeout. */
  timeout: duration,
  /** Aborts the call. A write that was sent may still take effect, and its error has `happened: 'unknown'`. */
  signal,
};

/** Options for leaderless buckets only. */
const leaderless = {
  /** The field to read or write, if the value is a map. */
  field: textOrBytes,
  /** Strict quorum: fail if fewer of the key's own replicas take part than requested. Default: the bucket's setting. */
  strict: flag,
};

const reading = {
  ...calling,
  ...leaderless,
  /** The consistency level of the read. Default: the bucket's level. */
  consistency: oneOf(consistencies),
  /**
   * The number of replicas that must respond. Default: a majority at level `quorum`, and the bucket's setting if it is
   * leaderless.
   */
  readQuorum: number,
  /** Level `one`: the maximum age of the value. */
  maxStaleness: duration,
  /** Without a leader, fall back to the strongest level that can be served. Default: the bucket's mode. */
  available: flag,
};

const versions = {
  ...reading,
  /**
   * For `get`: reads the version with this revision, or rejects with NOT_FOUND if it is not retained. For `history`:
   * the newest revision to return.
   */
  revision: number,
};

const changing = {
  ...calling,
  ...leaderless,
  /** Makes the write idempotent: it takes effect once however often, and by whichever client, it is sent with this id. */
  requestId: text,
  /** Leaderless buckets: the causal context of an earlier response. The write replaces exactly the values that it covers. */
  context: text,
  /** Leaderless buckets: the number of nodes that must have the write before it is acknowledged. */
  writeQuorum: number,
};

export const conditions = { ifAbsent: flag, ifRevision: number, ifValue: bucketValue };

export const expiring = {
  /** The key's TTL, counted from now. Default: the bucket's TTL, if it has one. */
  ttl: duration,
};

export const keeping = {
  /**
   * An existing key keeps its expiry time, or its lack of one. `ttl` and the bucket's TTL then apply only if the write
   * creates the key. Not for leaderless buckets.
   */
  keepTtl: flag,
};

const attaching = {
  /**
   * A lease from `bucket.lease`. The key is deleted when the lease ends. If it has already ended, the write fails with
   * LEASE_OVER.
   */
  lease,
};

const purging = {
  /** Also removes all versions of the key, even if the key is already deleted. */
  purge: flag,
};

const updating = {
  ...calling,
  ...leaderless,
  ...expiring,
  ...keeping,
  /**
   * Makes the update idempotent: one call with this id changes the key, and a repeated call returns that call's result.
   * Not for leaderless buckets.
   */
  requestId: text,
  /** The value to start from if the key does not exist. Without it, a missing key fails with NOT_FOUND. */
  initial: bucketValue,
};

const selecting = {
  ...calling,
  prefix: bucketKey,
  available: flag,
  consistency: oneOf(['linearizable', 'one']),
};

const ranging = {
  ...selecting,
  ...filtering,
  /** The lower bound of the keys, inclusive. */
  gte: bucketKey,
  /** The upper bound of the keys, exclusive. */
  lt: bucketKey,
  /**
   * Reads all keys as of one moment between the call and the first result. It pauses the cluster's writes briefly, and
   * fails with SNAPSHOT_LOST rather than mix two moments.
   */
  snapshot: flag,
};

const listing = {
  ...ranging,
  reverse: flag,
  limit: number,
  /** Continues after this key, the last one of the previous page. With `reverse`, it continues before it. */
  after: bucketKey,
};

const scanning = {
  ...listing,
  /** Reports each entry's expiry time. */
  withExpiry: flag,
};

const ranking = {
  ...selecting,
  /** Orders from the greatest indexed value to the smallest. */
  reverse: flag,
};

const finding = {
  ...ranking,
  limit: number,
  /** The continuation token that `onMore` received. */
  after: text,
  /** Called with the value for `after` when there are more entries than `limit`. */
  onMore: callback<(after: string) => void>(),
};

const leasing = {
  /** The lease expires if its holder does not renew it for this long. Default: 10 s. */
  ttl: duration,
};

const locking = {
  ...leasing,
  /** How long to wait while another client holds the lock. Default: indefinitely. */
  wait: duration,
  /** Aborts the wait. */
  signal,
};

const creating = { ...changing, ...expiring, ...attaching };
const merging = { ...changing, ...expiring };
const removing = { ...changing, ...conditions };
const modifying = { ...removing, ...expiring, ...keeping };
const storing = { ...modifying, ...attaching };
const deleting = { ...removing, ...purging };

const onDecodeError = callback<(error: RingraftError) => unknown>();

const watching = {
  /** Watches the keys with this prefix. Default: the whole bucket. */
  prefix: bucketKey,
  ...filtering,
  /** Watches only this key. */
  key: bucketKey,
  /** Resume at the `since` of an earlier watch of the same keys. Without it the existing entries come first. */
  since: text,
  /** Ordered buckets: begin with the change that follows this revision, instead of the existing entries. */
  afterRevision: number,
  /** Ends the watch. */
  signal,
  /**
   * Called for a key or value that its codec cannot decode, and the loop continues. Without it the loop throws that
   * error.
   */
  onDecodeError,
};

const replicating = <Change>() => ({
  /** Copies the keys with this prefix. Default: the whole bucket. */
  prefix: bucketKey,
  ...filtering,
  /** Called for each change once the copy has it, and first for the existing entries. */
  onChange: callback<(change: Change) => void>(),
  /** Called instead of `onChange` for a key or value that its codec cannot decode. Iterating the copy then skips that entry. */
  onDecodeError,
});

export type CallOptions = OptionsOf<typeof calling>;
/** Options for leaderless buckets only. */
export type LeaderlessCallOptions = OptionsOf<typeof leaderless>;
export type GetOptions = OptionsOf<typeof reading>;
export type VersionOptions = OptionsOf<typeof versions>;
export type PurgeOptions = OptionsOf<typeof purging>;
export type ChangeOptions = OptionsOf<typeof changing>;
export type TtlOptions = OptionsOf<typeof expiring>;
export type HangingOptions = OptionsOf<typeof attaching>;
/** The conditions of a write. At most one may be given, and it is evaluated when the write is applied. */
export type Conditions<Value> = OptionsOf<typeof conditions, never, Value>;
export type CreateOptions = OptionsOf<typeof creating>;
export type MergeOptions = OptionsOf<typeof merging>;
export type RemoveOptions<Value> = OptionsOf<typeof removing, never, Value>;
export type ModifyOptions<Value> = OptionsOf<typeof modifying, never, Value>;
export type PutOptions<Value> = OptionsOf<typeof storing, never, Value>;
export type DeleteOptions<Value> = OptionsOf<typeof deleting, never, Value>;
export type UpdateOptions<Value> = OptionsOf<typeof updating, never, Value>;
export type RangeOptions<Key> = OptionsOf<typeof ranging, Key>;
export type ListOptions<Key> = OptionsOf<typeof listing, Key>;
export type EntryListOptions<Key> = OptionsOf<typeof scanning, Key>;
export type FoundRangeOptions<Key> = OptionsOf<typeof ranking, Key>;
export type FoundListOptions<Key> = OptionsOf<typeof finding, Key>;
export type WatchOptions<Key = string> = OptionsOf<typeof watching, Key>;
export type ReplicatingOptions<Change, Key> = OptionsOf<ReturnType<typeof replicating<Change>>, Key>;
export type LeaseOptions = OptionsOf<typeof leasing>;
export type LockOptions = OptionsOf<typeof locking>;

export const known = {
  get: knownOptions(reading),
  versions: knownOptions(versions),
  put: knownOptions(modifying),
  store: knownOptions(storing),
  create: knownOptions(creating),
  lease: knownOptions(leasing),
  lock: knownOptions(locking),
  merge: knownOptions(merging),
  change: knownOptions(changing),
  update: knownOptions(updating),
  remove: knownOptions(removing),
  delete: knownOptions(deleting),
  together: knownOptions(calling),
  count: knownOptions(ranging),
  keys: knownOptions(listing),
  scan: knownOptions(scanning),
  find: knownOptions(finding),
  findRange: knownOptions(ranking),
  watch: knownOptions(watching),
  replica: knownOptions(replicating<unknown>()),
  fresh: knownOptions(calling),
} satisfies Record<string, KnownOptions>;

export function millisecondsOf(given: Duration): number {
  const ms = typeof given === 'string' ? durationOf(given) : given;
  if (number.accepts(ms)) return Math.round(ms as number);
  const shown = typeof given === 'string' ? JSON.stringify(given) : described(given);
  throw new RingraftError(
    'BAD_REQUEST',
    `invalid duration: ${shown}; use milliseconds, or a string such as '90s' or '1h30m'`,
  );
}

/** An undefined option counts as absent, in the underlying clients too. */
type Given = CallOptions &
  HangingOptions &
  VersionOptions &
  PurgeOptions &
  ChangeOptions &
  TtlOptions &
  Omit<Conditions<unknown>, 'ifValue'>;

export function readOptionsOf(options: VersionOptions | undefined, kinds = known.get): ReadOptions {
  if (options === undefined) return noOptions;
  return translated(checkedOptions(options, kinds));
}

export function writeOptionsOf<Value>(
  options: (PutOptions<Value> & PurgeOptions) | undefined,
  kinds: KnownOptions,
  encode: (value: Value) => Key,
): WriteOptions {
  if (options === undefined) return noOptions;
  const { ifValue, ...others } = checkedOptions(options, kinds);
  if (ifValue === undefined) return translated(others);
  return { ...translated(others), ifValue: toBytes(encode(ifValue), 'value of ifValue') };
}

/** The `timeout` of a call as the option of the underlying clients. */
export const timeoutOf = ({ timeout }: CallOptions): { readonly timeoutMs?: number } =>
  timeout === undefined ? {} : { timeoutMs: millisecondsOf(timeout) };

/** Like `timeoutOf`, with the call's `signal`. */
export const limitsOf = ({ timeout, signal }: CallOptions): Pick<ReadOptions, 'timeoutMs'> =>
  translated({ timeout, signal });

function translated({ timeout, maxStaleness, ttl, lease, signal, ...same }: Given): ReadOptions & WriteOptions {
  return {
    ...(same as ReadOptions & WriteOptions),
    ...timeoutOf({ timeout }),
    ...(signal === undefined ? {} : { [abortSignal]: signal }),
    ...(maxStaleness === undefined ? {} : { maxStalenessMs: millisecondsOf(maxStaleness) }),
    ...(ttl === undefined ? {} : { ttlMs: millisecondsOf(ttl) }),
    ...(lease === undefined ? {} : { lease: lease.name, leaseRevision: lease.revision }),
  };
}

export function scanOptionsOf<Bound>(
  options: Omit<EntryListOptions<Bound>, 'after'> & Omit<FoundListOptions<Bound>, 'after'>,
  kinds: KnownOptions,
  encode: (key: Bound) => Key,
): ScanOptions & FindOptions {
  const { prefix, gte, lt, timeout, signal, ...same } = checkedOptions(options, kinds);
  const bound = (name: string, key: Bound | undefined) =>
    key === undefined ? {} : { [name]: toBytes(encode(key), `key of ${name}`) };
  return {
    ...(same as ScanOptions & FindOptions),
    ...bound('prefix', prefix),
    ...bound('gte', gte),
    ...bound('lt', lt),
    ...untilAborted(signal),
    ...timeoutOf({ timeout }),
  };
}

/** Like `scanOptionsOf` for `scan` and `keys`, whose `after` is a key that narrows the range. */
export function listOptionsOf<Bound>(
  options: EntryListOptions<Bound>,
  kinds: KnownOptions,
  encode: (key: Bound) => Key,
): ScanOptions {
  const { after, ...others } = checkedOptions(options, kinds);
  const asked = scanOptionsOf(others, kinds, encode);
  return after === undefined ? asked : resumedAfter(asked, toBytes(encode(after), 'key of after'));
}
