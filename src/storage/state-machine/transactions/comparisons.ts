/** Evaluates the comparisons of a transaction. */

import { assertNever } from '../../../base/index.js';
import { ComparedPart, ComparisonOperator, type StepComparison } from '../../../protocol/wire/index.js';
import { parseInteger } from '../commands/effects/increment.js';
import { lastRevisionOf } from '../records/ordered-versions.js';
import { isLive, type StoredValue, valueIn } from '../records/stored-values.js';

/** Negative if the key's side is less than the operand. Undefined if the key has nothing comparable. */
function differenceOf({ part, revision, value }: StepComparison, current: StoredValue | undefined): number | undefined {
  if (part === ComparedPart.Revision) return (current?.revision ?? 0) - revision;
  if (current === undefined) return undefined;
  const storedBytes = valueIn(current);
  if (part === ComparedPart.Value) return Buffer.compare(storedBytes, value);
  const difference = parseInteger(storedBytes) - parseInteger(value);
  return Number.isNaN(difference) ? undefined : difference;
}

/** `held` is the key's stored value, even if expired. Comparisons of a missing key's value are false, even `!=`. */
export function comparisonHolds(comparison: StepComparison, stored: StoredValue | undefined, timeMs: number): boolean {
  const difference =
    comparison.part === ComparedPart.LastRevision
      ? lastRevisionOf(stored, timeMs) - comparison.revision
      : differenceOf(comparison, stored !== undefined && isLive(stored, timeMs) ? stored : undefined);
  if (difference === undefined) return false;
  switch (comparison.operator) {
    case ComparisonOperator.Equal:
      return difference === 0;
    case ComparisonOperator.NotEqual:
      return difference !== 0;
    case ComparisonOperator.Less:
      return difference < 0;
    case ComparisonOperator.AtMost:
      return difference <= 0;
    case ComparisonOperator.Greater:
      return difference > 0;
    case ComparisonOperator.AtLeast:
      return difference >= 0;
    default:
      return assertNever(comparison.operator, 'operator of a comparison');
  }
}
