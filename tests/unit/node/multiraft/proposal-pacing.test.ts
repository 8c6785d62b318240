/**
 * Goal: writes wait for each other only while there are many and the node competes for a core, and never for long.
 * Method: the pacing runs alone on a virtual clock.
 */
import test from '#ava';
import type { Group } from '../../../../src/node/multiraft/groups/group.js';
import { ProposalPacing } from '../../../../src/node/multiraft/operations/proposal-pacing.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const [one, other] = [{ shardId: 1 }, { shardId: 2 }] as unknown as [Group, Group];

function pacingOf(commitMs: number, isContended = true) {
  const clock = new VirtualClock();
  const marked: Group[] = [];
  const pacing = new ProposalPacing(clock, { mark: (group) => void marked.push(group) }, { isContended });
  for (let sample = 0; sample < 200; sample++) pacing.noteCommit(commitMs);
  /** One turn with new writes for both groups. Returns whether each may propose. */
  const turn = (writes: number, valueBytes = 100): boolean[] => {
    for (let write = 0; write < writes; write++) pacing.noteWrite(valueBytes);
    const admitted = [pacing.admits(one), pacing.admits(other)];
    pacing.endTurn(clock.nowMs());
    return admitted;
  };
  return { clock, marked, pacing, turn };
}

test('a few writes, a large batch and large values are proposed at once', (t) => {
  const { turn } = pacingOf(5);
  for (const writes of [1, 7, 7, 48, 48]) t.deepEqual(turn(writes), [true, true]);
  t.deepEqual(turn(1, 64 * 1024), [true, true]);
});

for (const [commitMs, waitMs] of [
  [3, 6],
  [500, 15],
] as const) {
  test(`with a commit time of ${commitMs} ms, many writes wait ${waitMs} ms and are then proposed in one turn`, async (t) => {
    const { clock, marked, turn } = pacingOf(commitMs);
    t.deepEqual(turn(10), [true, true]);
    t.deepEqual(turn(10), [false, false]);
    await clock.advance(waitMs - 1);
    t.deepEqual([turn(1), marked], [[false, false], []]);
    await clock.advance(1);
    t.deepEqual(marked, [one, other]);
    t.deepEqual(turn(0), [true, true]);
  });
}

test('a waiting round ends as soon as it is large', (t) => {
  const { clock, marked, turn } = pacingOf(5);
  turn(10);
  t.deepEqual(turn(47), [false, false]);
  t.deepEqual(turn(1), [true, true]);
  t.deepEqual([marked, clock.armed], [[one, other], 0]);
});

test('a node with a core of its own proposes at once', (t) => {
  const { pacing, turn } = pacingOf(5, false);
  for (const writes of [10, 10, 20]) t.deepEqual(turn(writes), [true, true]);
  t.false(pacing.isActive);
});

test('pacing ends when the writes stop, so that reads are batched as usual', async (t) => {
  const { clock, pacing, turn } = pacingOf(5);
  turn(20);
  t.true(pacing.isActive);
  await clock.advance(100);
  t.false(pacing.isActive);
});
