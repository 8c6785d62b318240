/**
 * A semaphore with a FIFO queue and timeouts. It limits costly calls, a burst of which would otherwise spend the nodes'
 * time on retries.
 */
import type { Clock } from '../../../base/index.js';

export class TimedSemaphore {
  private readonly waiters = new Set<() => void>();

  constructor(private freeSlots: number) {}

  tryAcquire(): boolean {
    if (this.freeSlots === 0) return false;
    this.freeSlots--;
    return true;
  }

  /** Requires that `tryAcquire` has just failed. Resolves with whether the caller got a slot in time. */
  wait(clock: Clock, timeoutMs: number): Promise<boolean> {
    const deadlineMs = clock.nowMs() + timeoutMs;
    return new Promise((resolve) => {
      const timer = clock.after(timeoutMs, () => {
        this.waiters.delete(wakeWaiter);
        resolve(false);
      });
      const wakeWaiter = (): void => {
        timer.cancel();
        resolve(clock.nowMs() < deadlineMs && this.tryAcquire());
      };
      this.waiters.add(wakeWaiter);
    });
  }

  release(): void {
    this.freeSlots++;
    for (const wakeWaiter of this.waiters) {
      this.waiters.delete(wakeWaiter);
      wakeWaiter();
      if (this.freeSlots === 0) return;
    }
  }
}
