/** The SDK's `Bucket`: all key operations, with keys and values in the program's own types. */
import {
  afterEffect,
  checkedOptions,
  type KnownOptions,
  refuseOptions,
  systemClock,
  underRequestId,
} from '../../base/index.js';
import type { Where } from '../../protocol/indexes/index.js';
import type { Watcher } from '../api/index.js';
import type {
  AppendResult,
  Change,
  DeleteResult,
  DoneResult,
  GetResult,
  IncrementResult,
  KeptVersion,
  KeyClient,
  KeyFacts,
  PutResult,
  TouchResult,
  WriteOptions,
} from '../core/index.js';
import { checkedPair, checkList, copyIfBytes, eagerly, type Lifetime, toBytes } from '../core/index.js';
import { type Elected, elect, type Held, KeptLease, leaderKey, lock, semaphore } from '../locks/index.js';
import { listUnlessAborted, unlessAborted } from './aborting.js';
import { encodedChanges } from './changes.js';
import { type Codec, Codecs } from './codecs.js';
import type { Changed, Entry, History, ListedEntry, Members } from './entries.js';
import { holdOptionsOf, lockPartsOf, ttlOf } from './locks.js';
import { allOf, listOf } from './multi-key-writes.js';
import {
  type CallOptions,
  type ChangeOptions,
  type CreateOptions,
  type DeleteOptions,
  type Duration,
  type EntryListOptions,
  type FoundListOptions,
  type FoundRangeOptions,
  type GetOptions,
  known,
  type LeaseOptions,
  type ListOptions,
  type LockOptions,
  limitsOf,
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
  type UpdateOptions,
  type VersionOptions,
  type WatchOptions,
  writeOptionsOf,
} from './options.js';
import { Replica, type ReplicaOptions } from './replica.js';
import { type Coding, Transaction } from './transaction.js';
import { type UpdateParts, update } from './update.js';
import { UpdateOnce } from './update-once.js';
import { Watch, watchedOf } from './watch.js';

export type BucketParts<Read, Write, Key> = {
  readonly keys: KeyClient;
  readonly watcher: Watcher;
  readonly timeoutMs: number;
  readonly lifetime?: Lifetime | undefined;
  readonly valueCodec: Codec<Read, Write>;
  readonly keyCodec: Codec<Key>;
};

export class Bucket<Read, Write = Read, Key = string> {
  private readonly codecs: Codecs<Read, Key>;

  /** @internal */
  constructor(
    readonly name: string,
    private readonly parts: BucketParts<Read, Write, Key>,
  ) {
    this.codecs = new Codecs(name, parts.keyCodec, parts.valueCodec);
  }

  /** `kinds` is the options that this write accepts. It never throws, so a hot caller need not be `async`. */
  private write<T>(
    options: (PutOptions<Write> & PurgeOptions) | undefined,
    kinds: KnownOptions,
    ask: (asked: WriteOptions) => Promise<T>,
  ): Promise<T> {
    try {
      const asked = writeOptionsOf(options, kinds, this.parts.valueCodec.encode);
      const written = ask(asked);
      const { requestId } = asked;
      if (requestId === undefined) return written;
      return written.catch((error: unknown) => Promise.reject(underRequestId(error, requestId)));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /**
   * Reads a key; undefined if it does not exist. Rejects with NOT_FOUND if the requested `revision` is not retained.
   */
  async get(key: Key, options?: VersionOptions): Promise<Entry<Read, Key> | undefined> {
    const found = await this.parts.keys.get(this.name, this.keyBytes(key), readOptionsOf(options, known.versions));
    return found === undefined ? undefined : this.entryOf(key, found);
  }

  /**
   * The retained versions of a key, oldest first, including deletions and expiries; undefined if there are none. The
   * bucket's `history` setting determines how many are kept.
   */
  async history(key: Key, options?: VersionOptions): Promise<History<Read> | undefined> {
    const found = await this.parts.keys.history(this.name, this.keyBytes(key), readOptionsOf(options, known.versions));
    if (found === undefined) return undefined;
    const { versions, more: _more, ...facts } = found;
    const shown = ({ op, value }: KeptVersion) => (op === 'put' ? this.valueOf(key, value) : undefined);
    return { ...facts, versions: versions.map((version) => ({ ...version, value: shown(version) })) };
  }

  private entryOf(key: Key, found: GetResult): Entry<Read, Key> {
    const { revision, consistency, maybeStale } = found;
    const value = this.valueOf(key, found.value);
    // Hot path: the usual result has no optional field, and a literal is several times cheaper than a spread.
    const isUsual = !maybeStale && found.expiresAtMs === undefined && found.context === undefined;
    if (isUsual) return { value, revision, consistency, maybeStale, key };
    const { siblings, ...facts } = found;
    const entry = { ...facts, key, value };
    if (siblings === undefined) return entry;
    return { ...entry, siblings: siblings.map((sibling) => this.valueOf(key, sibling)) };
  }

  /**
   * Reads several keys. The entries are in the order of the keys, with undefined for a missing key. Rejects if any read
   * fails.
   */
  async getMany(wanted: readonly Key[], options?: GetOptions): Promise<(Entry<Read, Key> | undefined)[]> {
    checkList(wanted);
    const given = [...wanted];
    const keys = given.map((key) => this.keyBytes(key));
    const outcomes = await this.parts.keys.getMany(this.name, keys, readOptionsOf(options));
    return outcomes.map((outcome, at) => {
      if (!outcome.ok) throw outcome.error;
      const { result } = outcome;
      return result === undefined ? undefined : this.entryOf(given[at] as Key, result);
    });
  }

  /** Reads a key's metadata without its value; undefined if the key does not exist. */
  async exists(key: Key, options?: GetOptions): Promise<KeyFacts | undefined> {
    return this.parts.keys.exists(this.name, this.keyBytes(key), readOptionsOf(options));
  }

  /** Writes a value. It does not keep the key's earlier TTL, unless `keepTtl` is set. */
  put(key: Key, value: Write, options?: PutOptions<Write>): Promise<PutResult> {
    return this.write(options, known.store, (asked) => this.storeValue(key, value, asked));
  }

  /**
   * Writes a value only if the key does not exist. Otherwise it rejects with a `ConflictError` that has the current
   * revision.
   */
  async create(key: Key, value: Write, options?: CreateOptions): Promise<PutResult> {
    return this.write(options, known.create, (asked) => this.storeValue(key, value, { ...asked, ifAbsent: true }));
  }

  private storeValue(key: Key, value: Write, asked: WriteOptions): Promise<PutResult> {
    const { keys, valueCodec } = this.parts;
    return keys.put(this.name, this.keyBytes(key), valueCodec.encode(value), asked);
  }

  /**
   * Read-modify-write with optimistic concurrency: reads the value, calls `change`, and writes the result if the key is
   * unchanged. On a conflict it retries until the timeout, so `change` may run several times. As with `put`, the
   * earlier TTL is kept only with `keepTtl`.
   *
   * In a leaderless bucket, the write replaces the values that were read, and concurrent writes become siblings instead
   * of conflicts. `siblings` is all values that were read; in any other bucket there is exactly one.
   */
  async update(
    key: Key,
    change: (value: Read, siblings: readonly Read[]) => Write | Promise<Write>,
    options: UpdateOptions<Read> = {},
  ): Promise<Changed<Write, Key>> {
    const { keys, valueCodec } = this.parts;
    const keyBytes = this.codecs.keyBytes(key);
    const parts: UpdateParts<Read, Write, Key> = {
      timeoutMs: this.parts.timeoutMs,
      clock: this.parts.lifetime ?? systemClock,
      lookUp: async (read) => keys.lookUp(this.name, keyBytes, readOptionsOf(read)),
      decode: (item) => this.entryOf(key, item),
      put: async (value, write) =>
        this.write(write, known.store, (asked) => keys.put(this.name, keyBytes, valueCodec.encode(value), asked)),
      once: (requestId) => new UpdateOnce(keys, { ...this.coding, keyBytes: () => keyBytes }, key, requestId),
    };
    return update(parts, key, change, options);
  }

  /** Deletes a key. `found` in the result is whether it existed. */
  async delete(key: Key, options?: DeleteOptions<Write>): Promise<DeleteResult> {
    return this.write(options, known.delete, (asked) => this.parts.keys.delete(this.name, this.keyBytes(key), asked));
  }

  /**
   * Atomically deletes a key and returns its value, so only one of several concurrent callers gets it. `revision` is
   * that of the deletion.
   */
  async getdel(key: Key, options?: RemoveOptions<Write>): Promise<Changed<Read, Key> | undefined> {
    const found = await this.write(options, known.remove, (asked) =>
      this.parts.keys.getdel(this.name, this.keyBytes(key), asked),
    );
    try {
      return found && { key, value: this.valueOf(key, found.value), revision: found.revision };
    } catch (error) {
      throw afterEffect(error, 'the key was removed', found);
    }
  }

  /** Adds to an integer stored as decimal text. A missing key counts as 0. */
  async incr(key: Key, by = 1, options?: ModifyOptions<Write>): Promise<IncrementResult> {
    return this.write(options, known.put, (asked) => this.parts.keys.incr(this.name, this.keyBytes(key), by, asked));
  }

  /** Appends raw bytes to a value, bypassing the bucket's codec. */
  async append(key: Key, more: string | Uint8Array, options?: ModifyOptions<Write>): Promise<AppendResult> {
    return this.write(options, known.put, (asked) =>
      this.parts.keys.append(this.name, this.keyBytes(key), more, asked),
    );
  }

  /** Sets the key's TTL, counted from now. `'forever'` removes the TTL. */
  async touch(key: Key, ttl: Duration | 'forever', options?: RemoveOptions<Write>): Promise<TouchResult> {
    const ttlMs = ttl === 'forever' ? undefined : millisecondsOf(ttl);
    return this.write(options, known.remove, (asked) =>
      this.parts.keys.touch(this.name, this.keyBytes(key), ttlMs, asked),
    );
  }

  /** Adds a member to a set. Only leaderless buckets have sets and flags. */
  async add(key: Key, member: Write, options?: MergeOptions): Promise<DoneResult> {
    const { keys, valueCodec } = this.parts;
    return this.write(options, known.merge, (asked) =>
      keys.add(this.name, this.keyBytes(key), valueCodec.encode(member), asked),
    );
  }

  /**
   * Removes a member from a set. With the `context` from `members`, it cancels the additions seen by that read, on
   * whichever node it runs.
   */
  async remove(key: Key, member: Write, options?: ChangeOptions): Promise<DoneResult> {
    const { keys, valueCodec } = this.parts;
    return this.write(options, known.change, (asked) =>
      keys.remove(this.name, this.keyBytes(key), valueCodec.encode(member), asked),
    );
  }

  /** Whether a member is in a set. */
  async contains(key: Key, member: Write, options?: GetOptions): Promise<boolean> {
    const { keys, valueCodec } = this.parts;
    const { found } = await keys.contains(
      this.name,
      this.keyBytes(key),
      valueCodec.encode(member),
      readOptionsOf(options),
    );
    return found;
  }

  /** All members of a set; empty if the key does not exist. */
  async members(key: Key, options?: GetOptions): Promise<Members<Read>> {
    const found = await this.parts.keys.members(this.name, this.keyBytes(key), readOptionsOf(options));
    return { ...found, members: found.members.map((member) => this.valueOf(key, member)) };
  }

  /** Applies many changes to one set or map atomically, in one write. Needs feature level 15. */
  async edit(key: Key, changes: readonly Change<Write>[], options?: MergeOptions): Promise<DoneResult> {
    const { keys, valueCodec } = this.parts;
    return this.write(options, known.merge, (asked) =>
      keys.edit(this.name, this.keyBytes(key), encodedChanges(changes, valueCodec.encode), asked),
    );
  }

  /** Turns a flag on. It wins over a concurrent `disable`. */
  async enable(key: Key, options?: MergeOptions): Promise<DoneResult> {
    return this.write(options, known.merge, (asked) => this.parts.keys.enable(this.name, this.keyBytes(key), asked));
  }

  async disable(key: Key, options?: ChangeOptions): Promise<DoneResult> {
    return this.write(options, known.change, (asked) => this.parts.keys.disable(this.name, this.keyBytes(key), asked));
  }

  /**
   * Writes several keys. Each is a separate write, so the call is not atomic. Rejects with a `PartlyFailedError` unless
   * all succeed.
   */
  async putMany(pairs: Iterable<readonly [Key, Write]>, options?: PutOptions<Write>): Promise<PutResult[]> {
    const { keys, valueCodec } = this.parts;
    const { requestId, signal } = options ?? {};
    const outcomes = await this.write(options, known.store, (asked) => {
      const raw = listOf(pairs, 'pairs', (pair) => {
        const [key, value] = checkedPair(pair);
        const encoded = valueCodec.encode(value);
        // The client copies the values of an array before anything can change them.
        return [copyIfBytes(this.keyBytes(key)), Array.isArray(pairs) ? encoded : copyIfBytes(encoded)] as const;
      });
      return keys.putMany(this.name, raw, asked);
    });
    return allOf(outcomes, requestId, signal);
  }

  /**
   * Deletes several keys. Each is a separate write, so the call is not atomic. Rejects with a `PartlyFailedError`
   * unless all succeed.
   */
  async deleteMany(wanted: Iterable<Key>, options?: DeleteOptions<Write>): Promise<DeleteResult[]> {
    const { requestId, signal } = options ?? {};
    const outcomes = await this.write(options, known.delete, (asked) => {
      const raw = listOf(wanted, 'keys', (key) => copyIfBytes(this.keyBytes(key)));
      return this.parts.keys.deleteMany(this.name, raw, asked);
    });
    return allOf(outcomes, requestId, signal);
  }

  /**
   * Builds an atomic, conditional transaction: `bucket.transaction().when(key, { revision }).put(key, value).run()`.
   */
  transaction(...surplus: []): Transaction<Read, Write, Key> {
    refuseOptions('transaction, whose options go to run,', surplus);
    return new Transaction(this.coding, this.parts.keys);
  }

  /**
   * Reads several keys as of one moment. The entries are in the order of the keys, with undefined for a missing key.
   */
  async getTogether(wanted: readonly Key[], options: CallOptions = {}): Promise<(Entry<Read, Key> | undefined)[]> {
    checkedOptions(options, known.together);
    checkList(wanted);
    const keys = wanted.map((key) => this.codecs.keyBytes(key));
    const labels = wanted.map(copyIfBytes);
    const found = await this.parts.keys.getTogether(this.name, keys, limitsOf(options));
    return found.map((entry, at) => (entry === undefined ? undefined : this.entryOf(labels[at] as Key, entry)));
  }

  /** The bucket's name and codecs, for `store.transact`. */
  get coding(): Coding<Read, Write, Key> {
    const { valueCodec } = this.parts;
    return {
      name: this.name,
      keyBytes: (key) => Buffer.from(this.codecs.keyBytes(key)),
      valueBytes: (value) => Buffer.from(toBytes(valueCodec.encode(value), 'value')),
      value: (key, bytes) => this.valueOf(key, bytes),
    };
  }

  /**
   * Iterates over entries in the byte order of their keys. Each page is read at its own moment, unless `snapshot` is
   * set.
   */
  scan(options: EntryListOptions<Key> = {}): AsyncGenerator<ListedEntry<Read, Key>> {
    return eagerly(() => {
      const asked = listOptionsOf(options, known.scan, this.parts.keyCodec.encode);
      const items = this.parts.keys.scan(this.name, asked);
      return listUnlessAborted(items, options.signal, ({ siblings, lease: _, memberExpiries: _expiries, ...item }) => ({
        ...item,
        ...this.codecs.entry(siblings === undefined ? item : { ...item, siblings }),
      }));
    });
  }

  /** Like `scan`, but yields only the keys. */
  keys(options: ListOptions<Key> = {}): AsyncGenerator<Key> {
    return eagerly(() => {
      const asked = { ...listOptionsOf(options, known.keys, this.parts.keyCodec.encode), keysOnly: true };
      const items = this.parts.keys.scan(this.name, asked);
      return listUnlessAborted(items, options.signal, ({ key }) => this.codecs.key(key));
    });
  }

  async count(options: RangeOptions<Key> = {}): Promise<number> {
    const asked = scanOptionsOf(options, known.count, this.parts.keyCodec.encode);
    return unlessAborted(options.signal, 'no', () => this.parts.keys.count(this.name, asked));
  }

  /**
   * Queries a secondary index and yields the entries in index order: `find({ age: { gte: 18 } })`. Each page is read at
   * its own moment. Rejects with NOT_FOUND if the bucket has no such index, and with BUSY while the index is being
   * built.
   */
  find(where: Where, options: FoundListOptions<Key> = {}): AsyncGenerator<ListedEntry<Read, Key>> {
    return eagerly(() => {
      const asked = scanOptionsOf(options, known.find, this.parts.keyCodec.encode);
      const items = this.parts.keys.find(this.name, where, asked);
      return listUnlessAborted(items, options.signal, ({ place: _, siblings: _siblings, ...item }) => ({
        ...item,
        ...this.codecs.entry(item),
      }));
    });
  }

  /** The first entry that `find` would yield; undefined if there is none. */
  async findOne(where: Where, options: FoundRangeOptions<Key> = {}): Promise<ListedEntry<Read, Key> | undefined> {
    for await (const entry of this.find(where, { ...checkedOptions(options, known.findRange), limit: 1 })) return entry;
    return undefined;
  }

  /** Counts the entries that `find` would yield. */
  async findCount(where: Where, options: FoundRangeOptions<Key> = {}): Promise<number> {
    const asked = scanOptionsOf(options, known.findRange, this.parts.keyCodec.encode);
    return unlessAborted(options.signal, 'no', () => this.parts.keys.findCount(this.name, where, asked));
  }

  /**
   * Counts the entries that `find` would yield before the key, which is its zero-based rank, as on a leaderboard.
   * Resolves with undefined if the key is not among them.
   */
  async findRank(where: Where, key: Key, options: FoundRangeOptions<Key> = {}): Promise<number | undefined> {
    const asked = scanOptionsOf(options, known.findRange, this.parts.keyCodec.encode);
    const bytes = this.keyBytes(key);
    return unlessAborted(options.signal, 'no', () => this.parts.keys.findRank(this.name, where, bytes, asked));
  }

  /**
   * Yields the existing entries, then each change, for as long as the loop runs. It survives failures of nodes and
   * connections, and always reports the latest state of every key. Intermediate values may be skipped.
   *
   * It ends with an error only if the bucket is removed, NATS denies this user access, or a codec cannot decode a
   * change and there is no `onDecodeError`.
   */
  watch(options: WatchOptions<Key> = {}): Watch<Read, Key> {
    checkedOptions(options, known.watch);
    const watched = watchedOf(this.name, options, this.codecs);
    return new Watch(this.codecs.wrapping, (since) => this.parts.watcher.read(watched, since), options);
  }

  /** Creates an in-memory copy of the bucket that a watch keeps up to date. Close it when it is no longer needed. */
  replica(options: ReplicaOptions<Read, Key> = {}): Replica<Read, Key> {
    checkedOptions(options, known.replica);
    const reader = this.parts.watcher.readForReplica(watchedOf(this.name, options, this.codecs));
    return new Replica(this.codecs, reader, this.parts.timeoutMs, options);
  }

  private get lockParts(): ReturnType<typeof lockPartsOf> {
    return lockPartsOf(this.name, this.parts.keys, this.parts.watcher, this.parts.lifetime);
  }

  /**
   * Creates a lease and renews it until `release`. Keys that are put with it are deleted if this program dies. The name
   * must have a `{tag}`, which all attached keys share.
   */
  async lease(name: string, options: LeaseOptions = {}): Promise<KeptLease> {
    return KeptLease.grant(this.lockParts, name, ttlOf(options));
  }

  /** Acquires a distributed lock. One client holds it at a time, and waiters get it in order of arrival. */
  async lock(name: string, options: LockOptions = {}): Promise<Held> {
    return lock(this.lockParts, name, holdOptionsOf(options));
  }

  /** Acquires one of `limit` permits, in order of arrival. All clients must give the same limit. */
  async semaphore(name: string, limit: number, options: LockOptions = {}): Promise<Held> {
    return semaphore(this.lockParts, name, limit, holdOptionsOf(options));
  }

  /**
   * Joins a leader election, and resolves once this client leads. From then on, `leaderOf` and watchers see `value`.
   */
  async elect(name: string, value: Write, options: LockOptions = {}): Promise<Elected<Write>> {
    const { encode } = this.parts.valueCodec;
    return elect(this.lockParts, name, value, encode, holdOptionsOf(options));
  }

  /** The value of the election's current leader; undefined if there is no leader. */
  async leaderOf(name: string, options?: GetOptions): Promise<Read | undefined> {
    const key = leaderKey(name);
    const found = await this.parts.keys.get(this.name, key, readOptionsOf(options));
    return found === undefined ? undefined : this.parts.valueCodec.decode(found.value);
  }

  private keyBytes(key: Key): string | Uint8Array {
    return this.parts.keyCodec.encode(key);
  }

  private valueOf(key: Key, value: Buffer): Read {
    return this.codecs.value(key, value);
  }
}
