/**
 * The object that the function of `store.transact` gets. It records a run's reads and buffers its writes until the
 * commit.
 */
import {
  bytesToMapKey,
  ConflictError,
  describeValue,
  isThenable,
  RingraftError,
  refuseExtraOptions,
} from '../../base/index.js';
import type { CallDeadline, GetResult, TransactionRequest, TransactionWork } from '../../protocol/calls/index.js';
import type { ClusterIdentity, ErrorContext, KeyClient, LifetimeOptions } from '../core/index.js';
import {
  lifetimeOptionsInTransaction,
  originOf,
  refuseOtherCluster,
  withErrorContext,
  withLifetimeInquiry,
} from '../core/index.js';
import { type BufferedWrite, combineWrites, conditionHoldsAfter, incremented } from './buffered-writes.js';
import type { BucketAndKey, KeyClaim } from './key-turns.js';
import { timeoutAndSignalOf } from './options.js';
import type { Coding } from './transaction.js';
import {
  acceptedTransactionOptions,
  optionsIgnoredByGet,
  type TransactionConditions,
  type TransactionWriteOptions,
  type WriteFields,
  writeFieldsOf,
} from './transaction-options.js';

/** What a transaction needs of a bucket. Every bucket from `store.bucket` has it. */
export type TransactedBucket<Read, Write, Key> = { readonly coding: Coding<Read, Write, Key> };

const nameOf = ({ bucket, key }: BucketAndKey): string => `${bucket} ${bytesToMapKey(key)}`;

/** The read set and write set of one run of the function. */
export class ReadWriteSet {
  /** The revision of each key that was read. */
  readonly comparisons: (BucketAndKey & { readonly revision: number })[] = [];
  /**
   * The first key that the function used. It cannot depend on anything that the function read, so every run begins with
   * it.
   */
  firstKey: BucketAndKey | undefined;
  /** Set if a write's condition fails against the function's own earlier write. */
  conflict: ConflictError | undefined;
  hasEnded = false;
  private readonly reads = new Map<string, Promise<Buffer | undefined>>();
  /** The keys that the function has asked for, also if its own write gave the value. */
  private readonly requestedKeys = new Set<string>();
  /** The entries that the completed reads have found; undefined for a missing key. */
  private readonly entries = new Map<string, GetResult | undefined>();
  private readonly writesByKey = new Map<string, BufferedWrite>();

  constructor(
    private readonly client: Pick<KeyClient, 'get' | 'lifetimeFallback'>,
    private readonly deadline: CallDeadline,
    readonly events: ErrorContext['events'],
  ) {}

  get writes(): readonly TransactionWork[] {
    return [...this.writesByKey.values()];
  }

  /**
   * The shard of the first write decides the commit and needs no lock, so many transactions can write that key at once.
   * A key that was read gains nothing from this, and leaves the place to a counter.
   */
  get writesWithCounterFirst(): readonly TransactionWork[] {
    const writes = [...this.writesByKey.values()];
    const index = writes.findIndex((write) => !this.reads.has(nameOf(write)));
    return writes[index]?.op === 'incr' ? [writes[index], ...writes.toSpliced(index, 1)] : writes;
  }

  /** The keys that were read. A key that is only written needs no turn, because no other write can make that fail. */
  get claims(): readonly KeyClaim[] {
    return this.comparisons.map(({ bucket, key }) => ({
      bucket,
      key,
      mode: this.writesByKey.has(nameOf({ bucket, key })) ? 'write' : 'read',
    }));
  }

  /** A key that an earlier run has read with another revision. */
  keyChangedSince(earlierRun: ReadWriteSet): BucketAndKey | undefined {
    const revisions = new Map(earlierRun.comparisons.map((read) => [nameOf(read), read.revision]));
    return this.comparisons.find((read) => (revisions.get(nameOf(read)) ?? read.revision) !== read.revision);
  }

  /** Each key is read once, also by calls that overlap: the commit can check only one revision of it. */
  async read(target: BucketAndKey): Promise<Buffer | undefined> {
    this.firstKey ??= target;
    const name = nameOf(target);
    this.requestedKeys.add(name);
    const bufferedWrite = this.writesByKey.get(name);
    if (bufferedWrite?.op === 'put') return Buffer.from(bufferedWrite.value);
    if (bufferedWrite?.op === 'delete') return undefined;
    const read = this.reads.get(name) ?? this.fetch(target, name);
    this.reads.set(name, read);
    return bufferedWrite === undefined ? read : incremented(target.key, await read, bufferedWrite.by);
  }

  /** Undefined unless a completed read has found the key. */
  storedValueOf(target: BucketAndKey): Buffer | undefined {
    return this.entries.get(nameOf(target))?.value;
  }

  private async fetch({ bucket, key }: BucketAndKey, name: string): Promise<Buffer | undefined> {
    const limits = timeoutAndSignalOf(this.deadline.nextStep());
    const options = { ...limits, consistency: 'linearizable', available: false } as const;
    const read = withLifetimeInquiry(
      () => this.client.get(bucket, key, options),
      this.client,
      { bucket, key },
      this.deadline,
    );
    const entry = await read.catch((error: unknown) => {
      this.reads.delete(name);
      return this.deadline.rethrowWithCallTimeout(error);
    });
    if (!this.hasEnded) this.comparisons.push({ bucket, key, revision: entry?.revision ?? 0 });
    this.entries.set(name, entry);
    return entry?.value;
  }

  /** Adapts the puts of keys that were read to what the cluster supports. Call it once, after the function has ended. */
  resolveLifetimes(): Promise<unknown> | undefined {
    const pendingOptions: Promise<void>[] = [];
    for (const [name, write] of this.writesByKey) {
      if (write.keepLifetime !== true || !this.entries.has(name)) continue;
      const { bucket, key, ttlMs, keepTtl } = write;
      const entry = this.entries.get(name);
      const read = {
        bucket,
        key,
        expiresAtMs: entry?.expiresAtMs,
        hasTtlOption: ttlMs !== undefined || keepTtl === true,
      };
      const adapt = (options: LifetimeOptions): void => {
        if (options.keepLifetime !== true)
          this.writesByKey.set(name, { ...write, keepLifetime: undefined, ...(options as WriteFields) });
      };
      const options: LifetimeOptions | Promise<LifetimeOptions> =
        entry === undefined ? {} : lifetimeOptionsInTransaction(this.client, read, this.deadline);
      if (isThenable(options)) pendingOptions.push(options.then(adapt));
      else adapt(options);
    }
    return pendingOptions.length === 0
      ? undefined
      : this.deadline.waitFor(Promise.all(pendingOptions), 'before its commit');
  }

  /** A put of a key that the function has read changes only the value. */
  write(givenWrite: BufferedWrite): void {
    this.firstKey ??= { bucket: givenWrite.bucket, key: givenWrite.key };
    const name = nameOf(givenWrite);
    const isModification = givenWrite.op === 'put' && this.requestedKeys.has(name);
    const write = isModification ? Object.assign(givenWrite, { keepLifetime: true } as const) : givenWrite;
    const earlierWrite = this.writesByKey.get(name);
    if (earlierWrite === undefined) {
      this.writesByKey.set(name, write);
      return;
    }
    if (!conditionHoldsAfter(earlierWrite, write)) {
      const message = `${write.op} of ${write.key}: the condition does not hold after the earlier write of this key in the same transaction`;
      this.conflict ??= new ConflictError(`${message}; nothing was changed`, 0);
    }
    this.writesByKey.set(name, combineWrites(earlierWrite, write));
  }
}

/** The reads and writes of one run of `store.transact`. Its methods throw BAD_REQUEST once the function has ended. */
export class Transacting {
  /** @internal */
  constructor(
    private readonly readWriteSet: ReadWriteSet,
    private readonly clusterIdentity: ClusterIdentity | undefined,
  ) {}

  /** Reads a key; undefined if it does not exist. It sees the function's own earlier writes. */
  async get<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    ...extraArgs: []
  ): Promise<Read | undefined> {
    const { name, keyBytes, value } = this.codingOf(bucket, 'get');
    refuseExtraOptions('get in a transaction', extraArgs, optionsIgnoredByGet);
    const target = { bucket: name, key: keyBytes(key) };
    const bytes = await this.readWriteSet.read(target).catch((error: unknown) => {
      throw withErrorContext(error, { ...target, events: this.readWriteSet.events });
    });
    return bytes === undefined ? undefined : value(key, bytes);
  }

  /** If the function has read the key, only its value changes, as with `update`. Otherwise the put replaces its TTL and lease. */
  put<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    value: Write,
    options: TransactionWriteOptions<Write> = {},
  ): void {
    const { name, keyBytes, valueBytes } = this.codingOf(bucket, 'put');
    const fields = writeFieldsOf(options, acceptedTransactionOptions.write, valueBytes);
    const target = { bucket: name, key: keyBytes(key) };
    const bytes = valueBytes(value, this.readWriteSet.storedValueOf(target));
    this.readWriteSet.write({ op: 'put', ...target, value: bytes, ...fields });
  }

  delete<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    options: TransactionConditions<Write> = {},
  ): void {
    const { name, keyBytes, valueBytes } = this.codingOf(bucket, 'delete');
    const fields = writeFieldsOf(options, acceptedTransactionOptions.conditions, valueBytes);
    this.readWriteSet.write({ op: 'delete', bucket: name, key: keyBytes(key), ...fields });
  }

  /**
   * Adds to an integer stored as decimal text, whatever the bucket's codec. A missing key counts as 0. The key is not
   * read, so other writes of it do not make the function run again, unless the function also calls `get` for it.
   */
  incr<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    by = 1,
    options: TransactionWriteOptions<Write> = {},
  ): void {
    const { name, keyBytes, valueBytes } = this.codingOf(bucket, 'incr');
    if (!Number.isSafeInteger(by)) {
      const message = `the amount of incr must be an integer between -2^53 and 2^53, not ${describeValue(by)}`;
      throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'by' } });
    }
    const fields = writeFieldsOf(options, acceptedTransactionOptions.write, valueBytes);
    this.readWriteSet.write({ op: 'incr', bucket: name, key: keyBytes(key), by, ...fields });
  }

  /** @internal Whether the function has neither read nor written so far. */
  get isEmpty(): boolean {
    return this.readWriteSet.firstKey === undefined;
  }

  /** @internal The commit request for the reads and writes so far. */
  get request(): TransactionRequest {
    return { if: [...this.readWriteSet.comparisons], do: this.readWriteSet.writes };
  }

  /** @internal The bucket of the function's first key. */
  get bucket(): string {
    return this.readWriteSet.firstKey?.bucket ?? '';
  }

  private codingOf<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    method: string,
  ): Coding<Read, Write, Key> {
    if (this.readWriteSet.hasEnded) {
      const message = `${method} was called after the function of its transaction had ended; await it in the function`;
      throw new RingraftError('BAD_REQUEST', message);
    }
    const coding = (bucket as Partial<typeof bucket> | undefined)?.coding;
    if (coding === undefined) {
      const message = `${method} requires a bucket from store.bucket() as its first argument, not ${describeValue(bucket)}`;
      throw new RingraftError('BAD_REQUEST', message);
    }
    const { name } = coding;
    refuseOtherCluster('BAD_REQUEST', `bucket ${name}`, originOf(coding)?.cluster, this.clusterIdentity, {
      bucket: name,
    });
    return coding;
  }
}
