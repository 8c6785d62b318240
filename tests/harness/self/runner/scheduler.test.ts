/** Goal: the runner fills the machine without overloading it. Method: jobs that the test ends, on a virtual machine. */
import test from '#ava';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { idleCheckIntervalMs, runAll } from '../../runner/scheduler.js';

function start(idleCores: number) {
  const clock = new VirtualClock();
  const running = new Map<string, () => void>();
  const job = (name: string) => async () => {
    await new Promise<void>((end) => running.set(name, end));
    running.delete(name);
    return name;
  };
  const jobs = { computing: ['c1', 'c2', 'c3'].map(job), waiting: ['w1', 'w2', 'w3', 'w4'].map(job) };
  const results = runAll(jobs, { clock, cores: 2, idleMs: () => idleCores * clock.nowMs() });
  const runningAfter = async (ended = ''): Promise<string> => {
    running.get(ended)?.();
    await clock.advance(10 * idleCheckIntervalMs);
    return [...running.keys()].join(' ');
  };
  return { clock, results, runningAfter };
}

test('a busy machine runs one job for each core, of both kinds while there are both', async (t) => {
  const { clock, results, runningAfter } = start(0.1);
  t.is(await runningAfter(), 'c1 w1');
  const steps = { w1: 'c1 w2', c1: 'w2 c2', w2: 'c2 w3', w3: 'c2 w4', w4: 'c2 c3', c2: 'c3', c3: '' };
  for (const [ended, running] of Object.entries(steps)) t.is(await runningAfter(ended), running);
  t.deepEqual(await results, Object.keys(steps));
  t.is(clock.pendingTimers, 0);
});

test('an idle machine runs two jobs for each core', async (t) => {
  t.is(await start(2).runningAfter(), 'c1 w1 w2 w3');
});
