/** Calls at a steady pace that do not wait for each other: whoever gets no answer asks as often as whoever gets one. */
import { type Clock, type Random, randomBetween } from '../../base/index.js';

/** The first comes at any moment of the interval: not all at once. */
export function beat(
  clock: Clock,
  random: Random,
  perSecond: number,
  isRunning: () => boolean,
  action: () => void,
): void {
  const intervalMs = 1000 / perSecond;
  let dueMs = clock.nowMs() + (randomBetween(random, 0, 1000) / 1000) * intervalMs;
  const next = (): void => {
    if (!isRunning()) return;
    action();
    dueMs = Math.max(dueMs + intervalMs, clock.nowMs());
    clock.after(dueMs - clock.nowMs(), next);
  };
  clock.after(dueMs - clock.nowMs(), next);
}
