/** What a part of a transaction comes to in one shard, before anything is changed. */
import type { KeyComparison, KeyOperation, KeyOutcome } from '../../../../../src/harness/checker/index.js';

/** `endsAt`: by the time of its shard. `revision`: of the change that left it; 0 while it is planned. */
export type Entry = { readonly value: string; readonly endsAt: number; readonly revision: number };
export type Look = (key: string) => Entry | undefined;

/** An operation of a transaction with its place in its branch. */
export type Placed = { readonly place: number; readonly operation: KeyOperation };

export type Part = {
  readonly comparisons: readonly KeyComparison[];
  readonly thenDo: readonly Placed[];
  readonly elseDo: readonly Placed[];
};

export type Change = { readonly key: string; readonly left: Entry | undefined };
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

/** `endOf`: when what is written to this key now will be over. */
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
