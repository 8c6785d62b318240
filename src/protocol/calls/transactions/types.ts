/** The public types of transactions. */
import type { comparisonFields, comparisonOperators, FieldsOfPart, operationFields, receiptFields } from './fields.js';

export type ComparisonSign = (typeof comparisonOperators)[number];

/**
 * A comparison on one key, with exactly one of `revision`, `value` and `number`. On a missing key, comparisons of
 * `value` and `number` are always false.
 */
export type TransactionComparison = FieldsOfPart<typeof comparisonFields, 'key'>;

type Operations = typeof operationFields;
type Unconditional = {
  readonly [Name in Exclude<keyof Operations['delete'], keyof Operations['get']>]?: undefined;
};

export type TransactionWork =
  | ({ readonly op: 'get' | 'delete' } & FieldsOfPart<Operations['get'], 'key'> & Unconditional)
  | ({ readonly op: 'delete' } & FieldsOfPart<Operations['delete'], 'key'>)
  | ({ readonly op: 'put' | 'append' } & FieldsOfPart<Operations['put' | 'append'], 'key' | 'value'>)
  | ({ readonly op: 'put' } & FieldsOfPart<Operations['put'], 'key' | 'value'>)
  | ({ readonly op: 'append' } & FieldsOfPart<Operations['append'], 'key' | 'value'>)
  | ({ readonly op: 'incr' } & FieldsOfPart<Operations['incr'], 'key'>)
  | ({ readonly op: 'touch' } & FieldsOfPart<Operations['touch'], 'key'>);

export type TransactionReceipt = FieldsOfPart<typeof receiptFields, 'key' | 'value'>;

/** Maps the operation names of the NATS API to those of the client. */
export const transactionOpNames: ReadonlyMap<string, TransactionWork['op']> = new Map([
  ['get', 'get'],
  ['put', 'put'],
  ['del', 'delete'],
  ['incr', 'incr'],
  ['append', 'append'],
  ['touch', 'touch'],
]);

/**
 * Atomically runs `do` if all comparisons in `if` hold, and `else` otherwise. Every part sees the state before the
 * transaction.
 */
export type TransactionRequest = {
  readonly if?: readonly TransactionComparison[] | undefined;
  readonly do?: readonly TransactionWork[] | undefined;
  readonly else?: readonly TransactionWork[] | undefined;
  /**
   * Makes the request one of several attempts under one request id, which may involve different keys. The id is
   * recorded in the shard of the receipt's `key`, which is not modified. An attempt whose comparisons fail records
   * nothing. The result has the `value` of the attempt that succeeded, and no `results`.
   */
  readonly receipt?: TransactionReceipt | undefined;
};

export type TransactionOptions = {
  /**
   * Makes the transaction idempotent: it takes effect once, however often and by whichever client it is sent with this
   * id.
   */
  readonly requestId?: string | undefined;
  readonly timeoutMs?: number | undefined;
};

/** The result of one operation of a transaction. */
export type TransactionOutcome = {
  readonly bucket: string;
  readonly key: Buffer;
  readonly op: 'get' | 'put' | 'delete' | 'incr' | 'append' | 'touch';
  /** Whether the key existed. It is also true for a write that creates the key. */
  readonly found: boolean;
  /** The value that a `get` read. */
  readonly value?: Buffer;
  /** The revision that was read or written. It is absent for a write outside the transaction's primary shard. */
  readonly revision?: number;
  readonly expiresAtMs?: number;
  /** The value after an `incr`. */
  readonly number?: number;
  /** The length of the value after an `append`. */
  readonly bytes?: number;
  /** Present if a `get` read a mirror, which may lag behind its source. */
  readonly maybeStale?: true;
};

export type TransactionResult = {
  /** True if all comparisons held and `do` ran; false if `else` ran. */
  readonly succeeded: boolean;
  /** One outcome for each operation of the branch that ran, in order. */
  readonly results: readonly TransactionOutcome[];
  /** The receipt's value, if this or an earlier attempt with a receipt succeeded. */
  readonly receipt?: Buffer;
  /** The revision in the outcome of that attempt's first operation, if its key is in the shard of the receipt's key. */
  readonly receiptRevision?: number;
};
