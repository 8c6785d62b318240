/** Goal: background work takes a quarter of the time, and a tenth while there is foreground demand. */
import test from '#ava';
import { BackgroundPacer } from '../../../src/base/index.js';
import { VirtualClock } from '../../support/virtual-clock.js';

test('background work pauses longer while demand rises, and returns to the short pause afterwards', async (t) => {
  const clock = new VirtualClock();
  let demand = 0;
  const work = new BackgroundPacer(clock, () => demand);
  const restMsAfter = async (workedMs: number): Promise<number> => {
    clock.skip(workedMs);
    const fromMs = clock.nowMs();
    await clock.until(work.pace());
    return clock.nowMs() - fromMs;
  };
  t.is(await restMsAfter(2), 6);
  demand++;
  t.is(await restMsAfter(2), 18);
  t.is(await restMsAfter(2), 6);
  t.is(await restMsAfter(500), 20, 'a slice that waited for the disk');
  demand++;
  t.is(await restMsAfter(30), 270, 'a slice that queued with the foreground');
  demand++;
  t.is(await restMsAfter(5000), 500);
});
