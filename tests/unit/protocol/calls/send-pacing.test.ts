/**
 * Goal: with few operations in flight, those of an event-loop turn are sent at its end. With many, new operations wait
 * until they are most of all pending ones, or for 1.5 response times.
 * Method: the pacing runs alone on a virtual clock, with scripted load and responses.
 */
import test from '#ava';
import { SendPacing } from '../../../../src/protocol/calls/send-pacing.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/**
 * `call` starts `count` operations. Sent operations stay in flight until `respond` completes them, each with a latency
 * of `tookMs`.
 */
function pacingOf(inFlightBefore: number) {
  const clock = new VirtualClock();
  const sent: { readonly atMs: number; readonly count: number }[] = [];
  let toSend = 0;
  let inFlight = inFlightBefore;
  const node = { isOpen: true, beforeTurn: (action: () => void) => clock.defer(action) };
  const pacing = new SendPacing(
    clock,
    () => ({ toSend, inFlight }),
    () => {
      sent.push({ atMs: clock.nowMs(), count: toSend });
      toSend = 0;
    },
    node,
  );
  const call = (count: number, isLeaderLocal = false): void => {
    for (let at = 0; at < count; at++) pacing.scheduleSend(isLeaderLocal);
    toSend += count;
    inFlight += count;
  };
  const respond = (count: number, tookMs: number): void => {
    for (let at = 0; at < count; at++) pacing.recordResponseTime(tookMs);
    inFlight -= count;
  };
  return { clock, sent, call, respond, pacing, node };
}

test('with few operations in flight, those of each turn are sent at its end', async (t) => {
  const { clock, sent, call, respond } = pacingOf(0);
  call(5);
  t.deepEqual(sent, []);
  await clock.advance(0);
  call(2);
  await clock.advance(0);
  respond(6, 20);
  call(6);
  await clock.advance(0);
  t.deepEqual(sent, [
    { atMs: 0, count: 5 },
    { atMs: 0, count: 2 },
    { atMs: 0, count: 6 },
  ]);
  t.is(clock.pendingTimers, 0);
});

test('with eight or more operations in flight, a small batch waits', async (t) => {
  const { clock, sent, call } = pacingOf(7);
  call(1);
  await clock.advance(0);
  call(1);
  await clock.advance(0.5);
  t.deepEqual(sent, [{ atMs: 0, count: 1 }]);
  await clock.advance(0.5);
  t.deepEqual(sent.slice(1), [{ atMs: 1, count: 1 }]);
});

test('waiting operations are sent as soon as they are two thirds of all', async (t) => {
  const { clock, sent, call, respond } = pacingOf(90);
  respond(90, 5);
  call(90);
  await clock.advance(0);
  for (let lot = 0; lot < 2; lot++) {
    respond(29, 5);
    call(29);
    await clock.advance(0.25);
    t.deepEqual(sent, [{ atMs: 0, count: 90 }]);
  }
  respond(2, 5);
  call(2);
  await clock.advance(0);
  t.deepEqual(sent.slice(1), [{ atMs: 0.5, count: 60 }]);
  t.is(clock.pendingTimers, 0);
  await clock.advance(50);
  t.is(sent.length, 2);
});

test('the gap between sends is at most 1.5 response times', async (t) => {
  const { clock, sent, call, respond } = pacingOf(1000);
  respond(500, 4);
  call(1);
  await clock.advance(0);
  for (let at = 0; at < 3; at++) {
    call(5);
    await clock.advance(2 - 0.001);
  }
  t.deepEqual(sent, [{ atMs: 0, count: 1 }]);
  await clock.advance(0.003);
  t.deepEqual(
    sent.slice(1).map(({ atMs, count }) => [Math.round(atMs * 100) / 100, count]),
    [[6, 15]],
  );
  await clock.advance(8);
  call(2);
  await clock.advance(0);
  t.is(sent.length, 3);
  t.is(sent.at(-1)?.count, 2);
});

for (const [tookMs, waitsMs] of [
  [0, 1],
  [0.1, 1],
  [500, 10],
] as const) {
  test(`when responses take ${tookMs} ms a send waits ${waitsMs} ms`, async (t) => {
    const { clock, sent, call, respond } = pacingOf(2000);
    respond(1000, tookMs);
    call(1);
    await clock.advance(0);
    call(1);
    await clock.advance(waitsMs - 0.25);
    t.is(sent.length, 1);
    await clock.advance(0.25);
    t.deepEqual(sent.slice(1), [{ atMs: waitsMs, count: 1 }]);
  });
}

test('the response time is smoothed: one late response among many changes little', async (t) => {
  const { clock, sent, call, respond } = pacingOf(2000);
  respond(1000, 2);
  respond(1, 66);
  call(1);
  await clock.advance(0);
  call(1);
  await clock.advance(4.49);
  t.is(sent.length, 1);
  await clock.advance(0.02);
  t.is(sent.length, 2);
});

test('nothing is sent after pacing has stopped', async (t) => {
  const { clock, sent, call, pacing } = pacingOf(250);
  call(1);
  await clock.advance(0);
  call(1);
  await clock.advance(0.25);
  pacing.stop();
  await clock.advance(5);
  t.is(sent.length, 1);
});

test('operations with a local leader wait together with one for another node, and until eight in a row were local', async (t) => {
  const { clock, sent, call } = pacingOf(100);
  for (const turn of [[true], [false], [true, false], [true]]) {
    for (const isLeaderLocal of turn) call(1, isLeaderLocal);
    await clock.advance(0);
  }
  await clock.advance(1);
  for (let local = 1; local < 8; local++) call(1, true);
  await clock.advance(1);
  call(2, true);
  await clock.advance(0);
  t.deepEqual(sent, [
    { atMs: 0, count: 1 },
    { atMs: 0, count: 1 },
    { atMs: 1, count: 3 },
    { atMs: 2, count: 7 },
    { atMs: 2, count: 2 },
  ]);
});

test('operations do not wait for a turn of a node that has stopped', async (t) => {
  const { clock, sent, call, node } = pacingOf(0);
  Object.assign(node, { isOpen: false, beforeTurn: () => {} });
  call(1, true);
  await clock.advance(0);
  t.deepEqual(sent, [{ atMs: 0, count: 1 }]);
});
