/**
 * The record of a multi-key operation in a history. A transaction evaluates its comparisons and then runs one of two
 * lists of operations. A multi-key read is a transaction without comparisons. Everything in a transaction sees the
 * state before it, and each list writes a key at most once.
 *
 * A revision comparison is recorded as a comparison with the value that had that revision. The two are equivalent only
 * if a key never returns to an earlier value.
 */

/** Compares a key's value with a string, with absence (null), or with an integer bound. */
export type KeyComparison =
  | { readonly key: string; readonly is: string | null }
  | { readonly key: string; readonly isNot: string | null }
  | { readonly key: string; readonly isAtLeast: number }
  | { readonly key: string; readonly isAtMost: number };

export type KeyOperation =
  | { readonly op: 'get'; readonly key: string }
  | { readonly op: 'put'; readonly key: string; readonly value: string }
  | { readonly op: 'delete'; readonly key: string }
  /** An absent key counts as 0. */
  | { readonly op: 'increment'; readonly key: string; readonly by: number };

/**
 * The known result of one operation: the value that a get read or an increment produced, and whether a get or a delete
 * found a value.
 */
export type KeyOutcome = { readonly value?: string | null; readonly found?: boolean };

export type TransactionInput = {
  readonly comparisons: readonly KeyComparison[];
  /** Runs if all comparisons hold. */
  readonly thenDo: readonly KeyOperation[];
  readonly elseDo: readonly KeyOperation[];
};

/**
 * The result of a transaction.
 * - `ok`: the operations of this branch were applied. `outcomes` has their results, in the same order.
 * - `refused`: one operation was impossible, such as an increment of a non-numeric value. Nothing was changed.
 * - `unknown`: the transaction may have happened, may happen later, or may never happen.
 */
export type TransactionOutput =
  | { readonly kind: 'ok'; readonly branch: 'then' | 'else'; readonly outcomes: readonly KeyOutcome[] }
  | { readonly kind: 'refused' }
  | { readonly kind: 'unknown' };

export type TransactionRecord = {
  readonly client: number;
  readonly invoked: number;
  readonly completed: number;
  readonly input: TransactionInput;
  readonly output: TransactionOutput;
};

/** Every key that the transaction names, possibly with duplicates. */
export const keysOf = ({ comparisons, thenDo, elseDo }: TransactionInput): readonly string[] =>
  [...comparisons, ...thenDo, ...elseDo].map(({ key }) => key);

/** Parses a value as an integer. Returns NaN if it is not one. */
export function parseInteger(value: string | null): number {
  const number = value !== null && /^-?\d{1,16}$/.test(value) ? Number(value) : Number.NaN;
  return Number.isSafeInteger(number) ? number : Number.NaN;
}
