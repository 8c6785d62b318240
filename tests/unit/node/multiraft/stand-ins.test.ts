/** Goal: the right replica is asked to take over leadership from another one, at the right time. */
import test from '#ava';
import type { ReplicaId } from '../../../../src/base/index.js';
import type { Group } from '../../../../src/node/multiraft/groups/group.js';
import { StandIns } from '../../../../src/node/multiraft/groups/stand-ins.js';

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
  const standIns = new StandIns();
  standIns.isNew(1);
  return { answering, active, standIns, raft, group: { raft, replicaId: 1 } as unknown as Group };
}

test('a briefly unresponsive replica is asked as soon as it responds', (t) => {
  const { answering, active, standIns, group } = fixture();
  t.deepEqual(standIns.candidates(group), []);
  t.deepEqual(standIns.expected(group), [second, third]);
  active.delete(third);
  t.deepEqual(standIns.expected(group), [second]);
  standIns.lookAgain(0);
  t.false(standIns.isDue(50));
  answering.add(second);
  t.true(standIns.isDue(100));
  t.deepEqual(standIns.candidates(group), [second]);
});

test('a replica that did not take over is asked again with backoff', (t) => {
  const { answering, standIns, group } = fixture();
  answering.add(second);
  const askedMs: number[] = [];
  for (let nowMs = 0; nowMs < 100_000; nowMs += 100) {
    if (!standIns.isDue(nowMs)) continue;
    const [next] = standIns.candidates(group);
    if (next === undefined) {
      t.deepEqual(standIns.expected(group), [third]);
      standIns.lookAgain(nowMs);
      continue;
    }
    askedMs.push(nowMs);
    standIns.noteAsked(next, nowMs + 1000);
  }
  t.deepEqual(askedMs, [0, 2100, 5200, 10_300, 19_400, 36_500, 67_600, 98_700]);
});

test('a group counts as having no leader only once an election would have given it one', (t) => {
  const { standIns, raft, group } = fixture();
  t.true(standIns.isLed(group, 0, 1000));
  t.false(standIns.isLed(group, 2001, 1000));
  raft.leader = second;
  t.true(standIns.isLed(group, 5000, 1000));
  raft.leader = 0;
  t.true(standIns.isLed(group, 7000, 1000));
  t.false(standIns.isLed(group, 7001, 1000));
});
