/** Evaluates the condition of a conditional write (compare-and-set). */

import { assertNever } from '../../../base/index.js';
import { ConditionKind, type LogCommand } from '../../../protocol/wire/index.js';
import { lastRevisionOf } from '../records/ordered-versions.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';

/** The revision that the command's condition compares, and that a conflict reports. */
export const comparedRevision = (
  { condition }: LogCommand,
  previous: StoredValue | undefined,
  current: StoredValue | undefined,
  timeMs: number,
): number => (condition === ConditionKind.LastRevision ? lastRevisionOf(previous, timeMs) : (current?.revision ?? 0));

/** `current` is the key's value, or undefined if the key is missing or expired. `revision` is `comparedRevision`. */
export function conditionHolds(command: LogCommand, current: StoredValue | undefined, revision: number): boolean {
  switch (command.condition) {
    case ConditionKind.None:
      return true;
    case ConditionKind.Absent:
      return current === undefined;
    case ConditionKind.Revision:
    case ConditionKind.LastRevision:
      return command.expectedRevision === revision;
    case ConditionKind.Value:
      return current !== undefined && valueIn(current).equals(command.expectedValue);
    default:
      return assertNever(command.condition, 'condition');
  }
}
