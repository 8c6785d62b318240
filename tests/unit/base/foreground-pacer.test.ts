/** Goal: bulk work runs at full speed on an idle node, and gives way in proportion to the foreground load. */
import test from '#ava';
import { ForegroundPacer } from '../../../src/base/index.js';
import { VirtualClock } from '../../support/virtual-clock.js';

/** The share of the time that a job of 1 ms slices gets under a steady load. */
async function shareAt(operationsPerSecond: number): Promise<number> {
  const clock = new VirtualClock();
  const startMs = clock.nowMs();
  const pacer = new ForegroundPacer(clock, () => Math.floor(((clock.nowMs() - startMs) * operationsPerSecond) / 1000));
  const slices = 500;
  for (let slice = 0; slice < slices; slice++) {
    clock.skip(1);
    await clock.until(pacer.pace());
  }
  return Number((slices / (clock.nowMs() - startMs)).toFixed(1));
}

test('bulk work gets all the time of an idle node, less as the load rises, and never under a tenth', async (t) => {
  t.deepEqual([await shareAt(0), await shareAt(25), await shareAt(125), await shareAt(50_000)], [1, 0.9, 0.5, 0.1]);
});

test('bulk work lets the event loop turn after a slice, also on an idle node', async (t) => {
  const clock = new VirtualClock();
  const pacer = new ForegroundPacer(clock, () => 0);
  const order: string[] = [];
  clock.skip(1);
  clock.defer(() => order.push('foreground'));
  await clock.until(pacer.pace().then(() => order.push('bulk')));
  t.deepEqual(order, ['foreground', 'bulk']);
});

test('a slice that waited for the disk is not followed by a long pause', async (t) => {
  const clock = new VirtualClock();
  let demand = 0;
  const pacer = new ForegroundPacer(clock, () => demand);
  clock.skip(500);
  demand += 1000;
  const fromMs = clock.nowMs();
  await clock.until(pacer.pace());
  t.is(clock.nowMs() - fromMs, 60);
});

test('a wait for the other end of a transfer counts as a pause, not as work', async (t) => {
  const clock = new VirtualClock();
  let demand = 0;
  const pacer = new ForegroundPacer(clock, () => demand, 0.2);
  const restMsAfter = async (waitedMs: number): Promise<number> => {
    clock.skip(2 + waitedMs);
    pacer.recordWait(waitedMs);
    demand += 1000;
    const fromMs = clock.nowMs();
    await clock.until(pacer.pace());
    return clock.nowMs() - fromMs;
  };
  t.deepEqual([await restMsAfter(0), await restMsAfter(5), await restMsAfter(50)], [8, 3, 0]);
});
