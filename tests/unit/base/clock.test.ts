/**
 * Goal: a timer may have any duration.
 * Method: a virtual clock on which, as in Node, a delay above 2^31 - 1 ms becomes 1 ms.
 */
import test from '#ava';
import { afterLongDelay, pause, systemClock } from '../../../src/base/index.js';
import { VirtualClock } from '../../support/virtual-clock.js';

const dayMs = 86_400_000;

class LimitedClock extends VirtualClock {
  override after(delayMs: number, action: () => void) {
    return super.after(delayMs > 2 ** 31 - 1 ? 1 : delayMs, action);
  }
}

test('a timer of 100 days fires after 100 days', async (t) => {
  const clock = new LimitedClock();
  let ended = 0;
  afterLongDelay(clock, 100 * dayMs, () => ended++);
  await clock.advance(100 * dayMs - 1);
  t.is(ended, 0);
  await clock.advance(100 * dayMs);
  t.is(ended, 1);
});

test('a long timer can be cancelled in any of its segments', async (t) => {
  const clock = new LimitedClock();
  let ended = 0;
  const timer = afterLongDelay(clock, 100 * dayMs, () => ended++);
  await clock.advance(60 * dayMs);
  timer.cancel();
  await clock.advance(140 * dayMs);
  t.is(ended, 0);
});

test('an infinite timer never fires', async (t) => {
  const clock = new LimitedClock();
  let ended = 0;
  afterLongDelay(clock, Number.POSITIVE_INFINITY, () => ended++);
  await clock.advance(1000 * dayMs);
  t.is(ended, 0);
});

test('a long timer of the system clock does not fire before a short one', async (t) => {
  let ended = 0;
  const timer = systemClock.after(100 * dayMs, () => ended++);
  await pause(systemClock, 1);
  timer.cancel();
  t.is(ended, 0);
});
