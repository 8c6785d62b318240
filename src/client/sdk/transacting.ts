/**
 * The object that the function of `store.transact` gets. It records a run's reads and buffers its writes until the
 * commit.
 */
import { ConflictError, described, mapKey, RingraftError, refuseOptions } from '../../base/index.js';
import type {
  CallDeadline,
  KeyClient,
  TransactionComparison,
  TransactionRequest,
  TransactionWork,
} from '../core/index.js';
import { limitsOf } from './options.js';
import type { Coding } from './transaction.js';
import {
  ignoredByGet,
  knownInTransactions,
  type TransactionConditions,
  type TransactionWriteOptions,
  type WriteFields,
  writeFieldsOf,
} from './transaction-options.js';

/** What a transaction needs of a bucket. Every bucket from `store.bucket` has it. */
export type TransactedBucket<Read, Write, Key> = { readonly coding: Coding<Read, Write, Key> };

export type BucketAndKey = { readonly bucket: string; readonly key: Buffer };

type Write = BucketAndKey & WriteFields & ({ readonly op: 'put'; readonly value: Buffer } | { readonly op: 'delete' });

const nameOf = ({ bucket, key }: BucketAndKey): string => `${bucket} ${mapKey(key)}`;

/** The read set and write set of one run of the function. */
export class Footprint {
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
  private readonly written = new Map<string, Write>();

  constructor(
    private readonly client: Pick<KeyClient, 'get'>,
    private readonly deadline: CallDeadline,
    private readonly signal: AbortSignal | undefined,
  ) {}

  get writes(): readonly TransactionWork[] {
    return [...this.written.values()];
  }

  /** Each key is read once, also by calls that overlap: the commit can check only one revision of it. */
  async read(wanted: BucketAndKey): Promise<Buffer | undefined> {
    this.firstKey ??= wanted;
    const name = nameOf(wanted);
    const own = this.written.get(name);
    if (own !== undefined) return own.op === 'put' ? Buffer.from(own.value) : undefined;
    const read = this.reads.get(name) ?? this.fetch(wanted, name);
    this.reads.set(name, read);
    return read;
  }

  private async fetch({ bucket, key }: BucketAndKey, name: string): Promise<Buffer | undefined> {
    const limits = limitsOf({ timeout: this.deadline.leftMs(), signal: this.signal });
    const options = { ...limits, consistency: 'linearizable', available: false } as const;
    const found = await this.client.get(bucket, key, options).catch((error: unknown) => {
      this.reads.delete(name);
      return this.deadline.rethrow(error);
    });
    if (!this.hasEnded) this.comparisons.push({ bucket, key, revision: found?.revision ?? 0 });
    return found?.value;
  }

  /**
   * The last write of a key wins, under the condition of the first, since only that condition refers to the stored
   * value.
   */
  write(write: Write): void {
    this.firstKey ??= { bucket: write.bucket, key: write.key };
    const name = nameOf(write);
    const earlier = this.written.get(name);
    if (earlier === undefined) {
      this.written.set(name, write);
      return;
    }
    if (!holdsAfter(earlier, write)) {
      const message = `${write.op} of ${write.key}: the condition does not hold after the earlier write of this key in the same transaction`;
      this.conflict ??= new ConflictError(`${message}; nothing was changed`, 0);
    }
    const { ifAbsent, ifRevision, ifValue } = earlier;
    this.written.set(name, { ...write, ...ttlAfter(earlier, write), ifAbsent, ifRevision, ifValue });
  }
}

/** With `keepTtl`, a write keeps the TTL of the function's earlier put. After a delete, the key is new. */
function ttlAfter(earlier: Write, { keepTtl }: Write): Pick<WriteFields, 'ttlMs' | 'keepTtl'> {
  if (keepTtl !== true) return {};
  return earlier.op === 'put' ? { ttlMs: earlier.ttlMs, keepTtl: earlier.keepTtl } : { keepTtl: undefined };
}

function holdsAfter(earlier: Write, { ifAbsent, ifRevision, ifValue }: Write): boolean {
  if (ifAbsent === true || ifRevision === 0) return earlier.op === 'delete';
  if (ifValue !== undefined) return earlier.op === 'put' && earlier.value.equals(ifValue);
  if (ifRevision === undefined) return true;
  const message = `ifRevision cannot follow a write of ${earlier.key} in the same transaction, because that write has no revision yet`;
  throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'ifRevision' } });
}

/** The reads and writes of one run of `store.transact`. Its methods throw BAD_REQUEST once the function has ended. */
export class Transacting {
  /** @internal */
  constructor(private readonly footprint: Footprint) {}

  /** Reads a key; undefined if it does not exist. It sees the function's own earlier writes. */
  async get<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    ...surplus: []
  ): Promise<Read | undefined> {
    const { name, keyBytes, value } = this.codingOf(bucket, 'get');
    refuseOptions('get in a transaction', surplus, ignoredByGet);
    const bytes = await this.footprint.read({ bucket: name, key: keyBytes(key) });
    return bytes === undefined ? undefined : value(key, bytes);
  }

  put<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    value: Write,
    options: TransactionWriteOptions<Write> = {},
  ): void {
    const { name, keyBytes, valueBytes } = this.codingOf(bucket, 'put');
    const fields = writeFieldsOf(options, knownInTransactions.write, valueBytes);
    this.footprint.write({ op: 'put', bucket: name, key: keyBytes(key), value: valueBytes(value), ...fields });
  }

  delete<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    key: Key,
    options: TransactionConditions<Write> = {},
  ): void {
    const { name, keyBytes, valueBytes } = this.codingOf(bucket, 'delete');
    const fields = writeFieldsOf(options, knownInTransactions.conditions, valueBytes);
    this.footprint.write({ op: 'delete', bucket: name, key: keyBytes(key), ...fields });
  }

  /** Whether the function has neither read nor written so far. */
  get isEmpty(): boolean {
    return this.footprint.firstKey === undefined;
  }

  /** The commit request for the reads and writes so far. */
  get request(): TransactionRequest {
    return { if: [...this.footprint.comparisons], do: this.footprint.writes };
  }

  /** The bucket of the function's first key. */
  get bucket(): string {
    return this.footprint.firstKey?.bucket ?? '';
  }

  private codingOf<Read, Write, Key>(
    bucket: TransactedBucket<Read, Write, Key>,
    method: string,
  ): Coding<Read, Write, Key> {
    if (this.footprint.hasEnded) {
      const message = `${method} was called after the function of its transaction had ended; await it in the function`;
      throw new RingraftError('BAD_REQUEST', message);
    }
    const coding = (bucket as Partial<typeof bucket> | undefined)?.coding;
    if (coding !== undefined) return coding;
    throw new RingraftError(
      'BAD_REQUEST',
      `${method} requires a bucket from store.bucket() as its first argument, not ${described(bucket)}`,
    );
  }
}
