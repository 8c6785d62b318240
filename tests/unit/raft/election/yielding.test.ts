/**
 * Goal: when a whole cluster starts at once, the preferred leader is elected first, and the other replicas yield no
 * longer than configured. Method: the test drives replicas that yield for one second.
 */
import test from '#ava';
import type { Raft, RaftMessage } from '../../../../src/raft/index.js';
import { beat, core, flush, granted, one, sendRequest, three, two } from '../one-core.js';

const campaignDelayMs = 1000;
/** The first tick comes long after the replica was created, as if loading the rest of the disk were slow. */
const firstTickMs = 2500;

const requests = (messages: readonly RaftMessage[]): readonly RaftMessage[] =>
  messages.filter(({ type }) => type === 'VoteRequest');

function tickTo(raft: Raft, nowMs: number): readonly RaftMessage[] {
  raft.tick(nowMs);
  return requests(flush(raft));
}

/** The time of the replica's first vote request, sampled every 10 ms from `fromMs` on. */
function standsAtMs(raft: Raft, fromMs: number): number {
  for (let nowMs = fromMs; nowMs < fromMs + 10_000; nowMs += 10) if (tickTo(raft, nowMs).length > 0) return nowMs;
  return Number.POSITIVE_INFINITY;
}

test('the yield period starts at the first tick, not when the replica is created', (t) => {
  const raft = core(two, { campaignDelayMs });
  const atMs = standsAtMs(raft, firstTickMs);
  t.true(atMs >= firstTickMs + campaignDelayMs && atMs <= firstTickMs + campaignDelayMs + 10, `at ${atMs}`);
  t.true(standsAtMs(core(two), firstTickMs) < firstTickMs + 10, 'without it, at once: the leader was long not heard');
});

test('a yielding replica votes for a candidate, and keeps yielding if that candidate falls silent', (t) => {
  const raft = core(two, { campaignDelayMs });
  tickTo(raft, firstTickMs);
  raft.step(sendRequest(one, two, 1, { preVote: true }), firstTickMs + 20);
  t.true(granted(flush(raft)));
  raft.step(sendRequest(one, two, 1), firstTickMs + 40);
  t.true(granted(flush(raft)));
  t.true(standsAtMs(raft, firstTickMs + 50) >= firstTickMs + campaignDelayMs);
});

test('after its yield period, a replica repeats its campaign at the normal interval', (t) => {
  const raft = core(two, { campaignDelayMs });
  const firstMs = standsAtMs(raft, firstTickMs);
  const againMs = standsAtMs(raft, firstMs + 10);
  t.true(againMs - firstMs <= 400, `after ${againMs - firstMs} ms`);
});

test('the first election of a group waits longer for its votes if asked to, and later elections do not', (t) => {
  const raft = core(two, { firstRetryMs: 1000 });
  const firstMs = standsAtMs(raft, firstTickMs);
  t.is(firstMs, firstTickMs);
  const againMs = standsAtMs(raft, firstMs + 10);
  t.true(againMs - firstMs >= 1000 && againMs - firstMs <= 1400, `after ${againMs - firstMs} ms`);
  raft.step(beat(one, two, 1), againMs + 10);
  flush(raft);
  raft.reportLeaderUnreachable(againMs + 500);
  const laterMs = standsAtMs(raft, againMs + 500);
  t.true(standsAtMs(raft, laterMs + 10) - laterMs <= 400);
});

test('a replica stops yielding once it has heard a leader', (t) => {
  const raft = core(two, { campaignDelayMs });
  tickTo(raft, firstTickMs);
  raft.step(beat(one, two, 1), firstTickMs + 100);
  flush(raft);
  raft.reportLeaderUnreachable(firstTickMs + campaignDelayMs);
  const atMs = standsAtMs(raft, firstTickMs + campaignDelayMs);
  t.true(
    atMs - (firstTickMs + campaignDelayMs) <= 100,
    `${atMs - firstTickMs - campaignDelayMs} ms after its leader was unreachable`,
  );
});

test('a leader that fails during the yield period is replaced without extra delay', (t) => {
  for (const isTicked of [true, false]) {
    const raft = core(two, { campaignDelayMs });
    if (isTicked) tickTo(raft, firstTickMs);
    raft.step(beat(three, two, 1), firstTickMs + 100);
    flush(raft);
    raft.reportLeaderUnreachable(firstTickMs + 120);
    // The hold ends 300 ms after the first tick.
    const atMs = standsAtMs(raft, firstTickMs + 120);
    t.true(atMs >= firstTickMs + 300 && atMs <= firstTickMs + 400, `${atMs - firstTickMs} ms after its first tick`);
    const againMs = standsAtMs(raft, atMs + 10);
    t.true(againMs - atMs <= 200, `nobody answered, and it asked again after ${againMs - atMs} ms`);
  }
});

test('a sole voter does not yield', (t) => {
  const raft = core(one, { campaignDelayMs }, [one]);
  raft.tick(firstTickMs);
  flush(raft);
  t.true(raft.isLeader);
});
