/** Goal: `pollUntil` ends at a result, the timeout, an abort or an error. Method: a clock that jumps over each pause. */
import test from '#ava';
import { pollUntil } from '../../../../src/base/index.js';

function jumpingClock() {
  let nowMs = 0;
  return {
    nowMs: () => nowMs,
    after(delayMs: number, action: () => void) {
      nowMs += delayMs;
      queueMicrotask(action);
      return { cancel() {} };
    },
  };
}

test('any result but false and undefined ends the polling', async (t) => {
  const [clock, results] = [jumpingClock(), [false, undefined, 0, 1]];
  t.is(await pollUntil(() => results.shift(), { clock, intervalMs: (waitedMs) => 10 + waitedMs, timeoutMs: 100 }), 0);
  t.is(clock.nowMs(), 30);
});

test('the timeout counts from the last progress', async (t) => {
  const clock = jumpingClock();
  const options = { clock, intervalMs: 10, timeoutMs: 30, progressMark: () => Math.min(clock.nowMs(), 50) };
  t.false(await pollUntil(() => false, options));
  t.is(clock.nowMs(), 80);
  const timeout = new Error('too late');
  const polling = pollUntil(() => false, { ...options, timeoutError: () => timeout });
  await t.throwsAsync(polling, { is: timeout });
});

test('an aborted signal leaves one probe', async (t) => {
  const options = { clock: jumpingClock(), intervalMs: 10, timeoutMs: undefined, signal: AbortSignal.abort() };
  const results = [false, true];
  t.false(await pollUntil(() => results.shift(), options));
  t.true(await pollUntil(() => results.shift(), options));
});

test('an error ends the polling unless onError accepts it', async (t) => {
  const failure = new Error('down');
  const options = { clock: jumpingClock(), intervalMs: 10, timeoutMs: 10 };
  const fail = (): Promise<never> => Promise.reject(failure);
  await t.throwsAsync(pollUntil(fail, options), { is: failure });
  const errors: unknown[] = [];
  t.false(await pollUntil(fail, { ...options, onError: (error) => errors.push(error) }));
  t.deepEqual(errors, [failure, failure]);
});
