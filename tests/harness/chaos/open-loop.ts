/**
 * An open-loop schedule: calls start at a fixed rate and do not wait for each other, so a client that gets no responses
 * sends as many requests as one that does.
 */
import { type Clock, type Random, randomBetween } from '../../../src/base/index.js';

/** The first call comes at a random offset within the interval, so that callers do not all fire at once. */
export function startOpenLoop(
  clock: Clock,
  random: Random,
  perSecond: number,
  isRunning: () => boolean,
  action: () => void,
): void {
  const intervalMs = 1000 / perSecond;
  let dueMs = clock.nowMs() + (randomBetween(random, 0, 1000) / 1000) * intervalMs;
  const tick = (): void => {
    if (!isRunning()) return;
    action();
    dueMs = Math.max(dueMs + intervalMs, clock.nowMs());
    clock.after(dueMs - clock.nowMs(), tick);
  };
  clock.after(dueMs - clock.nowMs(), tick);
}
