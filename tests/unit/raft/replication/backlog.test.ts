/** Goal: no late or lost message makes a leader send a second snapshot to a follower with a backlog. Method: a single core. */
import test from '#ava';
import type { Raft } from '../../../../src/raft/index.js';
import { accept, beat, beatAnswer, configuration, core, flush, lead, one, three, two } from '../one-core.js';

function commit(raft: Raft): void {
  raft.propose(Buffer.from('x'));
  flush(raft);
  accept(raft, two, raft.lastIndex);
  flush(raft);
}

/** What the third replica is sent after it has answered a heartbeat. */
function sentNext(raft: Raft): readonly string[] {
  beatAnswer(raft, three, 1, 5000);
  return flush(raft)
    .filter(({ to }) => to === three)
    .map((sent) => (sent.type === 'AppendRequest' ? `${sent.entries.length} after ${sent.prevIndex}` : sent.type));
}

const reject = (raft: Raft, index: number): void =>
  raft.step(
    { type: 'AppendResponse', from: three, to: one, term: 1, index, rejected: true, hintIndex: 0, hintTerm: 0 },
    5000,
  );

/** A leader that is sending a snapshot at index 2, and has compacted the two entries after it. */
function sending() {
  const raft = core(one);
  lead(raft, 0);
  commit(raft);
  raft.compact(2);
  sentNext(raft);
  raft.openBacklog(three);
  commit(raft);
  commit(raft);
  const compacted = raft.entries(3, 4);
  raft.compact(4);
  return { raft, compacted };
}

test('a follower waits for the compacted entries, and gets them again if they are lost', (t) => {
  const { raft, compacted } = sending();
  raft.reportSnapshotEnded(three, true);
  accept(raft, three, 2);
  t.deepEqual(sentNext(raft), ['0 after 2']);
  raft.fillBacklog(three, compacted);
  t.deepEqual(sentNext(raft), ['2 after 2']);
  reject(raft, 4);
  t.deepEqual(sentNext(raft), ['2 after 2']);
  accept(raft, three, 4);
  t.is(raft.progressOf(three)?.backlog?.bytes, 0);
});

test('responses that a slow disk has delayed cause no second snapshot', (t) => {
  const { raft } = sending();
  reject(raft, 0);
  raft.reportSnapshotEnded(three, true);
  accept(raft, three, 1);
  t.deepEqual(sentNext(raft), ['0 after 2']);
});

test('a follower that has lost its snapshot gets another', (t) => {
  const { raft } = sending();
  raft.reportSnapshotEnded(three, true);
  reject(raft, 2);
  t.deepEqual(sentNext(raft), ['SnapshotRequest']);
});

test('heartbeat responses do not pile up during an installation', (t) => {
  const raft = core(two);
  raft.step(
    { type: 'SnapshotRequest', from: one, to: two, term: 1, snapshot: { index: 9, term: 1, configuration } },
    0,
  );
  raft.ready();
  for (let count = 0; count < 100; count++) raft.step(beat(one, two, 1), count);
  t.is(raft.ready().messages.length, 1);
});
