/** Encodes the members and values in the changes of an `edit` with the bucket's codec. */
import { type Change, checkList, type Key } from '../core/index.js';

/** Malformed changes pass through unchanged, and the client refuses them later. */
export function encodedChanges<Value>(changes: readonly Change<Value>[], encode: (value: Value) => Key): Change[] {
  checkList(changes, 'changes');
  return changes.map((change) => {
    if (change?.op === 'put') return { ...change, value: encode(change.value) };
    if (change?.op !== 'add' && change?.op !== 'remove') return change as Change;
    checkList(change.members, 'members');
    return { ...change, members: change.members.map((member) => encode(member)) };
  });
}
