/**
 * Goal: long reads run a few at a time, wait in a bounded queue for a bounded time, and never start after their
 * deadline.
 * Method: jobs on a virtual clock record their outcome.
 */
import test from '#ava';
import { type WorkLimits, WorkQueue, type WorkTurn } from '../../../../src/base/index.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const limits: WorkLimits = { maxRunning: 2, maxWaiting: 3, maxWaitMs: 1000, maxTurnMs: 100, maxSharedTurnMs: 2 };

function setUp(demand?: () => number) {
  const clock = new VirtualClock();
  const queue = new WorkQueue(clock, 'scans', limits, demand);
  const log: string[] = [];
  const turns = new Map<string, WorkTurn>();
  const add = (name: string, deadlineMs = Number.POSITIVE_INFINITY): void =>
    queue.add({
      deadlineMs,
      run: (turn) => {
        turns.set(name, turn);
        log.push(name);
      },
      refuse: ({ code }) => log.push(`${name} ${code}`),
    });
  return { clock, queue, log, turns, add };
}

test('jobs run a few at a time in arrival order, and those beyond the queue get BUSY', (t) => {
  const { clock, queue, log, turns, add } = setUp();
  for (const name of 'abcdef') add(name);
  t.deepEqual(log, ['a', 'b', 'f BUSY']);
  t.deepEqual(queue.stats, { running: 2, waiting: 3, refused: 1, dropped: 0 });
  turns.get('a')?.end();
  turns.get('a')?.end();
  t.deepEqual(log.slice(3), ['c']);
  for (const name of 'bcde') turns.get(name)?.end();
  t.deepEqual(log.slice(3), ['c', 'd', 'e']);
  t.deepEqual(queue.stats, { running: 0, waiting: 0, refused: 1, dropped: 0 });
  t.is(clock.pendingTimers, 0);
});

test('a job is dropped once its deadline has passed, and refused once it has waited too long', async (t) => {
  const { clock, queue, log, turns, add } = setUp();
  for (const name of 'ab') add(name);
  add('c', 10);
  add('d');
  add('e', 300);
  await clock.advance(10);
  turns.get('a')?.end();
  add('f');
  await clock.advance(1100);
  t.deepEqual(log, ['a', 'b', 'c TIMEOUT', 'd', 'e TIMEOUT', 'f BUSY']);
  t.deepEqual(queue.stats, { running: 2, waiting: 0, refused: 1, dropped: 2 });
});

test('a turn ends at its deadline or after its time slice, and sooner while other jobs wait', async (t) => {
  const { clock, turns, add } = setUp();
  const spent = (...names: string[]) => names.map((name) => turns.get(name)?.shouldYield);
  add('a', 50);
  add('b');
  await clock.advance(50);
  t.deepEqual(spent('a', 'b'), [true, false]);
  await clock.advance(50);
  t.deepEqual(spent('b'), [true]);
  turns.get('a')?.end();
  add('c');
  await clock.advance(2);
  t.deepEqual(spent('c'), [false]);
  add('d');
  t.deepEqual(spent('c'), [true]);
});

test('a slot pauses after a turn only while jobs wait and point operations arrive', async (t) => {
  let operations = 0;
  const { clock, log, turns, add } = setUp(() => operations);
  for (const name of 'abcd') add(name);
  await clock.advance(2);
  turns.get('a')?.end();
  t.deepEqual(log, ['a', 'b', 'c']);
  operations++;
  turns.get('b')?.end();
  await clock.advance(13);
  t.deepEqual(log, ['a', 'b', 'c']);
  await clock.advance(1);
  t.deepEqual(log, ['a', 'b', 'c', 'd']);
});

test('an asynchronous job frees its slot when it fails', async (t) => {
  const { queue } = setUp();
  const failing = queue.run(Number.POSITIVE_INFINITY, () => Promise.reject(new Error('broken')));
  await t.throwsAsync(failing, { message: 'broken' });
  t.is(queue.stats.running, 0);
  await t.throwsAsync(
    queue.run(0, async () => {}),
    { code: 'TIMEOUT' },
  );
});

test('more short jobs run at once, until there is a backlog', (t) => {
  const queue = new WorkQueue(new VirtualClock(), 'scans', { ...limits, maxRunningShort: 4 });
  const turns: WorkTurn[] = [];
  const job = { deadlineMs: 1000, isShort: true, run: (turn: WorkTurn) => turns.push(turn), refuse: () => t.fail() };
  for (let at = 0; at < 5; at++) queue.add(job);
  t.like(queue.stats, { running: 4, waiting: 1 });
  for (const turn of turns.slice(0, 2)) turn.end();
  queue.add(job);
  t.like(queue.stats, { running: 2, waiting: 2 });
});
