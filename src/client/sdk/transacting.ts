/**
 * The object that the function of `store.transact` gets. It records a run's reads and buffers its writes until the
 * commit.
 */
import { bytesToMapKey, ConflictError, describeValue, RingraftError, refuseExtraOptions } from '../../base/index.js';
import type {
  CallDeadline,
  ClusterIdentity,
  ErrorContext,
  KeyClient,
  TransactionComparison,
  TransactionRequest,
  TransactionWork,
} from '../core/index.js';
import { originOf, refuseOtherCluster, withErrorContext } from '../core/index.js';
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

export type BucketAndKey = { readonly bucket: string; readonly key: Buffer };

type Write = BucketAndKey & WriteFields & ({ readonly op: 'put'; readonly value: Buffer } | { readonly op: 'delete' });

const nameOf = ({ bucket, key }: BucketAndKey): string => `${bucket} ${bytesToMapKey(key)}`;

/** The read set and write set of one run of the function. */
export class ReadWriteSet {
  /** The revision of each key that was read. */
  readonly comparisons: TransactionComparison[] = [];
  /**
   * The first key that the function used. It cannot depend on anything that the function read, so every run begins with
   * it.
   */
  firstKey: BucketAndKey | undefined;
  /** Set if a write's condition fails against the function's own earlier write. */
  conflict: ConflictError | undefined;
  hasEnded = false;
  private readonly reads = new Map<string, Promise<Buffer | undefined>>();
  private readonly writesByKey = new Map<string, Write>();

  constructor(
    private readonly client: Pick<KeyClient, 'get'>,
    private readonly deadline: CallDeadline,
    readonly events: ErrorContext['events'],
  ) {}

  get writes(): readonly TransactionWork[] {
    return [...this.writesByKey.values()];
  }

  /** Each key is read once, also by calls that overlap: the commit can check only one revision of it. */
  async read(target: BucketAndKey): Promise<Buffer | undefined> {
    this.firstKey ??= target;
    const name = nameOf(target);
    const bufferedWrite = this.writesByKey.get(name);
    if (bufferedWrite !== undefined) return bufferedWrite.op === 'put' ? Buffer.from(bufferedWrite.value) : undefined;
    const read = this.reads.get(name) ?? this.fetch(target, name);
    this.reads.set(name, read);
    return read;
  }

  private async fetch({ bucket, key }: BucketAndKey, name: string): Promise<Buffer | undefined> {
    const limits = timeoutAndSignalOf(this.deadline.nextStep());
    const options = { ...limits, consistency: 'linearizable', available: false } as const;
    const entry = await this.client.get(bucket, key, options).catch((error: unknown) => {
      this.reads.delete(name);
      return this.deadline.rethrowWithCallTimeout(error);
    });
    if (!this.hasEnded) this.comparisons.push({ bucket, key, revision: entry?.revision ?? 0 });
    return entry?.value;
  }

  /**
   * The last write of a key wins, under the condition of the first, since only that condition refers to the stored
   * value.
   */
  write(write: Write): void {
    this.firstKey ??= { bucket: write.bucket, key: write.key };
    const name = nameOf(write);
    const earlierWrite = this.writesByKey.get(name);
    if (earlierWrite === undefined) {
      this.writesByKey.set(name, write);
      return;
    }
    if (!conditionHoldsAfter(earlierWrite, write)) {
      const message = `${write.op} of ${write.key}: the condition does not hold after the earlier write of this key in the same transaction`;
      this.conflict ??= new ConflictError(`${message}; nothing was changed`, 0);
    }
    const { ifAbsent, ifRevision, ifValue } = earlierWrite;
    this.writesByKey.set(name, { ...write, ...ttlAfter(earlierWrite, write), ifAbsent, ifRevision, ifValue });
  }
}

/** With `keepTtl`, a write keeps the TTL of the function's earlier put. After a delete, the key is new. */
function ttlAfter(earlierWrite: Write, { keepTtl }: Write): Pick<WriteFields, 'ttlMs' | 'keepTtl'> {
  if (keepTtl !== true) return {};
  return earlierWrite.op === 'put'
    ? { ttlMs: earlierWrite.ttlMs, keepTtl: earlierWrite.keepTtl }
    : { keepTtl: undefined };
}

function conditionHoldsAfter(earlierWrite: Write, { ifAbsent, ifRevision, ifValue }: Write): boolean {
  if (ifAbsent === true || ifRevision === 0) return earlierWrite.op === 'delete';
  if (ifValue !== undefined) return earlierWrite.op === 'put' && earlierWrite.value.equals(ifValue);
  if (ifRevision === undefined) return true;
  const message = `ifRevision cannot follow a write of ${earlierWrite.key} in the same transaction, because that write has no revision yet`;
  throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'ifRevision' } });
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

  put<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    value: Write,
    options: TransactionWriteOptions<Write> = {},
  ): void {
    const { name, keyBytes, valueBytes } = this.codingOf(bucket, 'put');
    const fields = writeFieldsOf(options, acceptedTransactionOptions.write, valueBytes);
    this.readWriteSet.write({ op: 'put', bucket: name, key: keyBytes(key), value: valueBytes(value), ...fields });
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

  /** Whether the function has neither read nor written so far. */
  get isEmpty(): boolean {
    return this.readWriteSet.firstKey === undefined;
  }

  /** The commit request for the reads and writes so far. */
  get request(): TransactionRequest {
    return { if: [...this.readWriteSet.comparisons], do: this.readWriteSet.writes };
  }

  /** The bucket of the function's first key. */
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
