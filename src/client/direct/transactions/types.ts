/** Transactions as callers ask for them. */
import type { comparisonFields, comparisonSigns, FieldsOfPart, operationFields, receiptFields } from './fields.js';

export type ComparisonSign = (typeof comparisonSigns)[number];

/** What must be so of a key. One of `revision`, `value` and `number` is given. Of a key that is not there no value and no number holds. */
export type TransactionComparison = FieldsOfPart<typeof comparisonFields, 'key'>;

type Operations = typeof operationFields;
type Unconditional = { readonly [Name in Exclude<keyof Operations['delete'], keyof Operations['get']>]?: undefined };

export type TransactionWork =
  | ({ readonly op: 'get' | 'delete' } & FieldsOfPart<Operations['get'], 'key'> & Unconditional)
  | ({ readonly op: 'delete' } & FieldsOfPart<Operations['delete'], 'key'>)
  | ({ readonly op: 'put' | 'append' } & FieldsOfPart<Operations['put' | 'append'], 'key' | 'value'>)
  | ({ readonly op: 'incr' } & FieldsOfPart<Operations['incr'], 'key'>)
  | ({ readonly op: 'touch' } & FieldsOfPart<Operations['touch'], 'key'>);

export type TransactionReceipt = FieldsOfPart<typeof receiptFields, 'key' | 'value'>;

/** Operations by the names that they have in requests. */
export const transactionWords: ReadonlyMap<string, TransactionWork['op']> = new Map([
  ['get', 'get'],
  ['put', 'put'],
  ['del', 'delete'],
  ['incr', 'incr'],
  ['append', 'append'],
  ['touch', 'touch'],
]);

/** Compare, then do: either all that `do` says, or all that `else` says. Everything sees what was there before. */
export type TransactionRequest = {
  readonly if?: readonly TransactionComparison[] | undefined;
  readonly do?: readonly TransactionWork[] | undefined;
  readonly else?: readonly TransactionWork[] | undefined;
  /**
   * Makes the request one of several attempts under one request id, which may name different keys. The id is remembered with the receipt's `key`,
   * which is not changed, and not by an attempt whose comparisons fail. The result has the `value` of the attempt that succeeded, and no `results`.
   */
  readonly receipt?: TransactionReceipt | undefined;
};

export type TransactionOptions = {
  /** The transaction's own name: it takes effect once however often it is asked for, by whomever. */
  readonly requestId?: string | undefined;
  readonly timeoutMs?: number | undefined;
};

/** What one operation came to. */
export type TransactionOutcome = {
  readonly bucket: string;
  readonly key: Buffer;
  readonly op: TransactionWork['op'];
  /** Whether the key was there; of a write that makes it: true. */
  readonly found: boolean;
  /** Of a get. */
  readonly value?: Buffer;
  /** Of a get and of a write; absent where another shard writes than the one that decides. */
  readonly revision?: number;
  readonly expiresAtMs?: number;
  /** What an increment came to. */
  readonly number?: number;
  /** What a value has after an append. */
  readonly bytes?: number;
};

export type TransactionResult = {
  /** Whether all comparisons held: then `do` was done, else `else`. */
  readonly succeeded: boolean;
  /** In the order of the operations that were done. */
  readonly results: readonly TransactionOutcome[];
  /** Of a request with a receipt that succeeded, now or in an earlier attempt. */
  readonly receipt?: Buffer;
};
