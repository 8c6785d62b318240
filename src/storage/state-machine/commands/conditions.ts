/** Whether a command takes effect at all, by what its key holds. */
import { assertNever } from '../../../base/index.js';
import { type Command, ConditionKind } from '../../../protocol/wire/index.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';

/** `current`: what the key holds while its time is not over. */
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
