/** Whether what a transaction asks of a key is so. */
import { assertNever } from '../../../base/index.js';
import { ComparedPart, type Comparison, ComparisonOperator } from '../../../protocol/wire/index.js';
import { numberIn } from '../commands/increment.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';

/** Below 0: the key has less than was named; undefined: it has nothing of the kind. */
function differenceOf({ part, revision, value }: Comparison, current: StoredValue | undefined): number | undefined {
  if (part === ComparedPart.Revision) return (current?.revision ?? 0) - revision;
  if (current === undefined) return undefined;
  const held = valueIn(current);
  if (part === ComparedPart.Value) return Buffer.compare(held, value);
  const difference = numberIn(held) - numberIn(value);
  return Number.isNaN(difference) ? undefined : difference;
}

/** `current`: what the key holds while its time is not over. Of a key that is not there no value holds, not even another one. */
export function comparisonHolds(comparison: Comparison, current: StoredValue | undefined): boolean {
  const difference = differenceOf(comparison, current);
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
