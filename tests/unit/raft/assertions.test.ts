/**
 * Goal: a bug that breaks an invariant of the Raft core stops the replica at once.
 * Method: each test misuses a component, or corrupts its state, as such a bug would.
 */
import test from '#ava';
import { AssertionError, noReplica } from '../../../src/base/index.js';
import { RaftLog } from '../../../src/raft/log.js';
import { ReadIndexQueue } from '../../../src/raft/reads/read-index.js';
import { FollowerBacklog } from '../../../src/raft/replication/backlog.js';
import { FollowerProgress } from '../../../src/raft/replication/progress.js';
import type { Proposals } from '../../../src/raft/replication/proposals.js';
import type { RaftMessage } from '../../../src/raft/types.js';
import { setReadonly } from '../../support/patching.js';
import { append, beat, configuration, core, entry, one, two } from './one-core.js';

const assertion = (message: RegExp) => ({ instanceOf: AssertionError, message });

/** Entries 1 and 2 are durable, and entry 1 is committed. */
const shortLog = (): RaftLog =>
  new RaftLog({
    hardState: { currentTerm: 1, votedFor: noReplica, commitIndex: 1 },
    snapshot: { index: 0, term: 0, configuration },
    entries: [entry(1, 1), entry(2, 1)],
    appliedIndex: 0,
  });

/** A sole voter that leads term 2, and has not committed its no-op or the entry of term 1 before it. */
function newLeader() {
  const raft = core(one, { term: 1, entries: [entry(1, 1)] }, [one]);
  raft.tick(raft.nextDeadlineMs);
  return { raft, proposals: raft['replica'].proposals as Proposals };
}

test('a committed entry is not replaced', (t) => {
  t.throws(() => shortLog().truncateFrom(1), assertion(/never replaced/));
});

test('a snapshot that was never handed out does not count as applied', (t) => {
  t.throws(() => shortLog().onSnapshotInstalled(1), assertion(/only committed entries are applied/));
});

test('an entry that was never handed out does not count as durable', (t) => {
  const log = shortLog();
  log.append(entry(3, 1));
  log.persisted = 3;
  t.throws(() => log.takeEntriesToApply(), assertion(/handed out can be durable/));
});

test('a leader does not commit an entry of an older term by itself', (t) => {
  t.throws(() => newLeader().proposals['commitTo'](1), assertion(/its own term/));
});

test('a leader does not give reads an index from before its term', (t) => {
  const { raft, proposals } = newLeader();
  proposals['termStartIndex'] = 0;
  raft.readIndex('read');
  t.throws(() => raft.ready(), assertion(/its own term/));
});

test('a follower creates no entries, and a leader does not campaign', (t) => {
  t.throws(() => core(one)['replica'].proposals.beginTerm(), assertion(/only a leader creates/));
  t.throws(() => newLeader().raft['replica'].election.campaign('vote'), assertion(/does not campaign/));
});

test('two batches of reads do not share a heartbeat round', (t) => {
  const reads = new ReadIndexQueue();
  reads.beginRound(1, 5);
  t.throws(() => reads.beginRound(1, 5), assertion(/its own round/));
});

test('a second probe is not sent while the first is in flight', (t) => {
  const progress = new FollowerProgress(1, 8);
  progress.onAppendSent(1, true, 0);
  t.throws(() => progress.onAppendSent(1, true, 0), assertion(/beyond the window/));
});

test('an entry that is not durable is not applied', (t) => {
  const log = shortLog();
  log.takeEntriesToApply();
  log.persisted = 0;
  t.throws(() => log.truncateFrom(2), assertion(/only durable entries are applied/));
});

test('an entry is acknowledged only once it is durable', (t) => {
  const raft = core(one, { term: 1 });
  raft.step(append(two, one, 1, [0, 0], [entry(1, 1)]), 0);
  const [acknowledgement] = raft.ready().messagesAfterPersist;
  t.throws(
    () => raft.assertMayBeSent(acknowledgement as RaftMessage),
    assertion(/only durable entries are acknowledged/),
  );
  raft.persisted(1, 1);
  t.notThrows(() => raft.assertMayBeSent(acknowledgement as RaftMessage));
});

test('a follower does not campaign while a lease may depend on it', (t) => {
  const raft = core(one, { term: 1 });
  raft.step(beat(two, one, 1), 0);
  setReadonly(raft['replica'].electionTimer, 'dueMs', 1);
  t.throws(() => raft.tick(1), assertion(/during the vote hold/));
});

test('a quiescent leader gets no lease', (t) => {
  const { lease, quiescence, heartbeats } = newLeader().raft['replica'];
  quiescence.begin();
  lease.recordRoundSent(heartbeats.round + 1, 0);
  t.throws(() => lease.confirmRound(heartbeats.round + 1), assertion(/quiescent group has no lease/));
});

test("a backlog takes no later entry of another leader's term", (t) => {
  const backlog = new FollowerBacklog(0, shortLog(), 1);
  t.throws(() => backlog.append([entry(3, 2)]), assertion(/of the leader's term/));
});
