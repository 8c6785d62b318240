/**
 * Goal: every event of a group is followed by one turn, and a failure by none. Method: the real object on a virtual
 * clock.
 */
import test from '#ava';
import { shardId } from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { groupsOf } from '../../../../support/builders/groups.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

function fixture() {
  const clock = new VirtualClock();
  const failures: unknown[] = [];
  const made = [1, 2].map((id) => ({ shardId: shardId(id), isMarkedForTurn: false }) as unknown as RaftGroup);
  const groups = groupsOf(made, clock, (error) => failures.push(error));
  /** The shards of each turn. */
  const turns: number[][] = [];
  groups.onTurn = () => {
    const marked = groups.takeMarkedGroups();
    for (const group of marked) group.isMarkedForTurn = false;
    turns.push(marked.map((group) => Number(group.shardId)));
  };
  const [one, two] = made as [RaftGroup, RaftGroup];
  return { clock, failures, groups, turns, one, two };
}

test('a group that is marked repeatedly is in the next turn once, and not in the one after', async (t) => {
  const { clock, groups, turns, one, two } = fixture();
  for (const group of [one, two, one]) groups.markForTurn(group);
  await clock.advance(1);
  groups.scheduleTurn();
  groups.scheduleTurn();
  await clock.advance(1);
  t.deepEqual(turns, [[1, 2], []]);
});

test('a failed turn stops the node: it is reported once, and no turn follows', async (t) => {
  const { clock, failures, groups, turns, one } = fixture();
  const failure = new Error('an invariant does not hold');
  const turn = groups.onTurn;
  groups.onTurn = () => {
    throw failure;
  };
  groups.markForTurn(one);
  await clock.advance(1);
  groups.onTurn = turn;
  groups.fail(new Error('a write of the log failed as well'));
  groups.markForTurn(one);
  groups.runGuarded(() => t.fail('the node is over'));
  await clock.advance(1);
  t.deepEqual([failures, turns, groups.hasNodeEnded], [[failure], [], true]);
});

test('nothing fails after a clean stop', async (t) => {
  const { clock, failures, groups, turns, one } = fixture();
  groups.markForTurn(one);
  groups.end();
  groups.fail(new Error('the log was closed'));
  await clock.advance(1);
  t.deepEqual([failures, turns], [[], []]);
});
