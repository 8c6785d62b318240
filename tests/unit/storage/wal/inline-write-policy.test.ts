import test from '#ava';
import { InlineWritePolicy } from '../../../../src/storage/wal/inline-write-policy.js';
import { silentLogger } from '../../../support/silent-logger.js';

/**
 * Makes `writes` writes, 1 ms apart, of which the nth takes `tookMs(n)`. Returns how many ran on the event loop thread.
 */
function run(placement: InlineWritePolicy, fromMs: number, writes: number, tookMs: (nth: number) => number): number {
  let here = 0;
  // This write ends the pause.
  placement.shouldRunInline(500, fromMs);
  for (let nth = 0; nth < writes; nth++) {
    const nowMs = fromMs + nth;
    if (!placement.shouldRunInline(500, nowMs)) continue;
    here++;
    placement.recordDuration(nowMs, nowMs + tookMs(nth));
  }
  return here;
}

test('all writes to a fast disk run on the event loop, even if most wait for a CPU core', (t) => {
  t.is(
    run(new InlineWritePolicy(), 0, 5000, (nth) => (nth % 4 === 0 ? 0.06 : 8)),
    5000,
  );
});

test('a slow disk is probed with a few writes, with a backoff that doubles up to a minute', (t) => {
  const placement = new InlineWritePolicy();
  t.is(
    run(placement, 0, 1000, () => 3),
    4,
  );
  t.is(
    run(placement, 1000, 1000, () => 3),
    4,
  );
  t.is(
    run(placement, 2000, 1000, () => 3),
    0,
  );
  const later = run(placement, 4000, 600_000, () => 3);
  t.true(later >= 4 * 10 && later <= 4 * 16, `${later} in ten minutes`);
});

test('a disk that is fast again is detected, and the backoff resets', (t) => {
  const placement = new InlineWritePolicy();
  run(placement, 0, 20_000, () => 3);
  const fast = run(placement, 100_000, 1000, () => 0.1);
  t.is(fast, 1000);
  t.true(run(placement, 110_000, 100, () => 3) < 64, 'it leaves when it is slow again');
  t.is(
    run(placement, 111_200, 4, () => 3),
    4,
    'after the shortest pause',
  );
});

test('one stalled write moves writes to the thread pool', (t) => {
  const placement = new InlineWritePolicy();
  t.is(
    run(placement, 0, 40, () => 0.05),
    40,
  );
  placement.recordDuration(100, 400);
  t.false(placement.shouldRunInline(500, 400));
  t.false(placement.shouldRunInline(500, 1350));
  t.true(placement.shouldRunInline(500, 1401));
});

test('a write large enough to be slow on any disk never runs on the event loop', (t) => {
  t.true(new InlineWritePolicy().shouldRunInline(64 * 1024, 0));
  t.false(new InlineWritePolicy().shouldRunInline(64 * 1024 + 1, 0));
});

test('the first write after a pause runs in the pool, where a frozen disk does not block the node', (t) => {
  const placement = new InlineWritePolicy();
  t.deepEqual(
    [0, 1000, 2001, 2002].map((nowMs) => placement.shouldRunInline(500, nowMs)),
    [true, true, false, true],
  );
});

test('a write that has blocked the node is logged', (t) => {
  const logged: unknown[] = [];
  const placement = new InlineWritePolicy({ ...silentLogger, error: (fields) => logged.push(fields) });
  placement.recordDuration(0, 100);
  placement.recordDuration(2000, 7000);
  t.deepEqual(logged, [{ waitingMs: 5000 }]);
});
