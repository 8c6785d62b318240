/** The object that every submodule of the host receives, over Raft groups that a test made up. */
import type { Clock } from '../../../src/base/index.js';
import type { RaftGroup } from '../../../src/node/multiraft/groups/group.js';
import { RaftGroups } from '../../../src/node/multiraft/groups/groups.js';
import { VirtualClock } from '../virtual-clock.js';

export function groupsOf(
  fakeGroups: readonly unknown[] = [],
  clock: Pick<Clock, 'defer'> = new VirtualClock(),
  onFatal: (error: unknown) => void = (error) => {
    throw error;
  },
): RaftGroups {
  const groups = new RaftGroups({ clock, onFatal });
  for (const group of fakeGroups) groups.add(group as RaftGroup);
  return groups;
}
