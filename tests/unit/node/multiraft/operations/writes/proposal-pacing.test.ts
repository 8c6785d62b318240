/**
 * Goal: writes wait for each other only while there are many and the node competes for a core, and never for long.
 * Method: the pacing runs alone on a virtual clock.
 */
import test from '#ava';
import type { RaftGroup } from '../../../../../../src/node/multiraft/groups/group.js';
import { ProposalPacing } from '../../../../../../src/node/multiraft/operations/writes/proposal-pacing.js';
import { VirtualClock } from '../../../../../support/virtual-clock.js';

const [one, other] = [{ shardId: 1 }, { shardId: 2 }] as unknown as [RaftGroup, RaftGroup];

function pacingOf(commitMs: number, isContended = true) {
  const clock = new VirtualClock();
  const marked: RaftGroup[] = [];
  const pacing = new ProposalPacing(clock, { markForTurn: (group) => void marked.push(group) }, { isContended });
  for (let sample = 0; sample < 200; sample++) pacing.recordCommit(commitMs);
  /** One turn with new writes for both groups. Returns whether each may propose. */
  const turn = (writes: number, valueBytes = 100): boolean[] => {
    for (let write = 0; write < writes; write++) pacing.recordRemoteWrite(valueBytes);
    const admitted = [pacing.admitsProposal(one), pacing.admitsProposal(other)];
    pacing.endTurn(clock.nowMs());
    return admitted;
  };
  /** One turn with writes of the node's own client, while `earlier` writes are unanswered. */
  const localTurn = (writes: number, earlier: number): boolean => {
    for (let write = 1; write <= writes; write++) pacing.recordLocalWrite(100, earlier + write);
    return turn(0).every(Boolean);
  };
  return { clock, marked, pacing, turn, localTurn };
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
  t.deepEqual([marked, clock.pendingTimers], [[one, other], 0]);
});

for (const [callers, enough] of [
  [15, 10],
  [300, 200],
  [3000, 256],
] as const) {
  test(`a round of ${callers} local callers ends with ${enough} writes`, (t) => {
    const { clock, localTurn } = pacingOf(5);
    t.deepEqual([localTurn(callers, 0), localTurn(enough - 1, 0), localTurn(1, enough - 1)], [true, false, true]);
    t.is(clock.pendingTimers, 0);
  });
}

test('a lone local caller waits once after a burst, and not for the writes of a stalled shard', async (t) => {
  const { clock, localTurn } = pacingOf(5);
  localTurn(100, 0);
  t.false(localTurn(1, 50));
  await clock.advance(10);
  t.deepEqual([localTurn(0, 51), localTurn(1, 50), localTurn(1, 50)], [true, true, true]);
});

test('local writes do not make the batch of another process wait', (t) => {
  const { turn, localTurn } = pacingOf(5);
  t.deepEqual([localTurn(300, 0), localTurn(1, 300), turn(48)], [true, false, [true, true]]);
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
