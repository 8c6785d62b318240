/**
 * Goal: a call waits for others only while that is of use.
 * Method: one batcher on a virtual clock, with a scripted number of calls in flight and slow responses.
 */
import test from '#ava';
import { SharedSends } from '../../../../../src/client/api/exchange/shared-sends.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

/** Makes one call after another, each once the one before has left, and returns how long each has waited. */
async function waitsMsWith(inFlightCounts: readonly number[]): Promise<number[]> {
  const clock = new VirtualClock();
  let inFlight = 0;
  const sends = new SharedSends(clock, () => inFlight);
  for (let sample = 0; sample < 1000; sample++) sends.pacing.recordResponseTime(100);
  const batcher = { gatheredCount: 0, sendGathered: () => void batcher.gatheredCount-- };
  const waitsMs: number[] = [];
  for (inFlight of inFlightCounts) {
    const calledMs = clock.nowMs();
    batcher.gatheredCount++;
    sends.schedule(batcher);
    for (await clock.advance(0); batcher.gatheredCount > 0;) await clock.advance(1);
    waitsMs.push(clock.nowMs() - calledMs);
  }
  return waitsMs;
}

test('a call waits from sixteen in flight, also after sends that did not wait', async (t) => {
  t.deepEqual(await waitsMsWith([8, 15, 15, 16]), [0, 0, 0, 30]);
});

test('after a wait in which no other call came, fifteen calls do not wait', async (t) => {
  t.deepEqual(await waitsMsWith([1, ...Array(17).fill(100)]), [0, 30, ...Array(15).fill(0), 30]);
});

test('64 calls of one turn do not wait, but as many of several turns do', async (t) => {
  const clock = new VirtualClock();
  const sends = new SharedSends(clock, () => 256);
  for (let sample = 0; sample < 1000; sample++) sends.pacing.recordResponseTime(100);
  const sentCounts: number[] = [];
  const batcher = {
    gatheredCount: 0,
    sendGathered() {
      sentCounts.push(batcher.gatheredCount);
      batcher.gatheredCount = 0;
    },
  };
  for (const callCount of [2, 64, 63, 63, 64]) {
    for (let call = 0; call < callCount; call++) {
      batcher.gatheredCount++;
      sends.schedule(batcher);
    }
    await clock.advance(1);
  }
  t.deepEqual(sentCounts, [2, 64, 190]);
});
