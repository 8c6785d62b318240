/**
 * Goal: background work gets the share of the time that its priority states, and gives way to foreground operations.
 * Method: jobs whose slices take virtual time.
 */
import { once } from 'node:events';
import test from '#ava';
import { BackgroundPacer, PacerGroup, TurnQueue } from '../../../../src/base/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test('maintenance pauses longer while demand rises, and returns to the short pause afterwards', async (t) => {
  const clock = new VirtualClock();
  let demand = 0;
  const work = new BackgroundPacer(clock, 'maintenance', () => demand);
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

/** The share of the time that a job of 1 ms slices gets under a steady load. */
async function shareAt(operationsPerSecond: number): Promise<number> {
  const clock = new VirtualClock();
  const startMs = clock.nowMs();
  const pacer = new BackgroundPacer(clock, 'backup', () =>
    Math.floor(((clock.nowMs() - startMs) * operationsPerSecond) / 1000),
  );
  const slices = 500;
  for (let slice = 0; slice < slices; slice++) {
    clock.skip(1);
    await clock.until(pacer.pace());
  }
  return Number((slices / (clock.nowMs() - startMs)).toFixed(1));
}

test('a backup gets all the time of an idle node, less as the load rises, and never under a fifth', async (t) => {
  t.deepEqual([await shareAt(0), await shareAt(25), await shareAt(125), await shareAt(50_000)], [1, 0.9, 0.5, 0.2]);
});

test('a backup lets the event loop turn after a slice, also on an idle node', async (t) => {
  const clock = new VirtualClock();
  const pacer = new BackgroundPacer(clock, 'backup', () => 0);
  const order: string[] = [];
  clock.skip(1);
  clock.defer(() => order.push('foreground'));
  await clock.until(pacer.pace().then(() => order.push('bulk')));
  t.deepEqual(order, ['foreground', 'bulk']);
});

test('a slice that waited for the disk is not followed by a long pause', async (t) => {
  const clock = new VirtualClock();
  let demand = 0;
  const pacer = new BackgroundPacer(clock, 'backup', () => demand);
  clock.skip(500);
  demand += 1000;
  const fromMs = clock.nowMs();
  await clock.until(pacer.pace());
  t.is(clock.nowMs() - fromMs, 60);
});

test('a wait for the other end of a transfer counts as a pause, not as work', async (t) => {
  const clock = new VirtualClock();
  let demand = 0;
  const pacer = new BackgroundPacer(clock, 'snapshot', () => demand);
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

/** The percentage of the time in which concurrent jobs of 1 ms slices worked. */
async function percentOf(priority: 'snapshot' | 'removal', { isBusy = false, jobs = 1 } = {}): Promise<number> {
  const slices = 100;
  const clock = new VirtualClock();
  const pacer = new BackgroundPacer(clock, priority, () => (isBusy ? 10 * clock.nowMs() : 0));
  const turns = new TurnQueue(() => pacer.pace());
  const runJob = (): Promise<void> =>
    turns.run(async (turn) => {
      for (let slice = 0; slice < slices; slice++) {
        await turn.pace();
        clock.skip(1);
      }
    });
  await clock.until(Promise.all(Array.from({ length: jobs }, runJob)));
  return Math.round((100 * jobs * slices) / clock.nowMs());
}

test('a removal takes all the time of an idle node, and a twentieth beside clients', async (t) => {
  t.is(await percentOf('removal'), 100);
  t.is(await percentOf('removal', { isBusy: true }), 5);
});

test('a snapshot takes all the time of an idle node, and keeps a fifth of a busy one', async (t) => {
  t.is(await percentOf('snapshot'), 100);
  t.is(await percentOf('snapshot', { isBusy: true }), 20);
});

test('jobs that take turns together take the time of one', async (t) => {
  t.is(await percentOf('removal', { isBusy: true, jobs: 8 }), 5);
});

test('the jobs of a group divide its share of a busy node, and do not pause on an idle one', async (t) => {
  const clock = new VirtualClock();
  let demand = 0;
  const group = new PacerGroup(clock, 'transfer', () => demand);
  const pauseAfterOneMs = (operations: number) =>
    group.run(async (pacer) => {
      clock.skip(1);
      demand += operations;
      const fromMs = clock.nowMs();
      await clock.until(pacer.pace());
      return clock.nowMs() - fromMs;
    });
  t.is(await pauseAfterOneMs(1000), 1);
  const others = new AbortController();
  const otherJobs = [1, 2].map(() =>
    group.run(() => once(others.signal, 'abort').then(() => Promise.reject(new Error('lost')))),
  );
  t.is(await pauseAfterOneMs(1000), 5, 'each of three jobs gets a sixth');
  t.is(await pauseAfterOneMs(0), 0);
  others.abort();
  await Promise.allSettled(otherJobs);
  t.is(await pauseAfterOneMs(1000), 1, 'a job that has failed takes no share');
});

test('a job that fails gives up its turn', async (t) => {
  const clock = new VirtualClock();
  const pacer = new BackgroundPacer(clock, 'removal');
  const turns = new TurnQueue(() => pacer.pace());
  const failing = turns.run(async (turn) => {
    await turn.pace();
    throw new Error('the disk failed');
  });
  await t.throwsAsync(clock.until(failing), { message: 'the disk failed' });
  await t.notThrowsAsync(clock.until(turns.run((turn) => turn.pace())));
});
