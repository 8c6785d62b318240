/**
 * Goal: one wrong wall clock moves neither cluster time nor the timestamps of writes. Method: the test sets a node's
 * clocks and its readings of peers.
 */
import test from '#ava';
import { nodeId } from '../../../../../src/base/index.js';
import { ClusterTime } from '../../../../../src/node/leaderless/nodes/cluster-time.js';
import { HybridClock } from '../../../../../src/node/leaderless/nodes/hybrid-clock.js';

const hourMs = 3_600_000;
const [n1, n2, n3] = [nodeId('n1'), nodeId('n2'), nodeId('n3')];
const all = [n1, n2, n3];

/** Creates node n1. */
function newNode(errorMs = 0, peers = [n2, n3]) {
  const state = { nowMs: 5000, errorMs };
  const trueMs = (): number => 1_800_000_000_000 + state.nowMs;
  const time = new ClusterTime({
    nowMs: () => state.nowMs,
    wallMs: () => trueMs() + state.errorMs,
    after: () => ({ cancel: () => {} }),
    defer: () => {},
  });
  time.updatePeers(peers);
  const read = (node = n2, offMs = 0): void => time.recordReading(node, trueMs() + offMs, state.nowMs);
  return { state, trueMs, time, read, times: new HybridClock(time) };
}

for (const errorMs of [5000, -5000, 20_000 * hourMs, -20_000 * hourMs]) {
  test(`a clock that is off by ${errorMs} ms from the start is outvoted`, (t) => {
    const { time, read, trueMs } = newNode(errorMs);
    t.is(time.expiredUpToMs([n1], n1), 0, 'its own clock alone removes nothing');
    read(n2);
    t.is(time.ttlStartMs(), trueMs() + Math.max(0, errorMs), 'one against one: no TTL ends early');
    t.is(time.expiredUpToMs(all, n1), trueMs() + Math.min(0, errorMs), 'what both clocks find expired is removed');
    read(n3);
    t.deepEqual([time.wallMs(), time.ttlStartMs(), time.errorMs], [trueMs(), trueMs(), errorMs]);
  });

  test(`a jump by ${errorMs} ms shows at once, also with a single peer that is not heard any more`, (t) => {
    const { state, time, times, read, trueMs } = newNode(0, [n2]);
    read(n2);
    state.errorMs = errorMs;
    state.nowMs += 60_000;
    t.is(times.next(), trueMs() * 1000);
    time.updatePeers([n2]);
    t.deepEqual([time.wallMs(), time.errorMs], [trueMs(), errorMs]);
    state.errorMs = 0;
    t.is(time.errorMs, 0);
  });
}

test('cluster time moves when a majority of the clocks move', (t) => {
  const { state, time, read, trueMs } = newNode();
  for (const node of [n2, n3]) read(node);
  read(n2, hourMs);
  t.is(time.wallMs(), trueMs());
  state.errorMs = hourMs;
  time.updatePeers([n2, n3]);
  t.deepEqual([time.wallMs(), time.errorMs], [trueMs() + hourMs, 0]);
});

test('two of five clocks that jump the same way are outvoted', (t) => {
  const [n4, n5] = [nodeId('n4'), nodeId('n5')];
  const { state, time, read, trueMs } = newNode(0, [n2, n3, n4, n5]);
  for (const node of [n2, n3, n4, n5]) read(node);
  state.errorMs = hourMs;
  read(n2, hourMs);
  t.deepEqual([time.wallMs(), time.expiredUpToMs(all, n1)], [trueMs(), trueMs()]);
});

test('a node whose monotonic clock stood still takes the time of the first peer that agrees with its wall clock', (t) => {
  const { state, time, read, trueMs } = newNode();
  for (const node of [n2, n3]) read(node);
  state.errorMs = hourMs;
  t.is(time.wallMs(), trueMs());
  read(n2, hourMs);
  t.deepEqual([time.wallMs(), time.errorMs], [trueMs() + hourMs, 0]);
});

test('a wrong clock that is not read again makes no majority with the next wrong one', (t) => {
  const { state, time, read, trueMs } = newNode();
  read(n2);
  read(n3, hourMs);
  t.deepEqual(time.discardOutlierReadings(), [n3]);
  state.errorMs = hourMs;
  time.updatePeers([n2, n3]);
  t.is(time.wallMs(), trueMs());
});

test('values are removed up to a time that a majority of the replicas has just shown', (t) => {
  const { state, time, read, trueMs } = newNode();
  read(n2);
  read(n3, hourMs);
  t.is(time.expiredUpToMs(all, n1), trueMs());
  state.nowMs += 10_000;
  t.is(time.expiredUpToMs(all, n1), 0);
  read(n2, -500);
  t.is(time.expiredUpToMs(all, n1), trueMs() - 500);
});

test('a node without peers follows its clock, and removes nothing by a jump until that has lasted an hour', (t) => {
  const { state, time, trueMs } = newNode(0, []);
  state.errorMs = 24 * hourMs;
  time.updatePeers([]);
  t.is(time.wallMs(), trueMs() + 24 * hourMs);
  t.is(time.expiredUpToMs([n1], n1), trueMs() + 1000);
  state.nowMs += hourMs + 1;
  time.updatePeers([]);
  t.is(time.expiredUpToMs([n1], n1), trueMs() + 24 * hourMs);
});

test('a node that starts alone with a clock behind its data knows the time once the clock is set', (t) => {
  const { state, time, trueMs } = newNode(-hourMs);
  time.raiseFloor(trueMs());
  t.deepEqual([time.isTimeUnknown, time.errorMs], [true, -hourMs]);
  state.errorMs = 0;
  t.deepEqual([time.isTimeUnknown, time.wallMs()], [false, trueMs()]);
});

test('timestamps grow, follow observed ones unless those are far ahead, and return after a clock is corrected', (t) => {
  const { state, times, trueMs } = newNode(0, []);
  t.deepEqual([times.next(), times.next()], [trueMs() * 1000, trueMs() * 1000 + 1]);
  times.observe((trueMs() + 1000) * 1000);
  times.observe((trueMs() + hourMs) * 1000);
  t.is(times.next(), (trueMs() + 1000) * 1000 + 1);
  state.errorMs = hourMs;
  times.next();
  state.errorMs = 0;
  t.is(times.next(), trueMs() * 1000);
});

test('replicas are compared as of the clock that is furthest ahead', (t) => {
  const { times, trueMs } = newNode();
  times.recordPeerTime(n2, trueMs() + hourMs);
  t.is(times.fastestWallClockMs, trueMs() + hourMs);
});
