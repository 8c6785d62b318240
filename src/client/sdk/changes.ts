/** The changes of an `edit`, with their members and values in the bucket's codec. */
import { type Change, checkList, type Key } from '../direct/index.js';

/** The client refuses what is no change. */
export function encodedChanges<Value>(changes: readonly Change<Value>[], encode: (value: Value) => Key): Change[] {
  checkList(changes, 'changes');
  return changes.map((change) => {
    if (change?.op === 'put') return { ...change, value: encode(change.value) };
    if (change?.op !== 'add' && change?.op !== 'remove') return change as Change;
    checkList(change.members, 'members');
    return { ...change, members: change.members.map((member) => encode(member)) };
  });
}
