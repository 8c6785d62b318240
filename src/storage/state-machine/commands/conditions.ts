/** Evaluates the condition of a conditional write (compare-and-set). */
import { assertNever } from '../../../base/index.js';
import { type Command, ConditionKind } from '../../../protocol/wire/index.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';

/** `current` is the key's value, or undefined if the key is missing or expired. */
export function holds(command: Command, current: StoredValue | undefined): boolean {
  switch (command.condition) {
    case ConditionKind.None:
      return true;
    case ConditionKind.Absent:
      return current === undefined;
    case ConditionKind.Revision:
      return command.expectedRevision === (current?.revision ?? 0);
    case ConditionKind.Value:
      return current !== undefined && valueIn(current).equals(command.expectedValue);
    default:
      return assertNever(command.condition, 'condition');
  }
}
