/** A clock whose timers end with their owner, so that a stopped node leaves none in a process that goes on. */
import type { Clock, Timer } from '../../base/index.js';

export type ScopedClock = Clock & {
  /** Cancels the pending timers. Timers that are set later never fire. */
  close(): void;
};

export function scopedClock(clock: Clock): ScopedClock {
  const pendingTimers = new Set<Timer>();
  let isClosed = false;
  return {
    ...clock,
    after(delayMs, action) {
      if (isClosed) return { cancel: () => {} };
      const timer = clock.after(delayMs, () => {
        pendingTimers.delete(timer);
        action();
      });
      pendingTimers.add(timer);
      return {
        cancel() {
          pendingTimers.delete(timer);
          timer.cancel();
        },
      };
    },
    close() {
      isClosed = true;
      for (const timer of pendingTimers) timer.cancel();
      pendingTimers.clear();
    },
  };
}
