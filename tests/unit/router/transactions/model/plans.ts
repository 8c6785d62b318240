/** Computes the effect of one shard's part of a transaction, before anything is changed. */
import type { KeyComparison, KeyOperation, KeyOutcome } from '../../../../../src/tools/linearizability/index.js';

/**
 * `endsAt` is the expiry time by the shard's clock. `revision` is that of the last change, or 0 while the entry is only
 * planned.
 */
export type Entry = { readonly value: string; readonly endsAt: number; readonly revision: number };
export type Look = (key: string) => Entry | undefined;

/** An operation of a transaction with its position in its branch. */
export type Placed = { readonly place: number; readonly operation: KeyOperation };

export type Part = {
  readonly comparisons: readonly KeyComparison[];
  readonly thenDo: readonly Placed[];
  readonly elseDo: readonly Placed[];
};

type Change = { readonly key: string; readonly left: Entry | undefined };
export type PlacedOutcome = { readonly place: number; readonly outcome: KeyOutcome };

export type Plan = {
  readonly isPossible: boolean;
  readonly outcomes: readonly PlacedOutcome[];
  readonly changes: readonly Change[];
};

export type BranchName = 'then' | 'else';

export const keysOfPart = ({ comparisons, thenDo, elseDo }: Part): readonly string[] => [
  ...new Set([...comparisons, ...[...thenDo, ...elseDo].map(({ operation }) => operation)].map(({ key }) => key)),
];

const isNumber = (text: string): boolean => /^-?\d+$/.test(text);

export function doesHold(comparison: KeyComparison, look: Look): boolean {
  const value = look(comparison.key)?.value ?? null;
  if ('is' in comparison) return value === comparison.is;
  if ('isNot' in comparison) return value !== comparison.isNot;
  if (value === null || !isNumber(value)) return false;
  return 'isAtLeast' in comparison ? Number(value) >= comparison.isAtLeast : Number(value) <= comparison.isAtMost;
}

/** `endOf` returns the expiry time of a value that is written to the key now. */
export function planOf(operations: readonly Placed[], look: Look, endOf: (key: string) => number): Plan {
  const outcomes: PlacedOutcome[] = [];
  const changes: Change[] = [];
  let isPossible = true;
  for (const { place, operation } of operations) {
    const { op, key } = operation;
    const before = look(key);
    const put = (value: string): unknown => changes.push({ key, left: { value, endsAt: endOf(key), revision: 0 } });
    if (op === 'get') outcomes.push({ place, outcome: { value: before?.value ?? null } });
    else if (op === 'put') {
      put(operation.value);
      outcomes.push({ place, outcome: {} });
    } else if (op === 'delete') {
      changes.push({ key, left: undefined });
      outcomes.push({ place, outcome: { found: before !== undefined } });
    } else if (before === undefined || isNumber(before.value)) {
      const value = String(Number(before?.value ?? 0) + operation.by);
      put(value);
      outcomes.push({ place, outcome: { value } });
    } else isPossible = false;
  }
  return { isPossible, outcomes, changes };
}
