/** The options of a store's calls: their descriptions, the types that follow from them, and their translation for the clients below. */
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
  consistencies,
  type FindOptions,
  type Key,
  type ReadOptions,
  type ScanOptions,
  timeLeft,
  toBytes,
  type WriteOptions,
} from '../direct/index.js';

/** Milliseconds, or as people write it: `'90s'`, `'1h30m'`, `'2 days'`. */
export type Duration = number | string;

const { flag, number, text, textOrBytes, signal, bucketKey, bucketValue } = optionKinds;

export const duration = optionKind<Duration>(
  "a duration, such as 500 (milliseconds) or '1h30m'",
  (value) => number.accepts(value) || (typeof value === 'string' && durationOf(value) !== undefined),
);

type Lease = { readonly name: string; readonly revision: number };

const lease = optionKind<Lease>('a lease, as bucket.lease gives it', (value) => {
  if (!anObject().accepts(value)) return false;
  const { name, revision } = value as Partial<Lease>;
  return textOrBytes.accepts(name) && (revision === undefined || number.accepts(revision));
});

export const calling = {
  /** For the call with all its retries. Default: that of the store. */
  timeout: duration,
  /** Ends the waiting. A write that was sent may still take effect: the error says `happened: 'unknown'`. */
  signal,
};

/** Of leaderless buckets alone. */
const leaderless = {
  /** The field of a map. */
  field: textOrBytes,
  /** Whether it is an error when fewer of the key's own replicas take part than were asked for. Default: as the bucket says. */
  strict: flag,
};

const reading = {
  ...calling,
  ...leaderless,
  /** Default: that of the bucket. */
  consistency: oneOf(consistencies),
  /** Level `quorum`, and leaderless buckets: replicas that must answer. Default: a majority. */
  readQuorum: number,
  /** Level `one`: the maximum age of the value. */
  maxStaleness: duration,
  /** Without a leader, fall back to the best level that can be read. Default: the bucket's mode. */
  available: flag,
};

const versions = {
  ...reading,
  /** Of `get`: the value that the write of this revision left; NOT_FOUND where it is not kept. Of `history`: no version is newer. */
  revision: number,
};

const changing = {
  ...calling,
  ...leaderless,
  /** Makes the write idempotent: it takes effect once however often, and by whichever client, it is sent with this id. */
  requestId: text,
  /** Leaderless buckets: the causal context of an earlier response. The write replaces exactly the values that it covers. */
  context: text,
  /** Leaderless buckets: nodes that must have the write before it is acknowledged. */
  writeQuorum: number,
};

export const conditions = { ifAbsent: flag, ifRevision: number, ifValue: bucketValue };

export const expiring = {
  /** How long the key lives from now. Default: the bucket's TTL, as a rule none. */
  ttl: duration,
};

const attaching = {
  /** What `bucket.lease` gave: the key ends with it. Rejects with LEASE_OVER, and writes nothing, if the lease has ended. */
  lease,
};

const purging = {
  /** Removes all versions of the key too, also of a key that was deleted before. */
  purge: flag,
};

const updating = {
  ...calling,
  ...leaderless,
  ...expiring,
  /** The value to change if there is no such key. Without one that is NOT_FOUND. */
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
  /** From this key on. */
  gte: bucketKey,
  /** Before this key. */
  lt: bucketKey,
};

const listing = { ...ranging, reverse: flag, limit: number };

const scanning = {
  ...listing,
  /** Entries say when they expire. */
  withExpiry: flag,
};

const ranking = {
  ...selecting,
  /** From the greatest value to the least. */
  reverse: flag,
};

const finding = {
  ...ranking,
  limit: number,
  /** Continues where `onMore` said. */
  after: text,
  /** Called with the value for `after` when there are more entries than `limit`. */
  onMore: callback<(after: string) => void>(),
};

const leasing = {
  /** A holder that is gone for this long loses it. Default: 10 s. */
  ttl: duration,
};

const locking = {
  ...leasing,
  /** How long to wait while another client holds it. Default: as long as it takes. */
  wait: duration,
  /** Ends the waiting. */
  signal,
};

const creating = { ...changing, ...expiring, ...attaching };
const merging = { ...changing, ...expiring };
const removing = { ...changing, ...conditions };
const modifying = { ...removing, ...expiring };
const storing = { ...modifying, ...attaching };
const deleting = { ...removing, ...purging };

const onDecodeError = callback<(error: RingraftError) => unknown>();

const watching = {
  /** Keys with this prefix. Default: the whole bucket. */
  prefix: bucketKey,
  /** This key alone. */
  key: bucketKey,
  /** Resume at the `since` of an earlier watch of the same keys. Without it the existing entries come first. */
  since: text,
  /** Ends the watch. */
  signal,
  /** Called for a key or value that its codec cannot decode, and the loop goes on. Without it the loop throws that error. */
  onDecodeError,
};

const replicating = <Change>() => ({
  /** Keys with this prefix. Default: the whole bucket. */
  prefix: bucketKey,
  /** Called for each change once the copy has it, and first for the existing entries. */
  onChange: callback<(change: Change) => void>(),
  /** Called instead of `onChange` for a key or value that its codec cannot decode. Iterating the copy then skips that entry. */
  onDecodeError,
});

export type CallOptions = OptionsOf<typeof calling>;
/** Of leaderless buckets alone. */
export type LeaderlessCallOptions = OptionsOf<typeof leaderless>;
export type GetOptions = OptionsOf<typeof reading>;
export type VersionOptions = OptionsOf<typeof versions>;
export type PurgeOptions = OptionsOf<typeof purging>;
export type ChangeOptions = OptionsOf<typeof changing>;
export type TtlOptions = OptionsOf<typeof expiring>;
export type HangingOptions = OptionsOf<typeof attaching>;
/** One at most. They are decided when the write is applied. */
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
  throw new RingraftError('BAD_REQUEST', `not a duration: ${shown}; write 500, '90s' or '1h30m'`);
}

/** Options that are undefined count as absent, for the clients below as well. */
type Given = CallOptions &
  HangingOptions &
  VersionOptions &
  PurgeOptions &
  ChangeOptions &
  TtlOptions &
  Omit<Conditions<unknown>, 'ifValue'>;

/** Of calls that ask for nothing particular: one object for all of them. */
const none: ReadOptions & WriteOptions = Object.freeze({});

export function readOptionsOf(options: VersionOptions | undefined, kinds = known.get): ReadOptions {
  if (options === undefined) return none;
  return translated(checkedOptions(options, kinds));
}

export function writeOptionsOf<Value>(
  options: (PutOptions<Value> & PurgeOptions) | undefined,
  kinds: KnownOptions,
  encode: (value: Value) => Key,
): WriteOptions {
  if (options === undefined) return none;
  const { ifValue, ...others } = checkedOptions(options, kinds);
  if (ifValue === undefined) return translated(others);
  return { ...translated(others), ifValue: toBytes(encode(ifValue), 'value of ifValue') };
}

function translated({ timeout, maxStaleness, ttl, lease, signal: _, ...same }: Given): ReadOptions & WriteOptions {
  return {
    ...(same as ReadOptions & WriteOptions),
    ...(timeout === undefined ? {} : { timeoutMs: millisecondsOf(timeout) }),
    ...(maxStaleness === undefined ? {} : { maxStalenessMs: millisecondsOf(maxStaleness) }),
    ...(ttl === undefined ? {} : { ttlMs: millisecondsOf(ttl) }),
    ...(lease === undefined ? {} : { lease: lease.name, leaseRevision: lease.revision }),
  };
}

export function scanOptionsOf<Bound>(
  options: EntryListOptions<Bound> & FoundListOptions<Bound>,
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
    ...(signal === undefined ? {} : { [timeLeft]: () => (signal.aborted ? 0 : Number.POSITIVE_INFINITY) }),
    ...(timeout === undefined ? {} : { timeoutMs: millisecondsOf(timeout) }),
  };
}
