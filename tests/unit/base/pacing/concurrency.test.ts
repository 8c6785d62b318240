/**
 * Goal: concurrent work stays within its limit, keeps the order of its results, and reports the first failure.
 * Method: tasks that take virtual time.
 */
import test from '#ava';
import { InFlightWindow, mapConcurrent, pause } from '../../../../src/base/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('results keep the order of the items, and an item starts as soon as a worker is free', async (t) => {
  const clock = new VirtualClock();
  const startsMs: number[] = [];
  const results = mapConcurrent([50, 10, 20, 5], 2, async (durationMs) => {
    startsMs.push(clock.nowMs());
    await pause(clock, durationMs);
    return `took ${durationMs}`;
  });
  t.deepEqual(await clock.until(results), ['took 50', 'took 10', 'took 20', 'took 5']);
  t.deepEqual(startsMs, [0, 0, 10, 30]);
  t.deepEqual(await mapConcurrent([], 2, async () => t.fail()), []);
});

for (const [stopsOnFailure, expectedStarts] of [
  [false, [0, 1, 2, 3]],
  [true, [0, 1]],
] as const) {
  test(`the first failure rejects at once, and later items ${stopsOnFailure ? 'do not' : 'still'} start`, async (t) => {
    const clock = new VirtualClock();
    const started: number[] = [];
    const work = async (item: number): Promise<void> => {
      started.push(item);
      await pause(clock, item === 1 ? 5 : 10);
      if (item % 2 === 1) throw new Error(`item ${item} failed`);
    };
    const results = mapConcurrent([0, 1, 2, 3], 2, work, { stopsOnFailure });
    await t.throwsAsync(clock.until(results), { message: 'item 1 failed' });
    t.is(clock.nowMs(), 5);
    await clock.until(pause(clock, 100));
    t.deepEqual(started, [...expectedStarts]);
  });
}

test('two producers never have more tasks in flight than the window holds', async (t) => {
  const clock = new VirtualClock();
  const window = new InFlightWindow(3);
  let [running, maxRunning, ended] = [0, 0, 0];
  const send = async (): Promise<void> => {
    maxRunning = Math.max(maxRunning, ++running);
    await pause(clock, 1 + ((ended + running) % 4));
    running--;
    ended++;
  };
  const produce = async (): Promise<void> => {
    for (let count = 0; count < 10; count++) {
      while (window.isFull) await window.waitForAny();
      window.add(send());
    }
  };
  await clock.until(Promise.all([produce(), produce()]).then(() => window.waitForAll()));
  t.deepEqual({ maxRunning, ended }, { maxRunning: 3, ended: 20 });
});

test('a wait for all tasks ignores later ones, and an item leaves the window with its task', async (t) => {
  const clock = new VirtualClock();
  const window = new InFlightWindow<string>(3);
  window.add(pause(clock, 10), 'early');
  const earlierTasks = window.waitForAll();
  window.add(pause(clock, 30), 'late');
  await clock.until(earlierTasks);
  t.is(clock.nowMs(), 10);
  t.deepEqual(
    ['early', 'late'].map((name) => window.some((item) => item === name)),
    [false, true],
  );
});
