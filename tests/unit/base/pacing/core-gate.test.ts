/**
 * Goal: background work waits for a spare core while its node has clients, and still keeps an eighth of its time.
 * Method: a job of 1 ms slices on a virtual clock, and a scripted run queue.
 */
import test from '#ava';
import { BackgroundPacer, CoreGate } from '../../../../src/base/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** Returns a function that runs the job for some seconds, and tells the percentage of that time in which it worked. */
function jobOf(priority: 'transfer' | 'removal', operationsPerSecond: number) {
  const clock = new VirtualClock();
  let hasSpareCore = true;
  const operations = () => Math.floor((clock.nowMs() * operationsPerSecond) / 1000);
  const pacer = new BackgroundPacer(clock, priority, operations, new CoreGate(clock, () => hasSpareCore));
  return async (machine: 'free' | 'saturated', seconds = 1): Promise<number> => {
    hasSpareCore = machine === 'free';
    const startMs = clock.nowMs();
    let workedMs = 0;
    for (; clock.nowMs() < startMs + 1000 * seconds; workedMs++) {
      clock.skip(1);
      await clock.until(pacer.pace());
    }
    return Math.round((200 * workedMs) / (clock.nowMs() - startMs)) / 2;
  };
}

test('a transfer sits out a short compaction, and then continues', async (t) => {
  const percentOn = jobOf('transfer', 200);
  t.deepEqual([await percentOn('free'), await percentOn('saturated'), await percentOn('free')], [80, 0.5, 80]);
});

test('a transfer keeps an eighth of its time on a machine that is always saturated', async (t) => {
  for (const operationsPerSecond of [200, 50_000])
    t.is(await jobOf('transfer', operationsPerSecond)('saturated', 5), 12.5);
});

test('a long run on a free machine does not allow an equally long wait', async (t) => {
  const percentOn = jobOf('transfer', 200);
  await percentOn('free', 15);
  await percentOn('saturated', 22);
  t.is(await percentOn('saturated'), 12.5);
});

test('a job with a smaller share earns no credit', async (t) => {
  t.is(await jobOf('removal', 50_000)('saturated'), 5);
});

test('a slice that an overloaded machine has drawn out is not followed by a wait', async (t) => {
  const clock = new VirtualClock();
  const startMs = clock.nowMs();
  await clock.until(new CoreGate(clock, () => false).pass(5000, 60));
  t.is(clock.nowMs(), startMs);
});

test('a freeze during a wait does not disable later waits', async (t) => {
  const clock = new VirtualClock();
  const gate = new CoreGate(clock, () => false);
  const frozenWait = gate.pass(1, 0);
  clock.skip(60_000);
  await clock.until(frozenWait);
  const startMs = clock.nowMs();
  await clock.until(gate.pass(1, 1));
  t.is(clock.nowMs() - startMs, 6);
});

test('a node without clients does not wait for a core', async (t) => {
  t.is(await jobOf('transfer', 0)('saturated'), 100);
});
