/** Goal: messages that only a rolled-back disk explains are reported, change nothing and fail no assertion. Method: one core, given messages. */
import test from '#ava';
import { noReplica, type ReplicaId, seededRandom } from '../../../src/base/index.js';
import { EntryType, Raft, type RaftEntry, type RaftMessage } from '../../../src/raft/index.js';
import { defaultRaftTimings } from '../../support/builders/maps.js';

const [own, second, third] = [1, 2, 3] as [ReplicaId, ReplicaId, ReplicaId];
const entry = (index: number, term: number): RaftEntry => ({
  index,
  term,
  type: EntryType.NoOp,
  data: Buffer.alloc(0),
});

/** A follower in term 3 whose log has entries of these terms. */
function follower(terms: readonly number[], commitIndex: number): Raft {
  const limits = { maxAppendBytes: 1000, maxInflightAppends: 4, maxUncommittedBytes: 1000 };
  const configuration = { voters: [own, second, third], outgoing: [], learners: [], learnersNext: [] };
  const initial = {
    hardState: { currentTerm: 3, votedFor: noReplica, commitIndex },
    snapshot: { index: 0, term: 0, configuration },
    entries: terms.map((term, at) => entry(at + 1, term)),
    appliedIndex: commitIndex,
  };
  return new Raft({ ...defaultRaftTimings, ...limits, replicaId: own }, seededRandom(1), initial, 0);
}

const heartbeat = (commitIndex: number, term = 3, from = second): RaftMessage => ({
  type: 'HeartbeatRequest',
  from,
  to: own,
  term,
  commitIndex,
  round: 1,
});

const append = (prevIndex: number, prevTerm: number, entries: readonly RaftEntry[] = []): RaftMessage => ({
  type: 'AppendRequest',
  from: second,
  to: own,
  term: 3,
  prevIndex,
  prevTerm,
  entries,
  commitIndex: 0,
});

const cases: readonly (readonly [string, readonly RaftMessage[], string | undefined])[] = [
  ['a commit index beyond the log', [heartbeat(5)], 'forgotten'],
  ['an acknowledgement in a term that it does not know', [heartbeat(1, 4)], 'forgotten'],
  ['another entry where it acknowledged one', [heartbeat(3), append(3, 3)], 'forgotten'],
  ['a leader with another entry at the commit index', [append(2, 3)], 'leaderLacksCommitted'],
  ['a leader that sends another entry below the commit index', [append(0, 0, [entry(1, 3)])], 'leaderLacksCommitted'],
  ['a second leader of the term', [heartbeat(0), heartbeat(0, 3, third)], 'twoLeaders'],
  ['a heartbeat of an earlier term', [heartbeat(9, 2)], undefined],
  ['the first heartbeat of a new leader', [heartbeat(0, 4)], undefined],
  ['a probe that misses its uncommitted entries', [heartbeat(2), append(3, 3)], undefined],
  ['an old append of committed entries', [append(0, 0, [entry(1, 1)])], undefined],
];

for (const [name, messages, type] of cases) {
  test(`${name} is ${type ?? 'no contradiction'}, and commits nothing`, (t) => {
    const raft = follower([1, 1, 2, 2], 2);
    for (const message of messages) raft.step(message, 1);
    t.deepEqual([raft.rollbackContradiction?.type, raft.commitIndex], [type, 2]);
  });
}

test('a replica that found a contradiction does not respond until it has left that term', (t) => {
  const raft = follower([1], 1);
  raft.step(heartbeat(5, 7), 1);
  raft.step(heartbeat(0, 7), 2);
  t.false(raft.hasReady());
  raft.resumeInLaterTerm();
  raft.step(heartbeat(5, 7), 3);
  t.like(raft.ready().messagesAfterPersist, [{ type: 'AppendResponse', term: 8, rejected: true }]);
});

test('a leader steps down when a follower has committed more than its log holds', (t) => {
  const raft = follower([1], 1);
  raft.tick(60_000);
  for (const preVote of [true, false]) {
    raft.step({ type: 'VoteResponse', from: second, to: own, term: 4, preVote, granted: true }, 60_000);
  }
  t.true(raft.isLeader);
  const beyond = { index: 9, rejected: false, hintIndex: 0, hintTerm: 0 };
  raft.step({ type: 'AppendResponse', from: third, to: own, term: 4, ...beyond }, 60_000);
  t.deepEqual([raft.role, raft.currentTerm, raft.commitIndex], ['follower', 5, 1]);
});
