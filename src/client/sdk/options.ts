/**
 * The options of the SDK's calls: their descriptions, the types derived from them, and their translation for the
 * underlying clients.
 */

import {
  callbackOption,
  checkedOptions,
  describeValue,
  type KnownOptions,
  knownOptions,
  type OptionsOf,
  objectOption,
  oneOf,
  optionKind,
  optionKinds,
  RingraftError,
  restricting,
  tryParseDuration,
} from '../../base/index.js';
import {
  abortableScanOptions,
  abortSignal,
  type FindOptions,
  filterOptionKinds,
  type Key,
  noOptions,
  type ReadOptions,
  type RequestOptionKinds,
  resumedAfter,
  type ScanOptions,
  sdkOptionKinds,
  sdkWriteFlagKinds,
  toBytes,
  type WriteOptions,
} from '../../protocol/calls/index.js';
import type { OperationName, OptionNameOf } from '../../protocol/operations/index.js';

/** A number of milliseconds, or text such as `'90s'`, `'1h30m'` or `'2 days'`. */
export type Duration = number | string;

const { flag, number, text, textOrBytes, signal, bucketKey, bucketValue } = optionKinds;

export const duration = optionKind<Duration>(
  "a duration, such as 500 (milliseconds) or '1h30m'",
  (value) => number.accepts(value) || (typeof value === 'string' && tryParseDuration(value) !== undefined),
);

export type Lease = { readonly name: string; readonly revision: number };

const lease = optionKind<Lease>('a lease returned by bucket.lease', (value) => {
  if (!objectOption().accepts(value)) return false;
  const { name, revision } = value as Partial<Lease>;
  return textOrBytes.accepts(name) && (revision === undefined || number.accepts(revision));
});

export const callOptionKinds = {
  /** Timeout of the call, including all retries. Default: the store's timeout. */
  timeout: duration,
  /** Aborts the call. A write that was sent may still take effect, and its error has `happened: 'unknown'`. */
  signal,
};

/** The options of the underlying clients that the SDK describes itself, under another name or type, or does not offer. */
const sdkOverriddenOptions = [
  'timeoutMs',
  'maxStalenessMs',
  'ttlMs',
  'lease',
  'leaseRevision',
  'ifAbsent',
  'ifRevision',
  'ifValue',
  'maxOldValueBytes',
] as const;

type OverriddenOption = (typeof sdkOverriddenOptions)[number];

/**
 * The options of a call: `ownKinds`, and those that its operation has in the table of request options. The type is an
 * intersection, because a spread would lose the table's comments in the package's declarations. `Pick` resolves
 * to a list of names there, so they need not contain the catalogue of operations.
 */
function optionKindsFor<Name extends OperationName, OwnKinds>(
  name: Name,
  ownKinds: OwnKinds,
): typeof callOptionKinds & OwnKinds & Pick<RequestOptionKinds, Exclude<OptionNameOf<Name>, OverriddenOption>> {
  const sharedKinds = Object.entries(sdkOptionKinds(name)).filter(
    ([option]) => !sdkOverriddenOptions.some((replaced) => replaced === option),
  );
  return { ...callOptionKinds, ...ownKinds, ...(Object.fromEntries(sharedKinds) as RequestOptionKinds) };
}

const stalenessOptionKinds = {
  /** Level `one`: the maximum age of the value. */
  maxStaleness: duration,
};

const getOptionKinds = optionKindsFor('exists', stalenessOptionKinds);
const versionOptionKinds = optionKindsFor('get', stalenessOptionKinds);

export const conditionOptionKinds = {
  ifAbsent: restricting(flag, 'no condition'),
  ifRevision: restricting(number, 'no condition'),
  ifValue: restricting(bucketValue, 'no condition'),
};

export const ttlOptionKinds = {
  /** The key's TTL, counted from now. Default: the bucket's TTL, if it has one. */
  ttl: duration,
};

const attachOptionKinds = {
  /**
   * A lease from `bucket.lease`. The key is deleted when the lease ends. If it has already ended, the write fails with
   * LEASE_OVER.
   */
  lease,
};

const leaderlessOptionKinds: Pick<typeof getOptionKinds, 'field' | 'strict'> = {
  field: restricting(textOrBytes, 'all keys'),
  strict: flag,
};

const ownUpdateOptionKinds = {
  ...callOptionKinds,
  ...ttlOptionKinds,
  /**
   * Makes the update idempotent: one call with this id changes the key, and a repeated call returns that call's result.
   * Not for leaderless buckets.
   */
  requestId: text,
  /** The value to start from if the key does not exist. Without it, a missing key fails with NOT_FOUND. */
  initial: bucketValue,
};

/** Like `incr`, an update always keeps the key's lifetime. */
const updateOptionKinds = Object.assign({}, ownUpdateOptionKinds, leaderlessOptionKinds, sdkWriteFlagKinds('incr'));

const selectingKey = restricting(bucketKey, 'all keys');
const boundKey = restricting(bucketKey, 'no bound');

const selectionOptionKinds = {
  ...callOptionKinds,
  prefix: selectingKey,
  available: flag,
  consistency: oneOf(['linearizable', 'one']),
};

const rangeOptionKinds = {
  ...selectionOptionKinds,
  ...filterOptionKinds,
  /** The lower bound of the keys, inclusive. */
  gte: boundKey,
  /** The upper bound of the keys, exclusive. */
  lt: boundKey,
  /**
   * Reads all keys as of one moment between the call and the first result. It pauses the cluster's writes briefly, and
   * fails with SNAPSHOT_LOST rather than mix two moments.
   */
  snapshot: flag,
};

const listOptionKinds = {
  ...rangeOptionKinds,
  reverse: flag,
  limit: number,
  /** Continues after this key, the last one of the previous page. With `reverse`, it continues before it. */
  after: bucketKey,
};

const scanOptionKinds = {
  ...listOptionKinds,
  /** Reports each entry's expiry time. */
  withExpiry: flag,
};

const rankOptionKinds = {
  ...selectionOptionKinds,
  /** Orders from the greatest indexed value to the smallest. */
  reverse: flag,
};

const findOptionKinds = {
  ...rankOptionKinds,
  limit: number,
  /** The continuation token that `onMore` received. */
  after: text,
  /** Called with the value for `after` when there are more entries than `limit`. */
  onMore: callbackOption<(after: string) => void>(),
};

const leaseOptionKinds = {
  /** The lease expires if its holder does not renew it for this long. Default: 10 s. */
  ttl: duration,
};

const lockOptionKinds = {
  ...leaseOptionKinds,
  /** How long to wait while another client holds the lock. Default: indefinitely. */
  wait: duration,
  /** Aborts the wait. */
  signal,
  /** The name that `kvctl lease ls` and the console show, of up to 200 characters. Default: the host and the pid. */
  holder: text,
};

const createOptionKinds = optionKindsFor('putIfAbsent', { ...ttlOptionKinds, ...attachOptionKinds });
const putOptionKinds = optionKindsFor('put', { ...conditionOptionKinds, ...ttlOptionKinds, ...attachOptionKinds });
const deleteOptionKinds = optionKindsFor('del', conditionOptionKinds);
/** For `incr` and `append`. */
const modifyOptionKinds = optionKindsFor('incr', { ...conditionOptionKinds, ...ttlOptionKinds });
/** For `getdel` and `touch`. */
const removeOptionKinds = optionKindsFor('getdel', conditionOptionKinds);
/** For `add`, `edit` and `enable`. */
const mergeOptionKinds = optionKindsFor('add', ttlOptionKinds);
/** For `remove` and `disable`. */
const changeOptionKinds = optionKindsFor('remove', {});

const onDecodeError = callbackOption<(error: RingraftError) => unknown>();

const watchOptionKinds = {
  /** Watches the keys with this prefix. Default: the whole bucket. */
  prefix: selectingKey,
  ...filterOptionKinds,
  /** Watches only this key. */
  key: selectingKey,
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

const replicaOptionKinds = <Change>() => ({
  /** Copies the keys with this prefix. Default: the whole bucket. */
  prefix: selectingKey,
  ...filterOptionKinds,
  /** Called for each change once the copy has it, and first for the existing entries. */
  onChange: callbackOption<(change: Change) => void>(),
  /** Called instead of `onChange` for a key or value that its codec cannot decode. Iterating the copy then skips that entry. */
  onDecodeError,
});

export type CallOptions = OptionsOf<typeof callOptionKinds>;
export type GetOptions = OptionsOf<typeof getOptionKinds>;
export type VersionOptions = OptionsOf<typeof versionOptionKinds>;
export type PurgeOptions = OptionsOf<Pick<typeof deleteOptionKinds, 'purge'>>;
export type ChangeOptions = OptionsOf<typeof changeOptionKinds>;
export type CreateOptions = OptionsOf<typeof createOptionKinds>;
export type MergeOptions = OptionsOf<typeof mergeOptionKinds>;
export type RemoveOptions<Value> = OptionsOf<typeof removeOptionKinds, never, Value>;
export type ModifyOptions<Value> = OptionsOf<typeof modifyOptionKinds, never, Value>;
/** At most one condition may be given, and it is evaluated when the write is applied. */
export type PutOptions<Value> = OptionsOf<typeof putOptionKinds, never, Value>;
export type DeleteOptions<Value> = OptionsOf<typeof deleteOptionKinds, never, Value>;
export type UpdateOptions<Value> = OptionsOf<typeof updateOptionKinds, never, Value>;
export type RangeOptions<Key> = OptionsOf<typeof rangeOptionKinds, Key>;
export type ListOptions<Key> = OptionsOf<typeof listOptionKinds, Key>;
export type EntryListOptions<Key> = OptionsOf<typeof scanOptionKinds, Key>;
export type FoundRangeOptions<Key> = OptionsOf<typeof rankOptionKinds, Key>;
export type FoundListOptions<Key> = OptionsOf<typeof findOptionKinds, Key>;
export type WatchOptions<Key = string> = OptionsOf<typeof watchOptionKinds, Key>;
export type ReplicatingOptions<Change, Key> = OptionsOf<ReturnType<typeof replicaOptionKinds<Change>>, Key>;
export type LeaseOptions = OptionsOf<typeof leaseOptionKinds>;
export type LockOptions = OptionsOf<typeof lockOptionKinds>;

export const acceptedOptions = {
  get: knownOptions(getOptionKinds),
  versions: knownOptions(versionOptionKinds),
  modify: knownOptions(modifyOptionKinds),
  put: knownOptions(putOptionKinds),
  create: knownOptions(createOptionKinds),
  lease: knownOptions(leaseOptionKinds),
  lock: knownOptions(lockOptionKinds),
  merge: knownOptions(mergeOptionKinds),
  change: knownOptions(changeOptionKinds),
  update: knownOptions(updateOptionKinds),
  remove: knownOptions(removeOptionKinds),
  delete: knownOptions(deleteOptionKinds),
  together: knownOptions(callOptionKinds),
  count: knownOptions(rangeOptionKinds),
  keys: knownOptions(listOptionKinds),
  scan: knownOptions(scanOptionKinds),
  find: knownOptions(findOptionKinds),
  findRange: knownOptions(rankOptionKinds),
  watch: knownOptions(watchOptionKinds),
  replica: knownOptions(replicaOptionKinds<unknown>()),
  fresh: knownOptions(callOptionKinds),
} satisfies Record<string, KnownOptions>;

export function millisecondsOf(input: Duration): number {
  const ms = typeof input === 'string' ? tryParseDuration(input) : input;
  if (number.accepts(ms)) return Math.round(ms as number);
  const formatted = typeof input === 'string' ? JSON.stringify(input) : describeValue(input);
  throw new RingraftError(
    'BAD_REQUEST',
    `invalid duration: ${formatted}; use milliseconds, or a string such as '90s' or '1h30m'`,
  );
}

/** An undefined option counts as absent, in the underlying clients too. */
type SdkCallOptions = VersionOptions & PurgeOptions & Omit<PutOptions<unknown>, 'ifValue'>;

export function readOptionsOf(options: VersionOptions | undefined, kinds = acceptedOptions.get): ReadOptions {
  if (options === undefined) return noOptions;
  return toClientOptions(checkedOptions(options, kinds));
}

export function writeOptionsOf<Value>(
  options: (PutOptions<Value> & PurgeOptions) | undefined,
  kinds: KnownOptions,
  encode: (value: Value) => Key,
): WriteOptions {
  if (options === undefined) return noOptions;
  const { ifValue, ...otherOptions } = checkedOptions(options, kinds);
  if (ifValue === undefined) return toClientOptions(otherOptions);
  return { ...toClientOptions(otherOptions), ifValue: toBytes(encode(ifValue), 'value of ifValue') };
}

/** The `timeout` of a call as the option of the underlying clients. */
const timeoutOf = ({ timeout }: CallOptions): { readonly timeoutMs?: number } =>
  timeout === undefined ? {} : { timeoutMs: millisecondsOf(timeout) };

/** Like `timeoutOf`, with the call's `signal`. */
export const timeoutAndSignalOf = ({ timeout, signal }: CallOptions): Pick<ReadOptions, 'timeoutMs'> =>
  toClientOptions({ timeout, signal });

function toClientOptions({
  timeout,
  maxStaleness,
  ttl,
  lease,
  signal,
  ...passThroughOptions
}: SdkCallOptions): ReadOptions & WriteOptions {
  return {
    ...(passThroughOptions as ReadOptions & WriteOptions),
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
  const { prefix, gte, lt, timeout, signal, ...passThroughOptions } = checkedOptions(options, kinds);
  const boundOption = (name: string, key: Bound | undefined) =>
    key === undefined ? {} : { [name]: toBytes(encode(key), `key of ${name}`) };
  return {
    ...(passThroughOptions as ScanOptions & FindOptions),
    ...boundOption('prefix', prefix),
    ...boundOption('gte', gte),
    ...boundOption('lt', lt),
    ...abortableScanOptions(signal),
    ...timeoutOf({ timeout }),
  };
}

/** Like `scanOptionsOf` for `scan` and `keys`, whose `after` is a key that narrows the range. */
export function listOptionsOf<Bound>(
  options: EntryListOptions<Bound>,
  kinds: KnownOptions,
  encode: (key: Bound) => Key,
): ScanOptions {
  const { after, ...otherOptions } = checkedOptions(options, kinds);
  const clientOptions = scanOptionsOf(otherOptions, kinds, encode);
  return after === undefined ? clientOptions : resumedAfter(clientOptions, toBytes(encode(after), 'key of after'));
}
