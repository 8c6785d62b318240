/** Transactions of one bucket, put together call by call. */
import { afterEffect, checkedOptions, RingraftError, refuseOptions } from '../../base/index.js';
import type { KeyClient, TransactionComparison, TransactionOutcome, TransactionWork } from '../direct/index.js';
import { unlessAborted } from './aborting.js';
import { type Duration, millisecondsOf } from './options.js';
import {
  knownInTransactions as known,
  type Requirement,
  type TransactionCallOptions,
  type TransactionConditions,
  type TransactionWriteOptions,
  writeFieldsOf,
} from './transaction-options.js';

/** What a bucket makes of keys and values. */
export type Coding<Read, Write, Key> = {
  readonly name: string;
  readonly keyBytes: (key: Key) => Buffer;
  readonly valueBytes: (value: Write) => Buffer;
  readonly value: (key: Key, bytes: Buffer) => Read;
};

/** What one operation came to, in the order in which they were named. */
export type TransactionEntry<Value, Key = string> = Omit<TransactionOutcome, 'key' | 'value' | 'bucket'> & {
  readonly key: Key;
  /** Of a `get` that found one. */
  readonly value?: Value;
};

export type TransactionDone<Value, Key = string> = {
  /** Whether all that was required was so. Otherwise what stands behind `otherwise()` was done. */
  readonly succeeded: boolean;
  readonly results: readonly TransactionEntry<Value, Key>[];
};

type Step<Key> = { readonly key: Key; readonly work: TransactionWork };

/** Nothing is sent before `run`. */
export class Transaction<Read, Write = Read, Key = string> {
  private readonly comparisons: TransactionComparison[] = [];
  private readonly branches: [Step<Key>[], Step<Key>[]] = [[], []];
  private isElse = false;
  /** A `when` came behind `otherwise`. */
  private isElseIf = false;

  constructor(
    private readonly coding: Coding<Read, Write, Key>,
    private readonly keys: Pick<KeyClient, 'transact'>,
  ) {}

  /** The operations before `otherwise()` are done only if this holds, and every other requirement. */
  when(key: Key, requirement: Requirement<Write>, ...surplus: []): this {
    const { revision, value, number, is } = checkedOptions(requirement, known.when);
    refuseOptions('when, beside its requirement,', surplus);
    const { keyBytes, valueBytes } = this.coding;
    const compared = value === undefined ? undefined : valueBytes(value as Write);
    this.comparisons.push({ key: keyBytes(key), revision, value: compared, number, is });
    this.isElseIf = this.isElse;
    return this;
  }

  /** What follows is done if something that is required is not so. */
  otherwise(...surplus: []): this {
    if ((surplus as readonly unknown[]).some((argument) => argument !== undefined)) {
      throw new RingraftError('BAD_REQUEST', '`otherwise` takes no arguments: its operations are the calls behind it');
    }
    if (this.isElse) throw new RingraftError('BAD_REQUEST', 'a transaction has one `otherwise`');
    this.isElse = true;
    return this;
  }

  private add(key: Key, work: TransactionWork): this {
    if (this.isElseIf) {
      const message = 'a `when` behind `otherwise` does not guard what follows it: give the write a condition instead';
      throw new RingraftError('BAD_REQUEST', message);
    }
    this.branches[this.isElse ? 1 : 0].push({ key, work });
    return this;
  }

  get(key: Key, ...surplus: []): this {
    refuseOptions('get in a transaction', surplus);
    return this.add(key, { op: 'get', key: this.coding.keyBytes(key) });
  }

  put(key: Key, value: Write, options: TransactionWriteOptions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    const fields = writeFieldsOf(options, known.write, valueBytes);
    return this.add(key, { op: 'put', key: keyBytes(key), value: valueBytes(value), ...fields });
  }

  delete(key: Key, options: TransactionConditions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    return this.add(key, { op: 'delete', key: keyBytes(key), ...writeFieldsOf(options, known.conditions, valueBytes) });
  }

  /** Adds to a value that is a whole number as decimal text. */
  incr(key: Key, by = 1, options: TransactionWriteOptions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    return this.add(key, { op: 'incr', key: keyBytes(key), by, ...writeFieldsOf(options, known.write, valueBytes) });
  }

  /** Adds bytes to the end of a value, whatever the codec of the bucket. */
  append(key: Key, more: string | Uint8Array, options: TransactionWriteOptions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    const fields = writeFieldsOf(options, known.write, valueBytes);
    return this.add(key, { op: 'append', key: keyBytes(key), value: more, ...fields });
  }

  /** Gives the key another time to live, from now; `'forever'`: none. */
  touch(key: Key, ttl: Duration | 'forever', options: TransactionConditions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    const fields = writeFieldsOf(options, known.conditions, valueBytes);
    const time = ttl === 'forever' ? {} : { ttlMs: millisecondsOf(ttl) };
    return this.add(key, { op: 'touch', key: keyBytes(key), ...time, ...fields });
  }

  /** Either everything is done or nothing. Rejects with CONFLICT if the condition of a write that is to be done does not hold. */
  async run(options: TransactionCallOptions = {}): Promise<TransactionDone<Read, Key>> {
    const { timeout, signal, requestId } = checkedOptions(options, known.run);
    const asked = { requestId, timeoutMs: timeout === undefined ? undefined : millisecondsOf(timeout) };
    const [first, second] = this.branches;
    const request = {
      if: [...this.comparisons],
      do: first.map(({ work }) => work),
      else: second.map(({ work }) => work),
    };
    const { succeeded, results } = await unlessAborted(signal, 'unknown', () =>
      this.keys.transact(this.coding.name, request, asked),
    );
    const steps = succeeded ? first : second;
    try {
      return { succeeded, results: results.map((result, at) => this.shown((steps[at] as Step<Key>).key, result)) };
    } catch (error) {
      const hasWritten = results.some(({ op }) => op !== 'get');
      throw hasWritten ? afterEffect(error, 'the transaction was committed', { succeeded, results }) : error;
    }
  }

  private shown(
    key: Key,
    { value, key: _key, bucket: _bucket, ...facts }: TransactionOutcome,
  ): TransactionEntry<Read, Key> {
    return value === undefined ? { ...facts, key } : { ...facts, key, value: this.coding.value(key, value) };
  }
}
