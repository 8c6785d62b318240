/**
 * Goal: a timer may have any duration.
 * Method: Node's timers and monotonic clock are replaced by fakes that the test advances. As in Node, a delay above
 * 2^31 - 1 ms becomes 1 ms.
 */
import test, { type ExecutionContext } from '#ava';
import { systemClock } from '../../../src/base/index.js';

const dayMs = 86_400_000;

/** Advances time from timer to timer, up to `untilMs`. */
type Time = { readonly passTo: (untilMs: number) => void };

function replaceTime(t: ExecutionContext): Time {
  let nowMs = 1000;
  const timers = new Map<number, { readonly atMs: number; readonly action: () => void }>();
  const real = { set: globalThis.setTimeout, clear: globalThis.clearTimeout, now: performance.now };
  let last = 0;
  const set = (action: () => void, delayMs: number): number => {
    timers.set(++last, { atMs: nowMs + (delayMs > 2 ** 31 - 1 ? 1 : delayMs), action });
    return last;
  };
  Object.assign(globalThis, { setTimeout: set, clearTimeout: (handle: number) => timers.delete(handle) });
  performance.now = () => nowMs;
  t.teardown(() => {
    Object.assign(globalThis, { setTimeout: real.set, clearTimeout: real.clear });
    performance.now = real.now;
  });
  const passTo = (untilMs: number): void => {
    for (;;) {
      const [next] = [...timers].sort(([, one], [, other]) => one.atMs - other.atMs);
      if (next === undefined || next[1].atMs > untilMs + 1000) break;
      timers.delete(next[0]);
      nowMs = next[1].atMs;
      next[1].action();
    }
    nowMs = untilMs + 1000;
  };
  return { passTo };
}

test.serial('a timer of 100 days fires after 100 days', (t) => {
  const time = replaceTime(t);
  let ended = 0;
  systemClock.after(100 * dayMs, () => ended++);
  time.passTo(100 * dayMs - 1);
  t.is(ended, 0);
  time.passTo(200 * dayMs);
  t.is(ended, 1);
});

test.serial('a long timer can be cancelled in any of its segments', (t) => {
  const time = replaceTime(t);
  let ended = 0;
  const timer = systemClock.after(100 * dayMs, () => ended++);
  time.passTo(60 * dayMs);
  timer.cancel();
  time.passTo(200 * dayMs);
  t.is(ended, 0);
});

test.serial('an infinite timer never fires', (t) => {
  const time = replaceTime(t);
  let ended = 0;
  const timer = systemClock.after(Number.POSITIVE_INFINITY, () => ended++);
  time.passTo(1000 * dayMs);
  t.is(ended, 0);
  timer.cancel();
});
