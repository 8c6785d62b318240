/** The SDK's `Bucket`: all key operations, with keys and values in the program's own types. */
import {
  checkedOptions,
  type KnownOptions,
  RingraftError,
  refuseExtraOptions,
  retryableWithRequestId,
  systemClock,
  withUnknownOutcome,
} from '../../base/index.js';
import type {
  AppendResult,
  Change,
  DeleteResult,
  DoneResult,
  GetResult,
  IncrementResult,
  KeptVersion,
  KeyFacts,
  PutResult,
  TouchResult,
  WriteOptions,
} from '../../protocol/calls/index.js';
import { checkedPair, checkList, copyIfBytes, startEagerly, toBytes } from '../../protocol/calls/index.js';
import type { Where } from '../../protocol/indexes/index.js';
import type { WatchClient } from '../api/index.js';
import type { ClusterIdentity, KeyClient } from '../core/index.js';
import {
  addErrorContext,
  type ErrorContext,
  type FailFast,
  originKey,
  originOf,
  refuseOtherCluster,
  type StoreLifetime,
  startIfConnected,
  withErrorContext,
} from '../core/index.js';
import {
  type Elected,
  elect,
  type Held,
  type HoldOptions,
  KeptLease,
  leaderKey,
  lock,
  semaphore,
} from '../locks/index.js';
import { listUnlessAborted, unlessAborted } from './aborting.js';
import { type Codec, Codecs, encodedChanges, encodeModified } from './codecs.js';
import type { Changed, Entry, History, ListedEntry, Members } from './entries.js';
import { failFastRanges, type RangeReader } from './fail-fast-ranges.js';
import { IdempotentUpdate } from './idempotent-update.js';
import { holdOptionsOf, leaseTtlMsOf, lockDepsOf } from './locks.js';
import { encodeAll, unwrapOutcomes } from './multi-key-writes.js';
import {
  acceptedOptions,
  type CallOptions,
  type ChangeOptions,
  type CreateOptions,
  type DeleteOptions,
  type Duration,
  type EntryListOptions,
  type FoundListOptions,
  type FoundRangeOptions,
  type GetOptions,
  type Lease,
  type LeaseOptions,
  type ListOptions,
  type LockOptions,
  listOptionsOf,
  type MergeOptions,
  type ModifyOptions,
  millisecondsOf,
  type PurgeOptions,
  type PutOptions,
  type RangeOptions,
  type RemoveOptions,
  readOptionsOf,
  scanOptionsOf,
  timeoutAndSignalOf,
  type UpdateOptions,
  type VersionOptions,
  type WatchOptions,
  writeOptionsOf,
} from './options.js';
import { Replica, type ReplicaOptions } from './replica.js';
import { type Coding, Transaction } from './transaction.js';
import { type UpdateDeps, update } from './update.js';
import { Watch, watchTargetOf } from './watch.js';

export type SdkBucketDeps<Read, Write, Key> = {
  readonly clusterIdentity?: (() => ClusterIdentity) | undefined;
  readonly keyClient: KeyClient;
  readonly watcher: WatchClient;
  readonly timeoutMs: number;
  /** Whether the program has set no timeout for its store. */
  readonly hasDefaultTimeout?: boolean | undefined;
  readonly lifetime?: StoreLifetime | undefined;
  readonly failFast?: FailFast | undefined;
  readonly valueCodec: Codec<Read, Write>;
  readonly keyCodec: Codec<Key>;
};

/** The methods whose errors name the key in their first argument, and those whose errors name only the bucket. */
const keyMethods = [
  'history',
  'exists',
  'create',
  'delete',
  'getdel',
  'incr',
  'append',
  'touch',
  'add',
  'remove',
  'contains',
  'members',
  'edit',
  'enable',
  'disable',
] as const;
const bucketMethods = [
  'getMany',
  'putMany',
  'deleteMany',
  'getTogether',
  'count',
  'findOne',
  'findCount',
  'findRank',
  'lease',
  'lock',
  'semaphore',
  'elect',
  'leaderOf',
] as const;

export class Bucket<Read, Write = Read, Key = string> {
  // `get` and `put` complete their errors themselves, which is cheaper.
  static {
    addErrorContext(Bucket.prototype, keyMethods, (bucket, key) => bucket.errorContext(key));
    addErrorContext(Bucket.prototype, ['update'], (bucket, key) => bucket.errorContext(key), 1);
    addErrorContext(Bucket.prototype, bucketMethods, (bucket) => bucket.errorContext());
  }

  private readonly codecs: Codecs<Read, Key>;

  /** @internal */
  constructor(
    readonly name: string,
    private readonly deps: SdkBucketDeps<Read, Write, Key>,
  ) {
    this.codecs = new Codecs(name, deps.keyCodec, deps.valueCodec);
  }

  private get ranges(): RangeReader {
    const { keyClient, failFast } = this.deps;
    return failFast === undefined ? keyClient : failFastRanges(keyClient, failFast);
  }

  /** `acceptedOptionSet` is the options that this write accepts. It never throws, so a hot caller need not be `async`. */
  private write<T>(
    options: (PutOptions<Write> & PurgeOptions) | undefined,
    acceptedOptionSet: KnownOptions,
    send: (clientOptions: WriteOptions) => Promise<T>,
  ): Promise<T> {
    try {
      const clientOptions = writeOptionsOf(options, acceptedOptionSet, this.deps.valueCodec.encode);
      if (options?.lease) this.refuseForeignLease(options.lease);
      const writeResult = send(clientOptions);
      const { requestId } = clientOptions;
      if (requestId === undefined) return writeResult;
      return writeResult.catch((error: unknown) => Promise.reject(retryableWithRequestId(error, requestId)));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Another bucket or cluster may have a lease with the same name and revision, which the key would be attached to.
   * The code is the one with which a node refuses a lease that the bucket does not have.
   */
  private refuseForeignLease(lease: Lease): void {
    const origin = originOf(lease);
    if (origin === undefined) return;
    const fields = { option: 'lease' };
    refuseOtherCluster('LEASE_OVER', `lease ${lease.name}`, origin.cluster, this.deps.clusterIdentity?.(), fields);
    if (origin.bucket === this.name) return;
    const message = `lease ${lease.name} belongs to bucket ${origin.bucket}, and cannot hold a key of bucket ${this.name}. Create the lease in bucket ${this.name}`;
    throw new RingraftError('LEASE_OVER', message, { fields });
  }

  /**
   * Reads a key; undefined if it does not exist. Rejects with NOT_FOUND if the requested `revision` is not retained.
   */
  async get(key: Key, options?: VersionOptions): Promise<Entry<Read, Key> | undefined> {
    const keyCopy = copyIfBytes(key);
    try {
      const result = await this.deps.keyClient.get(
        this.name,
        this.keyBytes(key),
        readOptionsOf(options, acceptedOptions.versions),
      );
      return result === undefined ? undefined : this.entryOf(key, result);
    } catch (error) {
      throw withErrorContext(error, this.errorContext(keyCopy));
    }
  }

  /**
   * The retained versions of a key, oldest first, including deletions and expiries; undefined if there are none. The
   * bucket's `history` setting determines how many are kept.
   */
  async history(key: Key, options?: VersionOptions): Promise<History<Read> | undefined> {
    const result = await this.deps.keyClient.history(
      this.name,
      this.keyBytes(key),
      readOptionsOf(options, acceptedOptions.versions),
    );
    if (result === undefined) return undefined;
    const { versions, more: _more, ...metadata } = result;
    const decodeVersion = ({ op, value }: KeptVersion) => (op === 'put' ? this.valueOf(key, value) : undefined);
    return { ...metadata, versions: versions.map((version) => ({ ...version, value: decodeVersion(version) })) };
  }

  private entryOf(key: Key, result: GetResult): Entry<Read, Key> {
    const { revision, consistency, maybeStale } = result;
    const value = this.valueOf(key, result.value);
    // Hot path: the usual result has no optional field, and a literal is several times cheaper than a spread.
    const isPlainResult = !maybeStale && result.expiresAtMs === undefined && result.context === undefined;
    if (isPlainResult) return { value, revision, consistency, maybeStale, key };
    const { siblings, ...metadata } = result;
    const entry = { ...metadata, key, value };
    if (siblings === undefined) return entry;
    return { ...entry, siblings: siblings.map((sibling) => this.valueOf(key, sibling)) };
  }

  /**
   * Reads several keys. The entries are in the order of the keys, with undefined for a missing key. Rejects if any read
   * fails.
   */
  async getMany(requestedKeys: readonly Key[], options?: GetOptions): Promise<(Entry<Read, Key> | undefined)[]> {
    checkList(requestedKeys);
    const keysCopy = [...requestedKeys];
    const keys = keysCopy.map((key) => this.keyBytes(key));
    const outcomes = await this.deps.keyClient.getMany(this.name, keys, readOptionsOf(options));
    return outcomes.map((outcome, index) => {
      if (!outcome.ok) throw withErrorContext(outcome.error, this.errorContext(keysCopy[index]));
      const { result } = outcome;
      return result === undefined ? undefined : this.entryOf(keysCopy[index] as Key, result);
    });
  }

  /** Reads a key's metadata without its value; undefined if the key does not exist. */
  async exists(key: Key, options?: GetOptions): Promise<KeyFacts | undefined> {
    return this.deps.keyClient.exists(this.name, this.keyBytes(key), readOptionsOf(options));
  }

  /** Writes a value. It replaces the whole entry, also its TTL and its lease. */
  put(key: Key, value: Write, options?: PutOptions<Write>): Promise<PutResult> {
    const keyCopy = copyIfBytes(key);
    const result = this.write(options, acceptedOptions.put, (clientOptions) =>
      this.storeValue(key, value, clientOptions),
    );
    return result.catch((error: unknown) => {
      throw withErrorContext(error, this.errorContext(keyCopy));
    });
  }

  /**
   * Writes a value only if the key does not exist. Otherwise it rejects with a `ConflictError` that has the current
   * revision.
   */
  create(key: Key, value: Write, options?: CreateOptions): Promise<PutResult> {
    return this.write(options, acceptedOptions.create, (clientOptions) =>
      this.storeValue(key, value, { ...clientOptions, ifAbsent: true }),
    );
  }

  private storeValue(key: Key, value: Write, clientOptions: WriteOptions): Promise<PutResult> {
    const { keyClient, valueCodec } = this.deps;
    return keyClient.put(this.name, this.keyBytes(key), valueCodec.encode(value), clientOptions);
  }

  /**
   * Read-modify-write with optimistic concurrency: reads the value, calls `change`, and writes the result if the key is
   * unchanged. On a conflict it retries until the timeout, so `change` may run several times. The key keeps its
   * lease and its own TTL, and the bucket's TTL restarts. A store's updates and transactions of one key take turns.
   *
   * In a leaderless bucket, the write replaces the values that were read, and concurrent writes become siblings instead
   * of conflicts. `siblings` is all values that were read; in any other bucket there is exactly one. If there are several,
   * `change` must declare its second parameter, or the call rejects with CONFLICT.
   */
  async update(
    key: Key,
    change: (value: Read, siblings: readonly Read[]) => Write | Promise<Write>,
    options: UpdateOptions<Read> = {},
  ): Promise<Changed<Write, Key>> {
    const { keyClient, valueCodec } = this.deps;
    const keyBytes = this.codecs.keyBytes(key);
    const deps: UpdateDeps<Read, Write, Key> = {
      client: keyClient,
      target: { bucket: this.name, key: keyBytes },
      timeoutMs: this.deps.timeoutMs,
      hasDefaultTimeout: this.deps.hasDefaultTimeout === true,
      clock: this.deps.lifetime ?? systemClock,
      lookUp: async (readOptions) => keyClient.lookUp(this.name, keyBytes, readOptionsOf(readOptions)),
      decode: (item) => this.entryOf(key, item),
      put: async (value, previous, writeOptions) =>
        this.write(writeOptions, acceptedOptions.put, (clientOptions) =>
          keyClient.put(this.name, keyBytes, encodeModified(valueCodec, value, previous), clientOptions),
        ),
      createIdempotentUpdate: (requestId, deadline) =>
        new IdempotentUpdate(keyClient, { ...this.coding, keyBytes: () => keyBytes }, key, requestId, deadline),
    };
    return update(deps, key, change, options);
  }

  /** Deletes a key. `found` in the result is whether it existed. */
  delete(key: Key, options?: DeleteOptions<Write>): Promise<DeleteResult> {
    return this.write(options, acceptedOptions.delete, (clientOptions) =>
      this.deps.keyClient.delete(this.name, this.keyBytes(key), clientOptions),
    );
  }

  /**
   * Atomically deletes a key and returns its value, so only one of several concurrent callers gets it. `revision` is
   * that of the deletion.
   */
  async getdel(key: Key, options?: RemoveOptions<Write>): Promise<Changed<Read, Key> | undefined> {
    const result = await this.write(options, acceptedOptions.remove, (clientOptions) =>
      this.deps.keyClient.getdel(this.name, this.keyBytes(key), clientOptions),
    );
    try {
      return result && { key, value: this.valueOf(key, result.value), revision: result.revision };
    } catch (error) {
      throw withUnknownOutcome(error, 'the key was removed', result);
    }
  }

  /** Adds to an integer stored as decimal text. A missing key counts as 0. */
  incr(key: Key, by = 1, options?: ModifyOptions<Write>): Promise<IncrementResult> {
    return this.write(options, acceptedOptions.modify, (clientOptions) =>
      this.deps.keyClient.incr(this.name, this.keyBytes(key), by, clientOptions),
    );
  }

  /** Appends raw bytes to a value, bypassing the bucket's codec. */
  append(key: Key, suffix: string | Uint8Array, options?: ModifyOptions<Write>): Promise<AppendResult> {
    return this.write(options, acceptedOptions.modify, (clientOptions) =>
      this.deps.keyClient.append(this.name, this.keyBytes(key), suffix, clientOptions),
    );
  }

  /** Sets the key's TTL, counted from now. `'forever'` removes the TTL. */
  async touch(key: Key, ttl: Duration | 'forever', options?: RemoveOptions<Write>): Promise<TouchResult> {
    const ttlMs = ttl === 'forever' ? undefined : millisecondsOf(ttl);
    return this.write(options, acceptedOptions.remove, (clientOptions) =>
      this.deps.keyClient.touch(this.name, this.keyBytes(key), ttlMs, clientOptions),
    );
  }

  /** Adds a member to a set. Only leaderless buckets have sets and flags. */
  add(key: Key, member: Write, options?: MergeOptions): Promise<DoneResult> {
    const { keyClient, valueCodec } = this.deps;
    return this.write(options, acceptedOptions.merge, (clientOptions) =>
      keyClient.add(this.name, this.keyBytes(key), valueCodec.encode(member), clientOptions),
    );
  }

  /**
   * Removes a member from a set. With the `context` from `members`, it cancels the additions seen by that read, on
   * whichever node it runs.
   */
  remove(key: Key, member: Write, options?: ChangeOptions): Promise<DoneResult> {
    const { keyClient, valueCodec } = this.deps;
    return this.write(options, acceptedOptions.change, (clientOptions) =>
      keyClient.remove(this.name, this.keyBytes(key), valueCodec.encode(member), clientOptions),
    );
  }

  /** Whether a member is in a set. */
  async contains(key: Key, member: Write, options?: GetOptions): Promise<boolean> {
    const { keyClient, valueCodec } = this.deps;
    const { found: isMember } = await keyClient.contains(
      this.name,
      this.keyBytes(key),
      valueCodec.encode(member),
      readOptionsOf(options),
    );
    return isMember;
  }

  /** All members of a set; empty if the key does not exist. */
  async members(key: Key, options?: GetOptions): Promise<Members<Read>> {
    const result = await this.deps.keyClient.members(this.name, this.keyBytes(key), readOptionsOf(options));
    return { ...result, members: result.members.map((member) => this.valueOf(key, member)) };
  }

  /** Applies many changes to one set or map atomically, in one write. */
  edit(key: Key, changes: readonly Change<Write>[], options?: MergeOptions): Promise<DoneResult> {
    const { keyClient, valueCodec } = this.deps;
    return this.write(options, acceptedOptions.merge, (clientOptions) =>
      keyClient.edit(this.name, this.keyBytes(key), encodedChanges(changes, valueCodec.encode), clientOptions),
    );
  }

  /** Turns a flag on. It wins over a concurrent `disable`. */
  enable(key: Key, options?: MergeOptions): Promise<DoneResult> {
    return this.write(options, acceptedOptions.merge, (clientOptions) =>
      this.deps.keyClient.enable(this.name, this.keyBytes(key), clientOptions),
    );
  }

  disable(key: Key, options?: ChangeOptions): Promise<DoneResult> {
    return this.write(options, acceptedOptions.change, (clientOptions) =>
      this.deps.keyClient.disable(this.name, this.keyBytes(key), clientOptions),
    );
  }

  /**
   * Writes several keys. Each is a separate write, so the call is not atomic. Rejects with a `PartlyFailedError` unless
   * all succeed.
   */
  async putMany(pairs: Iterable<readonly [Key, Write]>, options?: PutOptions<Write>): Promise<PutResult[]> {
    const { keyClient, valueCodec } = this.deps;
    const { requestId, signal } = options ?? {};
    const outcomes = await this.write(options, acceptedOptions.put, (clientOptions) => {
      const encodedItems = encodeAll(pairs, 'pairs', (pair) => {
        const [key, value] = checkedPair(pair);
        const encoded = valueCodec.encode(value);
        // The client copies the values of an array before anything can change them.
        return [copyIfBytes(this.keyBytes(key)), Array.isArray(pairs) ? encoded : copyIfBytes(encoded)] as const;
      });
      return keyClient.putMany(this.name, encodedItems, clientOptions);
    });
    return unwrapOutcomes(outcomes, requestId, signal, this.errorContext());
  }

  /**
   * Deletes several keys. Each is a separate write, so the call is not atomic. Rejects with a `PartlyFailedError`
   * unless all succeed.
   */
  async deleteMany(requestedKeys: Iterable<Key>, options?: DeleteOptions<Write>): Promise<DeleteResult[]> {
    const { requestId, signal } = options ?? {};
    const outcomes = await this.write(options, acceptedOptions.delete, (clientOptions) => {
      const encodedItems = encodeAll(requestedKeys, 'keys', (key) => copyIfBytes(this.keyBytes(key)));
      return this.deps.keyClient.deleteMany(this.name, encodedItems, clientOptions);
    });
    return unwrapOutcomes(outcomes, requestId, signal, this.errorContext());
  }

  /**
   * Builds an atomic, conditional transaction: `bucket.transaction().when(key, { revision }).put(key, value).run()`.
   */
  transaction(...extraArgs: []): Transaction<Read, Write, Key> {
    refuseExtraOptions('transaction, whose options go to run,', extraArgs);
    return new Transaction(this.coding, this.deps.keyClient, this.errorContext());
  }

  /**
   * Reads several keys as of one moment. The entries are in the order of the keys, with undefined for a missing key.
   */
  async getTogether(
    requestedKeys: readonly Key[],
    options: CallOptions = {},
  ): Promise<(Entry<Read, Key> | undefined)[]> {
    checkedOptions(options, acceptedOptions.together);
    checkList(requestedKeys);
    const keys = requestedKeys.map((key) => this.codecs.keyBytes(key));
    const keysCopy = requestedKeys.map(copyIfBytes);
    const result = await this.deps.keyClient.getTogether(this.name, keys, timeoutAndSignalOf(options));
    return result.map((entry, index) =>
      entry === undefined ? undefined : this.entryOf(keysCopy[index] as Key, entry),
    );
  }

  /** The bucket's name and codecs, for `store.transact`. */
  get coding(): Coding<Read, Write, Key> {
    const { valueCodec } = this.deps;
    return {
      name: this.name,
      keyBytes: (key) => Buffer.from(this.codecs.keyBytes(key)),
      valueBytes: (value, previous) => Buffer.from(toBytes(encodeModified(valueCodec, value, previous), 'value')),
      value: (key, bytes) => this.valueOf(key, bytes),
      [originKey]: { cluster: this.deps.clusterIdentity?.(), bucket: this.name },
    };
  }

  /**
   * Iterates over entries in the byte order of their keys. Each page is read at its own moment, unless `snapshot` is
   * set.
   */
  scan(options: EntryListOptions<Key> = {}): AsyncGenerator<ListedEntry<Read, Key>> {
    return startEagerly(() => {
      const clientOptions = listOptionsOf(options, acceptedOptions.scan, this.deps.keyCodec.encode);
      const items = this.ranges.scan(this.name, clientOptions);
      return listUnlessAborted(
        items,
        options.signal,
        this.errorContext(),
        ({ siblings, lease: _, memberExpiries: _expiries, ...item }) => ({
          ...item,
          ...this.codecs.entry(siblings === undefined ? item : { ...item, siblings }),
        }),
      );
    });
  }

  /** Like `scan`, but yields only the keys. */
  keys(options: ListOptions<Key> = {}): AsyncGenerator<Key> {
    return startEagerly(() => {
      const clientOptions = {
        ...listOptionsOf(options, acceptedOptions.keys, this.deps.keyCodec.encode),
        keysOnly: true,
      };
      const items = this.ranges.scan(this.name, clientOptions);
      return listUnlessAborted(items, options.signal, this.errorContext(), ({ key }) => this.codecs.key(key));
    });
  }

  async count(options: RangeOptions<Key> = {}): Promise<number> {
    const clientOptions = scanOptionsOf(options, acceptedOptions.count, this.deps.keyCodec.encode);
    return unlessAborted(options.signal, 'no', () => this.ranges.count(this.name, clientOptions));
  }

  /**
   * Queries a secondary index and yields the entries in index order: `find({ age: { gte: 18 } })`. Each page is read at
   * its own moment. Rejects with NOT_FOUND if the bucket has no such index, and with BUSY while the index is being
   * built.
   */
  find(where: Where, options: FoundListOptions<Key> = {}): AsyncGenerator<ListedEntry<Read, Key>> {
    return startEagerly(() => {
      const clientOptions = scanOptionsOf(options, acceptedOptions.find, this.deps.keyCodec.encode);
      const items = this.ranges.find(this.name, where, clientOptions);
      return listUnlessAborted(
        items,
        options.signal,
        this.errorContext(),
        ({ place: _, siblings: _siblings, ...item }) => ({
          ...item,
          ...this.codecs.entry(item),
        }),
      );
    });
  }

  /** The first entry that `find` would yield; undefined if there is none. */
  async findOne(where: Where, options: FoundRangeOptions<Key> = {}): Promise<ListedEntry<Read, Key> | undefined> {
    for await (const entry of this.find(where, { ...checkedOptions(options, acceptedOptions.findRange), limit: 1 }))
      return entry;
    return undefined;
  }

  /** Counts the entries that `find` would yield. */
  async findCount(where: Where, options: FoundRangeOptions<Key> = {}): Promise<number> {
    const clientOptions = scanOptionsOf(options, acceptedOptions.findRange, this.deps.keyCodec.encode);
    return unlessAborted(options.signal, 'no', () => this.ranges.findCount(this.name, where, clientOptions));
  }

  /**
   * Counts the entries that `find` would yield before the key, which is its zero-based rank, as on a leaderboard.
   * Resolves with undefined if the key is not among them.
   */
  async findRank(where: Where, key: Key, options: FoundRangeOptions<Key> = {}): Promise<number | undefined> {
    const clientOptions = scanOptionsOf(options, acceptedOptions.findRange, this.deps.keyCodec.encode);
    const bytes = this.keyBytes(key);
    return unlessAborted(options.signal, 'no', () => this.ranges.findRank(this.name, where, bytes, clientOptions));
  }

  /**
   * Yields the existing entries, then each change, for as long as the loop runs. It survives failures of nodes and
   * connections, and always reports the latest state of every key. Intermediate values may be skipped.
   *
   * It ends with an error only if the bucket is removed, NATS denies this user access, or a codec cannot decode a
   * change and there is no `onDecodeError`.
   */
  watch(options: WatchOptions<Key> = {}): Watch<Read, Key> {
    checkedOptions(options, acceptedOptions.watch);
    const watchTarget = watchTargetOf(this.name, options, this.codecs);
    return new Watch(
      this.codecs.withWrappedErrors,
      (since) => this.deps.watcher.openReader(watchTarget, since),
      options,
      this.errorContext(options.key),
    );
  }

  /** Creates an in-memory copy of the bucket that a watch keeps up to date. Close it when it is no longer needed. */
  replica(options: ReplicaOptions<Read, Key> = {}): Replica<Read, Key> {
    checkedOptions(options, acceptedOptions.replica);
    const { watcher, timeoutMs } = this.deps;
    const watchTarget = watchTargetOf(this.name, options, this.codecs);
    const reader = watcher.openReplicaReader(watchTarget);
    return new Replica(
      this.codecs,
      reader,
      watcher.createClusterClock(watchTarget),
      timeoutMs,
      options,
      this.errorContext(),
      this.deps.failFast,
    );
  }

  private get lockDeps(): ReturnType<typeof lockDepsOf> {
    const { keyClient, watcher, lifetime, clusterIdentity } = this.deps;
    return { ...lockDepsOf(this.name, keyClient, watcher, lifetime), clusterIdentity: clusterIdentity?.() };
  }

  /**
   * Creates a lease and renews it until `release`. Keys that are put with it are deleted if this program dies. The name
   * must have a `{tag}`, which all attached keys share.
   */
  async lease(name: string, options: LeaseOptions = {}): Promise<KeptLease> {
    const ttlMs = leaseTtlMsOf(options);
    return startIfConnected(this.deps.failFast, () => KeptLease.grant(this.lockDeps, name, ttlMs));
  }

  /** Acquires a distributed lock. One client holds it at a time, and waiters get it in order of arrival. */
  async lock(name: string, options: LockOptions = {}): Promise<Held> {
    return this.acquire(options, (holdOptions) => lock(this.lockDeps, name, holdOptions));
  }

  /** Acquires one of `limit` permits, in order of arrival. All clients must give the same limit. */
  async semaphore(name: string, limit: number, options: LockOptions = {}): Promise<Held> {
    return this.acquire(options, (holdOptions) => semaphore(this.lockDeps, name, limit, holdOptions));
  }

  /**
   * Joins a leader election, and resolves once this client leads. From then on, `leaderOf` and watchers see `value`.
   */
  async elect(name: string, value: Write, options: LockOptions = {}): Promise<Elected<Write>> {
    const { encode } = this.deps.valueCodec;
    return this.acquire(options, (holdOptions) => elect(this.lockDeps, name, value, encode, holdOptions));
  }

  private acquire<Holder>(options: LockOptions, join: (holdOptions: HoldOptions) => Promise<Holder>): Promise<Holder> {
    const holdOptions = holdOptionsOf(options, this.deps.timeoutMs);
    return startIfConnected(this.deps.failFast, () => join(holdOptions));
  }

  /** The value of the election's current leader; undefined if there is no leader. */
  async leaderOf(name: string, options?: GetOptions): Promise<Read | undefined> {
    const key = leaderKey(name);
    const result = await this.deps.keyClient.get(this.name, key, readOptionsOf(options));
    return result === undefined ? undefined : this.deps.valueCodec.decode(result.value);
  }

  private errorContext(key?: unknown): ErrorContext {
    return { events: this.deps.lifetime?.events, bucket: this.name, key: this.codecs.keyBytesForError(key) };
  }

  private keyBytes(key: Key): string | Uint8Array {
    return this.deps.keyCodec.encode(key);
  }

  private valueOf(key: Key, value: Buffer): Read {
    return this.codecs.value(key, value);
  }
}
