/** A clock whose timers end with their owner, so that a stopped node leaves none in a process that goes on. */
import type { Clock, Timer } from '../../base/index.js';

export type ScopedClock = Clock & {
  /** Cancels the pending timers. Timers that are set later never fire. */
  close(): void;
};

export function scopedClock(clock: Clock): ScopedClock {
  const pending = new Set<Timer>();
  let isClosed = false;
  return {
    ...clock,
    after(delayMs, action) {
      if (isClosed) return { cancel: () => {} };
      const timer = clock.after(delayMs, () => {
        pending.delete(timer);
        action();
      });
      pending.add(timer);
      return {
        cancel() {
          pending.delete(timer);
          timer.cancel();
        },
      };
    },
    close() {
      isClosed = true;
      for (const timer of pending) timer.cancel();
      pending.clear();
    },
  };
}
