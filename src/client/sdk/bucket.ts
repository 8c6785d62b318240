/** A bucket as programs use it: keys and values of their own types. */
import {
  afterEffect,
  checkArgument,
  checkedOptions,
  isRingraftError,
  type KnownOptions,
  optionKinds,
  pause,
  RingraftError,
  randomBetween,
  refuseOptions,
  systemClock,
  systemRandom,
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
  LookUpResult,
  PutResult,
  ReadOptions,
  TouchResult,
  WriteOptions,
} from '../direct/index.js';
import { checkedPair, checkList, toBytes } from '../direct/index.js';
import { type Elected, elect, type Held, KeptLease, leaderKey, lock, semaphore } from '../locks/index.js';
import { listUnlessAborted, unlessAborted } from './aborting.js';
import { encodedChanges } from './changes.js';
import { type Codec, Codecs } from './codecs.js';
import type { Changed, Entry, History, ListedEntry, Members } from './entries.js';
import { holdOptionsOf, lockPartsOf, ttlOf } from './locks.js';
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
  type LeaderlessCallOptions,
  type LeaseOptions,
  type ListOptions,
  type LockOptions,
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
import { allOf, listOf } from './several.js';
import { type Coding, Transaction } from './transaction.js';
import { Watch, watchedOf } from './watch.js';

export type BucketParts<Read, Write, Key> = {
  readonly keys: KeyClient;
  readonly watcher: Watcher;
  readonly timeoutMs: number;
  readonly valueCodec: Codec<Read, Write>;
  readonly keyCodec: Codec<Key>;
};

/** Between attempts of an update that others came before: random up to this, growing with each. */
const updatePauseMs = 5;
const maxUpdatePauseMs = 200;

export class Bucket<Read, Write = Read, Key = string> {
  private readonly codecs: Codecs<Read, Key>;

  constructor(
    readonly name: string,
    private readonly parts: BucketParts<Read, Write, Key>,
  ) {
    this.codecs = new Codecs(name, parts.keyCodec, parts.valueCodec);
  }

  private async read<T>(
    options: VersionOptions | undefined,
    ask: (asked: ReadOptions) => Promise<T>,
    kinds = known.get,
  ): Promise<T> {
    const asked = readOptionsOf(options, kinds);
    return unlessAborted(options?.signal, 'no', () => ask(asked));
  }

  /** `kinds`: the options that this write takes. */
  private async write<T>(
    options: (PutOptions<Write> & PurgeOptions) | undefined,
    kinds: KnownOptions,
    ask: (asked: WriteOptions) => Promise<T>,
  ): Promise<T> {
    const asked = writeOptionsOf(options, kinds, this.parts.valueCodec.encode);
    return unlessAborted(options?.signal, 'unknown', () => ask(asked));
  }

  /** undefined: there is no such key. Rejects with NOT_FOUND when a `revision` is asked for that is not kept. */
  async get(key: Key, options?: VersionOptions): Promise<Entry<Read, Key> | undefined> {
    const ask = (asked: ReadOptions) => this.parts.keys.get(this.name, this.keyBytes(key), asked);
    const found = await this.read(options, ask, known.versions);
    return found === undefined ? undefined : this.entryOf(key, found);
  }

  /**
   * What was written under a key and is kept (the bucket's `history` says how much), the newest last, with deletions and the ends of
   * its times to live. undefined: nothing is left of it.
   */
  async history(key: Key, options?: VersionOptions): Promise<History<Read> | undefined> {
    const ask = (asked: ReadOptions) => this.parts.keys.history(this.name, this.keyBytes(key), asked);
    const found = await this.read(options, ask, known.versions);
    if (found === undefined) return undefined;
    const { versions, more: _more, ...facts } = found;
    const shown = ({ op, value }: KeptVersion) => (op === 'put' ? this.valueOf(key, value) : undefined);
    return { ...facts, versions: versions.map((version) => ({ ...version, value: shown(version) })) };
  }

  private entryOf(key: Key, { siblings, ...found }: GetResult): Entry<Read, Key> {
    const entry = { ...found, key, value: this.valueOf(key, found.value) };
    if (siblings === undefined) return entry;
    return { ...entry, siblings: siblings.map((value) => this.valueOf(key, value)) };
  }

  /** In the order of the keys; undefined where there is none. Rejects when one of them cannot be read. */
  async getMany(wanted: readonly Key[], options?: GetOptions): Promise<(Entry<Read, Key> | undefined)[]> {
    checkList(wanted);
    const keys = wanted.map((key) => this.keyBytes(key));
    const outcomes = await this.read(options, (asked) => this.parts.keys.getMany(this.name, keys, asked));
    return outcomes.map((outcome, at) => {
      if (!outcome.ok) throw outcome.error;
      const { result } = outcome;
      return result === undefined ? undefined : this.entryOf(wanted[at] as Key, result);
    });
  }

  /** What is known of a key without its value; undefined: there is no such key. */
  async exists(key: Key, options?: GetOptions): Promise<KeyFacts | undefined> {
    return this.read(options, (asked) => this.parts.keys.exists(this.name, this.keyBytes(key), asked));
  }

  /** Takes the time to live away unless `ttl` says one, as any write of a whole value does. */
  async put(key: Key, value: Write, options?: PutOptions<Write>): Promise<PutResult> {
    return this.write(options, known.store, (asked) => this.storeValue(key, value, asked));
  }

  /** Stores a value where there is none. Rejects with a ConflictError that has the revision there is. */
  async create(key: Key, value: Write, options?: CreateOptions): Promise<PutResult> {
    return this.write(options, known.create, (asked) => this.storeValue(key, value, { ...asked, ifAbsent: true }));
  }

  private storeValue(key: Key, value: Write, asked: WriteOptions): Promise<PutResult> {
    const { keys, valueCodec } = this.parts;
    return keys.put(this.name, this.keyBytes(key), valueCodec.encode(value), asked);
  }

  /**
   * Reads the value, has `change` make another of it, and stores that if nobody was quicker; else all of it again, until the
   * time is out. So `change` may run several times. As with `put` the time to live is what `ttl` says.
   *
   * In a leaderless bucket nobody is quicker: it replaces what was read, and what others write at the same time stands beside it. `siblings`
   * are all values that did so before; in any other bucket there is one.
   */
  async update(
    key: Key,
    change: (value: Read, siblings: readonly Read[]) => Write | Promise<Write>,
    options: UpdateOptions<Read> = {},
  ): Promise<Changed<Write, Key>> {
    checkArgument('the change of update', change, optionKinds.action);
    const { initial, timeout, ...others } = checkedOptions(options, known.update);
    const deadlineMs = systemClock.nowMs() + (timeout === undefined ? this.parts.timeoutMs : millisecondsOf(timeout));
    for (let longestPauseMs = updatePauseMs; ; longestPauseMs = Math.min(2 * longestPauseMs, maxUpdatePauseMs)) {
      const { signal, field, strict } = options;
      const call = { timeout: Math.max(1, deadlineMs - systemClock.nowMs()), signal, field, strict };
      const { entry: before, context } = await this.newest(key, call);
      const old = before === undefined ? this.initialOf(key, initial) : before.value;
      const value = await change(old, before?.siblings ?? [old]);
      const condition = before === undefined ? { ifAbsent: true } : { ifRevision: before.revision };
      const left = Math.max(1, deadlineMs - systemClock.nowMs());
      try {
        const seen = context === undefined ? condition : { context };
        const written = await this.put(key, value, { ...others, timeout: left, ...seen });
        return { key, value, ...written };
      } catch (error) {
        const isRefused = isRingraftError(error, 'CONFLICT') && error.happened === 'no';
        if (!isRefused || systemClock.nowMs() + longestPauseMs >= deadlineMs) throw error;
      }
      await pause(systemClock, randomBetween(systemRandom, 0, longestPauseMs));
    }
  }

  /** What a change is made of, and its context in a leaderless bucket. What the bucket is the first answer says. */
  private async newest(
    key: Key,
    call: CallOptions & LeaderlessCallOptions,
  ): Promise<{ readonly entry: Entry<Read, Key> | undefined; readonly context: string | undefined }> {
    const ask = (options: GetOptions): Promise<LookUpResult> =>
      this.read({ ...call, available: false, ...options }, (asked) =>
        this.parts.keys.lookUp(this.name, this.keyBytes(key), asked),
      );
    let found = await ask({});
    if (found.context === undefined && found.maybeStale) found = await ask({ consistency: 'linearizable' });
    const { item, context } = found;
    return { entry: item === undefined ? undefined : this.entryOf(key, item), context };
  }

  private initialOf(key: Key, initial: Read | undefined): Read {
    if (initial !== undefined) return initial;
    throw new RingraftError('NOT_FOUND', `no such key: ${String(key)}; give \`initial\` to begin with something`);
  }

  /** `found`: whether it was there. */
  async delete(key: Key, options?: DeleteOptions<Write>): Promise<DeleteResult> {
    return this.write(options, known.delete, (asked) => this.parts.keys.delete(this.name, this.keyBytes(key), asked));
  }

  /** Reads a value and removes its key in one step: of several who ask one gets it. `revision` is that of the removal. */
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

  /** Adds to a value that is a whole number as decimal text; a key that is not there counts from 0. */
  async incr(key: Key, by = 1, options?: ModifyOptions<Write>): Promise<IncrementResult> {
    return this.write(options, known.put, (asked) => this.parts.keys.incr(this.name, this.keyBytes(key), by, asked));
  }

  /** Adds bytes to the end of a value, whatever the codec of the bucket. */
  async append(key: Key, more: string | Uint8Array, options?: ModifyOptions<Write>): Promise<AppendResult> {
    return this.write(options, known.put, (asked) =>
      this.parts.keys.append(this.name, this.keyBytes(key), more, asked),
    );
  }

  /** Gives the key another time to live, from now; `'forever'`: none. */
  async touch(key: Key, ttl: Duration | 'forever', options?: RemoveOptions<Write>): Promise<TouchResult> {
    const ttlMs = ttl === 'forever' ? undefined : millisecondsOf(ttl);
    return this.write(options, known.remove, (asked) =>
      this.parts.keys.touch(this.name, this.keyBytes(key), ttlMs, asked),
    );
  }

  /** Puts a member into a set. Sets and flags are in leaderless buckets alone. */
  async add(key: Key, member: Write, options?: MergeOptions): Promise<DoneResult> {
    const { keys, valueCodec } = this.parts;
    return this.write(options, known.merge, (asked) =>
      keys.add(this.name, this.keyBytes(key), valueCodec.encode(member), asked),
    );
  }

  /** Takes a member out of a set. With the `context` of `members`: as it was seen there, whoever is asked. */
  async remove(key: Key, member: Write, options?: ChangeOptions): Promise<DoneResult> {
    const { keys, valueCodec } = this.parts;
    return this.write(options, known.change, (asked) =>
      keys.remove(this.name, this.keyBytes(key), valueCodec.encode(member), asked),
    );
  }

  /** Whether a member is in a set. */
  async contains(key: Key, member: Write, options?: GetOptions): Promise<boolean> {
    const { keys, valueCodec } = this.parts;
    const { found } = await this.read(options, (asked) =>
      keys.contains(this.name, this.keyBytes(key), valueCodec.encode(member), asked),
    );
    return found;
  }

  /** All members of a set; none where there is no such key. */
  async members(key: Key, options?: GetOptions): Promise<Members<Read>> {
    const found = await this.read(options, (asked) => this.parts.keys.members(this.name, this.keyBytes(key), asked));
    return { ...found, members: found.members.map((member) => this.valueOf(key, member)) };
  }

  /** Many changes to one set or map in one write: all of them take effect, or none. Needs feature level 15. */
  async edit(key: Key, changes: readonly Change<Write>[], options?: MergeOptions): Promise<DoneResult> {
    const { keys, valueCodec } = this.parts;
    return this.write(options, known.merge, (asked) =>
      keys.edit(this.name, this.keyBytes(key), encodedChanges(changes, valueCodec.encode), asked),
    );
  }

  /** Turns a flag on. Where others turn it off at the same time it is on. */
  async enable(key: Key, options?: MergeOptions): Promise<DoneResult> {
    return this.write(options, known.merge, (asked) => this.parts.keys.enable(this.name, this.keyBytes(key), asked));
  }

  async disable(key: Key, options?: ChangeOptions): Promise<DoneResult> {
    return this.write(options, known.change, (asked) => this.parts.keys.disable(this.name, this.keyBytes(key), asked));
  }

  /** Each key is a write of its own, not one transaction. Rejects with a PartlyFailedError unless all succeed. */
  async putMany(pairs: Iterable<readonly [Key, Write]>, options?: PutOptions<Write>): Promise<PutResult[]> {
    const { keys, valueCodec } = this.parts;
    const outcomes = await this.write(options, known.store, (asked) => {
      const raw = listOf(pairs, 'pairs')
        .map(checkedPair)
        .map(([key, value]) => [this.keyBytes(key), valueCodec.encode(value)] as const);
      return keys.putMany(this.name, raw, asked);
    });
    return allOf(outcomes);
  }

  /** As `putMany`. */
  async deleteMany(wanted: Iterable<Key>, options?: DeleteOptions<Write>): Promise<DeleteResult[]> {
    const outcomes = await this.write(options, known.delete, (asked) => {
      const raw = listOf(wanted, 'keys').map((key) => this.keyBytes(key));
      return this.parts.keys.deleteMany(this.name, raw, asked);
    });
    return allOf(outcomes);
  }

  /** Compares, then does, as one step: `bucket.transaction().when(key, { revision }).put(key, value).run()`. */
  transaction(...surplus: []): Transaction<Read, Write, Key> {
    refuseOptions('transaction, whose options go to run,', surplus);
    return new Transaction(this.coding, this.parts.keys);
  }

  /** What several keys held at one moment, in their order; undefined where there is none. */
  async getTogether(wanted: readonly Key[], options: CallOptions = {}): Promise<(Entry<Read, Key> | undefined)[]> {
    checkedOptions(options, known.together);
    checkList(wanted);
    const keys = wanted.map((key) => this.codecs.keyBytes(key));
    const asked = options.timeout === undefined ? {} : { timeoutMs: millisecondsOf(options.timeout) };
    const found = await unlessAborted(options.signal, 'no', () => this.parts.keys.getTogether(this.name, keys, asked));
    return found.map((entry, at) => (entry === undefined ? undefined : this.entryOf(wanted[at] as Key, entry)));
  }

  /** For transactions over several buckets (`store.transact`). */
  get coding(): Coding<Read, Write, Key> {
    const { valueCodec } = this.parts;
    return {
      name: this.name,
      keyBytes: (key) => this.codecs.keyBytes(key),
      valueBytes: (value) => Buffer.from(toBytes(valueCodec.encode(value), 'value')),
      value: (key, bytes) => this.valueOf(key, bytes),
    };
  }

  /** Entries by the bytes of their keys. Each page of them is read at its own moment. */
  async *scan(options: EntryListOptions<Key> = {}): AsyncGenerator<ListedEntry<Read, Key>> {
    const asked = scanOptionsOf(options, known.scan, this.parts.keyCodec.encode);
    for await (const { siblings, lease: _, memberExpiries: _expiries, ...item } of listUnlessAborted(
      this.parts.keys.scan(this.name, asked),
      options.signal,
    )) {
      yield { ...item, ...this.codecs.entry(siblings === undefined ? item : { ...item, siblings }) };
    }
  }

  /** Keys alone, as `scan` gives them. */
  async *keys(options: ListOptions<Key> = {}): AsyncGenerator<Key> {
    const asked = { ...scanOptionsOf(options, known.keys, this.parts.keyCodec.encode), keysOnly: true };
    for await (const { key } of listUnlessAborted(this.parts.keys.scan(this.name, asked), options.signal)) {
      yield this.codecs.key(key);
    }
  }

  async count(options: RangeOptions<Key> = {}): Promise<number> {
    const asked = scanOptionsOf(options, known.count, this.parts.keyCodec.encode);
    return unlessAborted(options.signal, 'no', () => this.parts.keys.count(this.name, asked));
  }

  /**
   * Entries that an index of the bucket finds, in its order: `find({ age: { gte: 18 } })`. Each page of them is read at its own moment. Rejects
   * with NOT_FOUND where the bucket has no such index, and with BUSY while it is being built.
   */
  async *find(where: Where, options: FoundListOptions<Key> = {}): AsyncGenerator<ListedEntry<Read, Key>> {
    const asked = scanOptionsOf(options, known.find, this.parts.keyCodec.encode);
    const items = this.parts.keys.find(this.name, where, asked);
    for await (const { place: _, siblings: _siblings, ...item } of listUnlessAborted(items, options.signal)) {
      yield { ...item, ...this.codecs.entry(item) };
    }
  }

  /** How many entries `find` gives. */
  async findCount(where: Where, options: FoundRangeOptions<Key> = {}): Promise<number> {
    const asked = scanOptionsOf(options, known.findRange, this.parts.keyCodec.encode);
    return unlessAborted(options.signal, 'no', () => this.parts.keys.findCount(this.name, where, asked));
  }

  /** How many entries `find` gives before that of the key: the place on a leaderboard, from 0 on. undefined: the key is not among them. */
  async findRank(where: Where, key: Key, options: FoundRangeOptions<Key> = {}): Promise<number | undefined> {
    const asked = scanOptionsOf(options, known.findRange, this.parts.keyCodec.encode);
    const bytes = this.keyBytes(key);
    return unlessAborted(options.signal, 'no', () => this.parts.keys.findRank(this.name, where, bytes, asked));
  }

  /**
   * What there is, then each change, for as long as the loop goes on: whatever becomes of nodes and connections, the last state of every key is
   * told. Values that were replaced before anybody asked may be left out. It ends with an error only where the bucket is removed, NATS does
   * not let this user read it, or a codec cannot decode a change and there is no `onDecodeError`.
   */
  watch(options: WatchOptions<Key> = {}): Watch<Read, Key> {
    checkedOptions(options, known.watch);
    const watched = watchedOf(this.name, options, this.codecs);
    return new Watch(this.codecs.wrapping, (since) => this.parts.watcher.read(watched, since), options);
  }

  /** A copy in memory that is kept up to date. Close it when it is not needed any more. */
  replica(options: ReplicaOptions<Read, Key> = {}): Replica<Read, Key> {
    checkedOptions(options, known.replica);
    const reader = this.parts.watcher.read(watchedOf(this.name, options, this.codecs), undefined);
    return new Replica(this.codecs, reader, this.parts.timeoutMs, options);
  }

  private get lockParts(): ReturnType<typeof lockPartsOf> {
    return lockPartsOf(this.name, this.parts.keys, this.parts.watcher);
  }

  /**
   * Begins a lease and renews it until `release`. What is put with it goes when this program is gone. The name has a `{tag}`, which the keys
   * that hang on it share.
   */
  async lease(name: string, options: LeaseOptions = {}): Promise<KeptLease> {
    return KeptLease.grant(this.lockParts, name, ttlOf(options));
  }

  /** One at a time holds it, in the order in which they came. */
  async lock(name: string, options: LockOptions = {}): Promise<Held> {
    return lock(this.lockParts, name, holdOptionsOf(options));
  }

  /** The same with so many at a time; everybody names the same number. */
  async semaphore(name: string, limit: number, options: LockOptions = {}): Promise<Held> {
    return semaphore(this.lockParts, name, limit, holdOptionsOf(options));
  }

  /** Resolves once this one leads; from then on `leaderOf` and its watchers read the value. */
  async elect(name: string, value: Write, options: LockOptions = {}): Promise<Elected<Write>> {
    const { encode } = this.parts.valueCodec;
    return elect(this.lockParts, name, value, encode, holdOptionsOf(options));
  }

  /** What the one who leads says of itself; undefined: nobody leads. */
  async leaderOf(name: string, options?: GetOptions): Promise<Read | undefined> {
    const key = leaderKey(name);
    const found = await this.read(options, (asked) => this.parts.keys.get(this.name, key, asked));
    return found === undefined ? undefined : this.parts.valueCodec.decode(found.value);
  }

  private keyBytes(key: Key): string | Uint8Array {
    return this.parts.keyCodec.encode(key);
  }

  private valueOf(key: Key, value: Buffer): Read {
    return this.codecs.value(key, value);
  }
}
