/** Goal: the window follows the real rate of a link. Method: a link of 2 Mbit/s on a virtual clock. */
import test from '#ava';
import { pause } from '../../../../../src/base/index.js';
import { LinkWindow } from '../../../../../src/client/core/scheduler/link-window.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

test('bytes that an earlier confirmation has waited for are no sign of a fast link', async (t) => {
  const clock = new VirtualClock();
  const waitsMs = [320, 1];
  const window = new LinkWindow(
    clock,
    () => pause(clock, waitsMs.shift() ?? 1000),
    () => true,
    () => {},
  );
  window.add(40_000, 0);
  window.add(40_000, 0);
  await clock.advance(400);
  window.add(250_000, 400);
  t.false(window.hasCapacity);
});
