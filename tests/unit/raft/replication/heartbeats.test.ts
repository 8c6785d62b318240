/**
 * Goal: under steady writes, appends replace heartbeats without harming anything that depends on heartbeats.
 * Method: the test drives one leader message by message.
 */
import test from '#ava';
import type { Raft, RaftMessage } from '../../../../src/raft/index.js';
import { accept, beatAnswer, core, flush, lead, one, roundOf, three, two } from '../one-core.js';

const beatMs = 50;
const isBeat = ({ type }: RaftMessage): boolean => type === 'HeartbeatRequest';

/** A leader since 5000 ms, with its first entry committed and its last heartbeat round acknowledged. */
function leader(): Raft {
  const raft = core(one);
  lead(raft, 0);
  const round = roundOf(flush(raft));
  for (const from of [two, three]) {
    accept(raft, from, 1);
    beatAnswer(raft, from, round, 5000);
  }
  flush(raft);
  // The first heartbeat interval without an accepted append. From here on the leader's state is known.
  tickTo(raft, 5000 + beatMs);
  const beats = tickTo(raft, 5000 + 2 * beatMs);
  for (const from of [two, three]) beatAnswer(raft, from, roundOf(beats), 5000 + 2 * beatMs);
  return raft;
}

function tickTo(raft: Raft, nowMs: number): RaftMessage[] {
  raft.tick(nowMs);
  return flush(raft);
}

/** Proposes a write between two heartbeats, which the `takers` acknowledge. */
function write(raft: Raft, nowMs: number, takers = [two, three]): void {
  raft.propose(Buffer.from('x=1'));
  flush(raft);
  for (const from of takers) accept(raft, from, raft.lastIndex, nowMs);
  flush(raft);
}

/** Whether the heartbeat due at `atMs` is sent, after a write shortly before it. */
function beatsAfterWrite(raft: Raft, atMs: number, takers = [two, three]): boolean {
  write(raft, atMs - 10, takers);
  return tickTo(raft, atMs).some(isBeat);
}

test('a heartbeat is skipped if every member accepted entries since the last one, at most seven times in a row', (t) => {
  const raft = leader();
  const received = Array.from({ length: 17 }, (_, at) => beatsAfterWrite(raft, 5100 + (at + 1) * beatMs));
  const sevenLeftOut = Array(7).fill(false);
  t.deepEqual(received, [...sevenLeftOut, true, ...sevenLeftOut, true, false]);
});

test('a heartbeat is sent if nothing was written since the last one', (t) => {
  const raft = leader();
  t.false(beatsAfterWrite(raft, 5150));
  t.true(tickTo(raft, 5200).some(isBeat));
});

/** A leader with a write in every heartbeat interval up to `atMs`, each acknowledged by all members. */
function leaderWrittenToUntil(atMs: number): Raft {
  const raft = leader();
  for (let ms = 5150; ms <= atMs; ms += beatMs) beatsAfterWrite(raft, ms);
  return raft;
}

/** For each of the next `count` heartbeats, whether it is sent when there are no more writes. */
const silentBeats = (raft: Raft, afterMs: number, count: number): boolean[] =>
  Array.from({ length: count }, (_, at) => tickTo(raft, afterMs + (at + 1) * beatMs).some(isBeat));

test('under frequent writes, every second heartbeat is skipped even without a write', (t) => {
  const raft = leaderWrittenToUntil(5300);
  t.deepEqual(silentBeats(raft, 5300, 4), [false, true, false, true]);
  const nearly = leaderWrittenToUntil(5450);
  t.deepEqual(silentBeats(nearly, 5450, 1), [true], 'the eighth is heard in any case');
});

test('under frequent writes in every second interval, no heartbeat is sent between them', (t) => {
  const raft = leaderWrittenToUntil(5250);
  const received = [5300, 5350, 5400, 5450].map((ms, at) =>
    at % 2 === 1 ? beatsAfterWrite(raft, ms) : tickTo(raft, ms).some(isBeat),
  );
  t.deepEqual(received, [false, false, false, false]);
});

test('under frequent writes, an unacknowledged write does not delay the second heartbeat', (t) => {
  const raft = leaderWrittenToUntil(5300);
  const received = [5350, 5400].map((ms) => beatsAfterWrite(raft, ms, []));
  t.deepEqual(received, [false, true]);
});

test('under rare writes, the commit index follows within two intervals, and then every second heartbeat is skipped', (t) => {
  const raft = leader();
  write(raft, 5140);
  t.deepEqual(silentBeats(raft, 5100, 6), [false, true, false, true, false, true]);
});

test('once writes are no longer frequent, the commit index follows within two intervals again', (t) => {
  const raft = leaderWrittenToUntil(5300);
  // The share of intervals with writes is a moving average that weighs each new interval 1/8. The threshold is a
  // quarter.
  silentBeats(raft, 5300, 20);
  write(raft, 6340);
  t.deepEqual(silentBeats(raft, 6300, 2), [false, true]);
});

test('under frequent writes and lease reads, no heartbeat is skipped without a write', (t) => {
  const raft = leaderWrittenToUntil(5300);
  t.true(raft.tryUseLeaseForRead(5310));
  t.deepEqual(silentBeats(raft, 5300, 4), [true, true, true, true]);
});

test('under frequent writes, no heartbeat is skipped while the leader reports its data age, which needs the lease', (t) => {
  const raft = leaderWrittenToUntil(5300);
  t.is(raft.maxStalenessMs(5310), 0);
  t.deepEqual(silentBeats(raft, 5300, 4), [true, true, true, true]);
});

test('a requested lease is kept alive for a second', (t) => {
  const raft = leaderWrittenToUntil(5300);
  raft.tryUseLeaseForRead(5310);
  for (let ms = 5350; ms <= 6300; ms += beatMs) t.true(beatsAfterWrite(raft, ms, [two]), `at ${ms}`);
  t.false(beatsAfterWrite(raft, 6350, [two]));
});

test('under frequent writes, a follower that was unreachable or is asked for its data age gets every heartbeat', (t) => {
  const raft = leaderWrittenToUntil(5300);
  raft.reportUnreachable(three, 5310);
  t.deepEqual(silentBeats(raft, 5300, 2), [true, true]);
  const asked = leaderWrittenToUntil(5300);
  beatAnswer(asked, two, 3, 5310, true);
  t.deepEqual(silentBeats(asked, 5300, 2), [true, true]);
});

test('a new leader ignores the write frequency under an earlier leader', (t) => {
  const raft = leaderWrittenToUntil(5300);
  raft.step({ type: 'HeartbeatRequest', from: two, to: one, term: 7, commitIndex: 0, round: 1 }, 5310);
  flush(raft);
  lead(raft, 3000);
  const round = roundOf(flush(raft));
  for (const from of [two, three]) {
    accept(raft, from, raft.lastIndex, 8310);
    beatAnswer(raft, from, round, 8310);
  }
  flush(raft);
  const firstMs = Math.ceil((raft.nextDeadlineMs + 1) / beatMs) * beatMs;
  tickTo(raft, firstMs);
  write(raft, firstMs + 40);
  t.deepEqual(silentBeats(raft, firstMs, 2), [false, true]);
});

test('a heartbeat is sent if one member accepted no entries', (t) => {
  for (const taker of [two, three]) t.true(beatsAfterWrite(leader(), 5150, [taker]));
});

test('a heartbeat is sent while reads wait for one', (t) => {
  const raft = leader();
  raft.readIndex('a read');
  flush(raft);
  t.true(beatsAfterWrite(raft, 5150));
});

test('a heartbeat is sent during a leadership transfer', (t) => {
  const raft = leader();
  write(raft, 5110);
  raft.propose(Buffer.from('y=1'));
  raft.transferLeadership(two, 5120);
  flush(raft);
  t.true(tickTo(raft, 5150).some(isBeat));
});

test('a heartbeat is sent to followers that are asked for their data age', (t) => {
  const raft = leader();
  beatAnswer(raft, two, 2, 5110, true);
  t.true(beatsAfterWrite(raft, 5150));
  beatAnswer(raft, two, 3, 5160, false);
  t.false(beatsAfterWrite(raft, 5200));
});

test('a follower reports for a second that it was asked for its data age', (t) => {
  const follower = core(two);
  const answers = (nowMs: number): boolean[] => {
    follower.step({ type: 'HeartbeatRequest', from: one, to: two, term: 1, commitIndex: 0, round: 1 }, nowMs);
    return flush(follower).flatMap((message) => (message.type === 'HeartbeatResponse' ? [message.asksAge] : []));
  };
  t.deepEqual(answers(100), [false]);
  follower.maxStalenessMs(110);
  t.deepEqual(answers(120), [true]);
  t.deepEqual(answers(1100), [true]);
  t.deepEqual(answers(1111), [false]);
});

test('a lease starts at the creation time of an entry that a majority holds', (t) => {
  const raft = leader();
  tickTo(raft, 5140);
  write(raft, 5145, [two]);
  t.true(raft.isLeaseValid(5140 + 149), 'made at 5140');
  t.false(raft.isLeaseValid(5140 + 150));
});

test('a lease does not start at the later time at which an entry was resent', (t) => {
  const raft = leader();
  tickTo(raft, 5110);
  raft.propose(Buffer.from('x=1'));
  flush(raft);
  const { lastIndex } = raft;
  // The response of replica 2 is late. It accepted the entry at once, so its promise not to vote counts from then.
  for (const nowMs of [5150, 5200, 5250]) tickTo(raft, nowMs);
  accept(raft, two, lastIndex, 5255);
  t.false(raft.isLeaseValid(5110 + 150));
});

test('a lease starts at the first entry in flight, however many follow it', (t) => {
  const raft = leader();
  const first = raft.lastIndex + 1;
  for (const nowMs of [5110, 5120, 5130]) {
    tickTo(raft, nowMs);
    raft.propose(Buffer.from('x=1'));
    flush(raft);
  }
  accept(raft, two, first, 5135);
  flush(raft);
  t.true(raft.isLeaseValid(5110 + 149));
  t.false(raft.isLeaseValid(5110 + 150));
});

test('a lease does not start at an entry that no majority holds yet, although an older one is committed', (t) => {
  const raft = leader();
  const first = raft.lastIndex + 1;
  tickTo(raft, 5101);
  for (const _ of [1, 2]) raft.propose(Buffer.from('x=1'));
  flush(raft);
  accept(raft, two, first, 5105);
  flush(raft);
  tickTo(raft, 5140);
  raft.propose(Buffer.from('x=2'));
  flush(raft);
  accept(raft, two, first + 1, 5145);
  flush(raft);
  t.false(raft.isLeaseValid(5101 + 150), 'two heard of the second entry at 5105, and not of the third');
});

test('an entry created before a lease was voided does not revive it', (t) => {
  const raft = leader();
  tickTo(raft, 5120);
  raft.propose(Buffer.from('x=1'));
  flush(raft);
  raft.revokeLease();
  for (const from of [two, three]) accept(raft, from, raft.lastIndex, 5130);
  flush(raft);
  t.false(raft.isLeaseValid(5131));
  tickTo(raft, 5135);
  write(raft, 5140);
  t.true(raft.isLeaseValid(5141), 'with one made after it, it does');
});

test('an entry of an earlier leadership gives no lease', (t) => {
  const raft = leader();
  raft.propose(Buffer.from('x=1'));
  flush(raft);
  raft.step({ type: 'HeartbeatRequest', from: two, to: one, term: 7, commitIndex: 0, round: 1 }, 5120);
  flush(raft);
  lead(raft, 3000);
  flush(raft);
  t.false(raft.isLeaseValid(8000));
  accept(raft, two, raft.lastIndex, 8010);
  t.true(raft.isLeaseValid(8011), 'its own first entry was made at 8000');
  t.false(raft.isLeaseValid(8000 + 150));
});
