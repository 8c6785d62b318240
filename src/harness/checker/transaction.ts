/**
 * What clients did to several keys at once, as the checker wants it. A transaction compares, and does one of two lists of operations; a read
 * of several keys is one that compares nothing. Everything in it sees what was there before it, and each list writes a key once at most.
 *
 * A comparison of revisions is recorded as one of the value that had this revision. That is the same only where no value returns to a key.
 */

/** The key holds this text, or nothing (null), or another one; or a whole number in these bounds. */
export type KeyComparison =
  | { readonly key: string; readonly is: string | null }
  | { readonly key: string; readonly isNot: string | null }
  | { readonly key: string; readonly isAtLeast: number }
  | { readonly key: string; readonly isAtMost: number };

export type KeyOperation =
  | { readonly op: 'get'; readonly key: string }
  | { readonly op: 'put'; readonly key: string; readonly value: string }
  | { readonly op: 'delete'; readonly key: string }
  /** A key that is not there counts from 0. */
  | { readonly op: 'increment'; readonly key: string; readonly by: number };

/** What is known of one operation: what a get read or an increment came to, and whether a get or a delete met a value. */
export type KeyOutcome = { readonly value?: string | null; readonly found?: boolean };

export type TransactionInput = {
  readonly comparisons: readonly KeyComparison[];
  /** Where all comparisons hold. */
  readonly thenDo: readonly KeyOperation[];
  readonly elseDo: readonly KeyOperation[];
};

/**
 * - `ok`: the operations of this branch were done; `outcomes` are theirs, in the same order.
 * - `refused`: one of them cannot be done, as an increment of what is no number. Nothing was changed.
 * - `unknown`: it may have happened, may yet, or never will.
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

/** Every key that it names; some more than once. */
export const keysOf = ({ comparisons, thenDo, elseDo }: TransactionInput): readonly string[] =>
  [...comparisons, ...thenDo, ...elseDo].map(({ key }) => key);

/** The whole number that a value is the text of; NaN: it is none. */
export function numberIn(value: string | null): number {
  const number = value !== null && /^-?\d{1,16}$/.test(value) ? Number(value) : Number.NaN;
  return Number.isSafeInteger(number) ? number : Number.NaN;
}
