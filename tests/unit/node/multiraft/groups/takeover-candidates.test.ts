/** Goal: the right replica is asked to take over leadership from another one, at the right time. */

import test from '#ava';
import type { ReplicaId } from '../../../../../src/base/index.js';
import type { RaftGroup } from '../../../../../src/node/multiraft/groups/group.js';
import { TakeoverCandidates } from '../../../../../src/node/multiraft/groups/takeover-candidates.js';
import { rankTransferTargets } from '../../../../../src/node/multiraft/groups/transfer-targets.js';

const [second, third] = [2, 3] as ReplicaId[] as [ReplicaId, ReplicaId];

function fixture() {
  const answering = new Set<ReplicaId>();
  const active = new Set<ReplicaId>([second, third]);
  const raft = {
    leader: 0,
    configuration: { voters: [1, second, third] },
    progressOf: (id: ReplicaId) => ({ matchIndex: 1, isActive: active.has(id) }),
    isResponsive: (id: ReplicaId) => answering.has(id),
  };
  const takeoverCandidates = new TakeoverCandidates();
  takeoverCandidates.resetIfNewTerm(1);
  return { answering, active, takeoverCandidates, raft, group: { raft, replicaId: 1 } as unknown as RaftGroup };
}

const responsiveCandidates = (candidates: TakeoverCandidates, group: RaftGroup): readonly ReplicaId[] =>
  rankTransferTargets(group, candidates.untriedVoters(group), { readiness: 'responsive', prefersSuccessorNode: false });

test('a briefly unresponsive replica is asked as soon as it responds', (t) => {
  const { answering, active, takeoverCandidates, group } = fixture();
  t.deepEqual(responsiveCandidates(takeoverCandidates, group), []);
  t.deepEqual(takeoverCandidates.untriedVoters(group), [second, third]);
  active.delete(third);
  t.deepEqual(takeoverCandidates.untriedVoters(group), [second]);
  takeoverCandidates.scheduleRecheck(0);
  t.false(takeoverCandidates.isTransferDue(50));
  answering.add(second);
  t.true(takeoverCandidates.isTransferDue(100));
  t.deepEqual(responsiveCandidates(takeoverCandidates, group), [second]);
});

test('a replica that did not take over is asked again with backoff', (t) => {
  const { answering, takeoverCandidates, group } = fixture();
  answering.add(second);
  const askedMs: number[] = [];
  for (let nowMs = 0; nowMs < 100_000; nowMs += 100) {
    if (!takeoverCandidates.isTransferDue(nowMs)) continue;
    const [next] = responsiveCandidates(takeoverCandidates, group);
    if (next === undefined) {
      t.deepEqual(takeoverCandidates.untriedVoters(group), [third]);
      takeoverCandidates.scheduleRecheck(nowMs);
      continue;
    }
    askedMs.push(nowMs);
    takeoverCandidates.recordTransfer(next, nowMs + 1000);
  }
  t.deepEqual(askedMs, [0, 2100, 5200, 10_300, 19_400, 36_500, 67_600, 98_700]);
});

test('a group counts as having no leader only once an election would have given it one', (t) => {
  const { takeoverCandidates, raft, group } = fixture();
  t.true(takeoverCandidates.hasOrExpectsLeader(group, 0, 1000));
  t.false(takeoverCandidates.hasOrExpectsLeader(group, 2001, 1000));
  raft.leader = second;
  t.true(takeoverCandidates.hasOrExpectsLeader(group, 5000, 1000));
  raft.leader = 0;
  t.true(takeoverCandidates.hasOrExpectsLeader(group, 7000, 1000));
  t.false(takeoverCandidates.hasOrExpectsLeader(group, 7001, 1000));
});
