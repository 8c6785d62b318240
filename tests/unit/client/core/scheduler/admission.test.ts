/**
 * Goal: the window of small calls stays small only while the cluster is saturated.
 * Method: `CallAdmission` alone on a virtual clock, with calls that succeed after a fixed delay.
 */
import test from '#ava';
import { CallAdmission } from '../../../../../src/client/core/scheduler/admission.js';
import type { Call } from '../../../../../src/protocol/calls/call.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

/** Begins with one fast call. */
async function startAdmission() {
  const clock = new VirtualClock();
  const deps = { clock, maxInFlight: 8192, maxBulkInFlight: 1, flush: async () => {}, isConnected: () => true };
  const admission = new CallAdmission(deps, () => {});
  const counts = { served: 0 };
  let delayMs = 1;
  const admitAll = (): void => {
    const isAdmitted = admission.admitNext((lane, turn, nowMs) => {
      const call = turn as Call;
      call.admittedMs = nowMs;
      admission.occupySlot(lane, call);
      clock.after(delayMs, () => {
        if (clock.nowMs() <= call.deadlineMs) counts.served++;
        admission.release(call, true);
        admitAll();
      });
    });
    if (isAdmitted) admitAll();
  };
  const send = (count: number): void => {
    for (let index = 0; index < count; index++) {
      const call = { bytes: 1, timeoutMs: 5000, deadlineMs: clock.nowMs() + 5000 } as Call;
      admission.enqueue(admission.laneOf(call, false), call);
      admitAll();
    }
  };
  send(1);
  await clock.advance(10);
  counts.served = 0;
  delayMs = 1200;
  return { clock, admission, counts, send };
}

test('a fixed delay is not taken for saturation', async (t) => {
  const { clock, counts, send } = await startAdmission();
  for (let step = 0; step < 200; step++) {
    send(20);
    await clock.advance(100);
  }
  await clock.advance(1200);
  t.is(counts.served, 4000);
});

test('an idle client has its window back', async (t) => {
  const { clock, admission, send } = await startAdmission();
  send(20);
  await clock.advance(2000);
  send(500);
  t.is(admission.inFlight, 500);
});
