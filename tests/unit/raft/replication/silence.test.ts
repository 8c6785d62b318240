/**
 * Goal: however heartbeats are skipped, every member gets a message before its promise not to vote runs out. Otherwise
 * it would help the next candidate depose a healthy leader. Method: the test drives one leader message by message, and
 * members respond late.
 */
import test from '#ava';
import type { ReplicaId } from '../../../../src/base/index.js';
import { fc } from '../../../support/fast-check.js';
import { accept, beatAnswer, core, flush, lead, one, roundOf, three, two, voters } from '../one-core.js';

const startMs = 5000;
const tickMs = 10;
/** Timings that a configuration may set or a simulation may draw. The first is the usual one. */
const timings = [
  { electionTimeoutMs: 1000, heartbeatIntervalMs: 50, voteHoldMs: 150, leaseMs: 110 },
  { electionTimeoutMs: 300, heartbeatIntervalMs: 75, voteHoldMs: 150, leaseMs: 110 },
  { electionTimeoutMs: 400, heartbeatIntervalMs: 90, voteHoldMs: 200, leaseMs: 150 },
  { electionTimeoutMs: 600, heartbeatIntervalMs: 250, voteHoldMs: 600, leaseMs: 450 },
] as const;
type Timing = (typeof timings)[number];
/** The events between two ticks: whether an entry is proposed, and which members' acknowledgements reach the leader. */
type Step = { readonly proposes: boolean; readonly answers: readonly boolean[] };

/** The longest a member went without a message, and how many heartbeats were sent to each. */
function silenceOf(timing: Timing, steps: readonly Step[]): { readonly longestMs: number; readonly beats: number } {
  const raft = core(one, {}, voters, timing);
  lead(raft, 0);
  const receivedMs = new Map<ReplicaId, number>([two, three].map((id) => [id, startMs]));
  let longestMs = 0;
  let beats = 0;
  const send = (nowMs: number): void => {
    const sent = flush(raft);
    const round = roundOf(sent);
    for (const { type, to } of sent) {
      if (type !== 'HeartbeatRequest' && type !== 'AppendRequest') continue;
      longestMs = Math.max(longestMs, nowMs - (receivedMs.get(to) as number));
      receivedMs.set(to, nowMs);
      if (type === 'HeartbeatRequest') beats++;
    }
    if (round > 0) for (const from of [two, three]) beatAnswer(raft, from, round, nowMs);
  };
  send(startMs);
  for (const from of [two, three]) accept(raft, from, 1, startMs);
  send(startMs);
  steps.forEach(({ proposes, answers }, at) => {
    const nowMs = startMs + (at + 1) * tickMs;
    raft.tick(nowMs);
    if (proposes) raft.propose(Buffer.from('x=1'));
    send(nowMs);
    [two, three].forEach((from, which) => {
      if (answers[which]) accept(raft, from, raft.lastIndex, nowMs);
    });
    send(nowMs);
  });
  for (const lastMs of receivedMs.values()) longestMs = Math.max(longestMs, startMs + steps.length * tickMs - lastMs);
  return { longestMs, beats: beats / 2 };
}

const step = (percentProposed: number, percentAnswered: number): fc.Arbitrary<Step> => {
  const condition = (percent: number) => fc.integer({ min: 0, max: 99 }).map((drawn) => drawn < percent);
  return fc.record({
    proposes: condition(percentProposed),
    answers: fc.tuple(condition(percentAnswered), condition(percentAnswered)),
  });
};

const steps = fc
  .tuple(fc.constantFrom(3, 10, 30, 100), fc.constantFrom(3, 10, 30, 100))
  .chain(([proposed, answered]) => fc.array(step(proposed, answered), { minLength: 100, maxLength: 200 }));

for (const timing of timings) {
  const { heartbeatIntervalMs, voteHoldMs } = timing;
  test(`every member gets a message before its promise not to vote ends: ${heartbeatIntervalMs} of ${voteHoldMs} ms`, async (t) => {
    await fc.assert(
      fc.property(steps, (drawn) => silenceOf(timing, drawn).longestMs < voteHoldMs),
      { numRuns: 300 },
    );
    t.pass();
  });
}

test('a late acknowledgement does not delay the next heartbeat', (t) => {
  const idle = { proposes: false, answers: [false, false] };
  const often = Array.from({ length: 25 }, () => [
    { proposes: true, answers: [true, true] },
    { proposes: false, answers: [true, true] },
  ]).flat();
  // The entry is sent on the tick of the heartbeat that it replaces, and acknowledged just before the next one. Nothing
  // follows.
  const late = [{ proposes: true, answers: [false, false] }, idle, idle, { proposes: false, answers: [true, true] }];
  const { longestMs } = silenceOf(timings[0], [...often, ...late, ...Array(20).fill(idle)]);
  t.is(longestMs, 100);
});

test('while entries are acknowledged continuously, seven of eight heartbeats are skipped', (t) => {
  const steady = Array.from({ length: 200 }, () => ({ proposes: true, answers: [true, true] }));
  const { beats } = silenceOf(timings[0], steady);
  t.is(beats, 2000 / 400);
});
