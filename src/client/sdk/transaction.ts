/** A builder for transactions on one bucket. */
import {
  checkedOptions,
  RingraftError,
  refuseExtraOptions,
  retryableWithRequestId,
  withUnknownOutcome,
} from '../../base/index.js';
import type { TransactionComparison, TransactionOutcome, TransactionWork } from '../../protocol/calls/index.js';
import { copyIfBytes } from '../../protocol/calls/index.js';
import type { KeyClient } from '../core/index.js';
import { addErrorContext, type ErrorContext, type Origin, type originKey } from '../core/index.js';
import { type Duration, millisecondsOf, timeoutAndSignalOf } from './options.js';
import {
  acceptedTransactionOptions as known,
  optionsIgnoredByGet,
  type Requirement,
  type TransactionCallOptions,
  type TransactionConditions,
  type TransactionWriteOptions,
  writeFieldsOf,
} from './transaction-options.js';

/** A bucket's name and its conversions of keys and values. The encoders return copies. */
export type Coding<Read, Write, Key> = {
  readonly name: string;
  readonly keyBytes: (key: Key) => Buffer;
  /** `previous` is the stored value that `value` was derived from. */
  readonly valueBytes: (value: Write, previous?: Buffer) => Buffer;
  readonly value: (key: Key, bytes: Buffer) => Read;
  /** @internal */
  readonly [originKey]?: Origin;
};

/** The result of one operation. Results are in the order of the operations. */
export type TransactionEntry<Value, Key = string> = Omit<TransactionOutcome, 'key' | 'value' | 'bucket'> & {
  readonly key: Key;
  /** The value that a `get` found. */
  readonly value?: Value;
};

export type TransactionDone<Value, Key = string> = {
  /** Whether all `when` requirements held. If not, the operations after `otherwise()` ran. */
  readonly succeeded: boolean;
  readonly results: readonly TransactionEntry<Value, Key>[];
};

type Step<Key> = { readonly key: Key; readonly work: TransactionWork };

/** Builds a transaction call by call. Nothing is sent before `run`. */
export class Transaction<Read, Write = Read, Key = string> {
  private readonly comparisons: TransactionComparison[] = [];
  private readonly branches: [Step<Key>[], Step<Key>[]] = [[], []];
  private isElse = false;
  /** Whether `when` was called after `otherwise`. */
  private isElseIf = false;

  /** @internal */
  constructor(
    private readonly coding: Coding<Read, Write, Key>,
    private readonly keyClient: Pick<KeyClient, 'transact'>,
    private readonly errorContext: ErrorContext = {},
  ) {}

  static {
    addErrorContext(Transaction.prototype, ['run'], (transaction) => transaction.errorContext);
  }

  /** Adds a requirement. The operations before `otherwise()` run only if all requirements hold. */
  when(key: Key, requirement: Requirement<Write>, ...extraArgs: []): this {
    const { revision, value, number, is } = checkedOptions(requirement, known.when);
    refuseExtraOptions('when, beside its requirement,', extraArgs);
    const { keyBytes, valueBytes } = this.coding;
    const comparedBytes = value === undefined ? undefined : valueBytes(value as Write);
    this.comparisons.push({ key: keyBytes(key), revision, value: comparedBytes, number, is });
    this.isElseIf = this.isElse;
    return this;
  }

  /** The operations that follow run if any requirement does not hold. */
  otherwise(...extraArgs: []): this {
    if ((extraArgs as readonly unknown[]).some((argument) => argument !== undefined)) {
      throw new RingraftError('BAD_REQUEST', '`otherwise` takes no arguments: chain its operations after it');
    }
    if (this.isElse) throw new RingraftError('BAD_REQUEST', 'a transaction can have only one `otherwise`');
    this.isElse = true;
    return this;
  }

  private add(key: Key, work: TransactionWork): this {
    if (this.isElseIf) {
      const message =
        'a `when` after `otherwise` does not guard the operations that follow it; put a condition on the write instead';
      throw new RingraftError('BAD_REQUEST', message);
    }
    this.branches[this.isElse ? 1 : 0].push({ key: copyIfBytes(key) as Key, work });
    return this;
  }

  get(key: Key, ...extraArgs: []): this {
    refuseExtraOptions('get in a transaction', extraArgs, optionsIgnoredByGet);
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

  /** Adds to an integer stored as decimal text. */
  incr(key: Key, by = 1, options: TransactionWriteOptions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    return this.add(key, { op: 'incr', key: keyBytes(key), by, ...writeFieldsOf(options, known.write, valueBytes) });
  }

  /** Appends raw bytes to a value, bypassing the bucket's codec. */
  append(key: Key, suffix: string | Uint8Array, options: TransactionWriteOptions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    const fields = writeFieldsOf(options, known.write, valueBytes);
    return this.add(key, { op: 'append', key: keyBytes(key), value: copyIfBytes(suffix), ...fields });
  }

  /** Sets the key's TTL, counted from now. `'forever'` removes the TTL. */
  touch(key: Key, ttl: Duration | 'forever', options: TransactionConditions<Write> = {}): this {
    const { keyBytes, valueBytes } = this.coding;
    const fields = writeFieldsOf(options, known.conditions, valueBytes);
    const ttlField = ttl === 'forever' ? {} : { ttlMs: millisecondsOf(ttl) };
    return this.add(key, { op: 'touch', key: keyBytes(key), ...ttlField, ...fields });
  }

  /**
   * Runs the transaction atomically. Rejects with CONFLICT if the condition of a write in the chosen branch does not
   * hold.
   */
  async run(options: TransactionCallOptions = {}): Promise<TransactionDone<Read, Key>> {
    const { timeout, signal, requestId } = checkedOptions(options, known.run);
    const clientOptions = { requestId, ...timeoutAndSignalOf({ timeout, signal }) };
    const [thenSteps, elseSteps] = this.branches;
    const request = {
      if: [...this.comparisons],
      do: thenSteps.map(({ work }) => work),
      else: elseSteps.map(({ work }) => work),
    };
    const { succeeded, results } = await this.keyClient
      .transact(this.coding.name, request, clientOptions)
      .catch((error: unknown) => Promise.reject(retryableWithRequestId(error, requestId)));
    const steps = succeeded ? thenSteps : elseSteps;
    try {
      return {
        succeeded,
        results: results.map((result, index) => this.toEntry((steps[index] as Step<Key>).key, result)),
      };
    } catch (error) {
      const hasWritten = results.some(({ op }) => op !== 'get');
      throw hasWritten ? withUnknownOutcome(error, 'the transaction was committed', { succeeded, results }) : error;
    }
  }

  private toEntry(
    key: Key,
    { value, key: _key, bucket: _bucket, ...metadata }: TransactionOutcome,
  ): TransactionEntry<Read, Key> {
    return Object.assign(metadata, value === undefined ? { key } : { key, value: this.coding.value(key, value) });
  }
}
