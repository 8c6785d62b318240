/**
 * A semaphore with a FIFO queue and timeouts. It limits costly calls, a burst of which would otherwise spend the nodes'
 * time on retries.
 */
import type { Clock } from '../../base/index.js';

export class Slots {
  private readonly waiting = new Set<() => void>();

  constructor(private free: number) {}

  tryTake(): boolean {
    if (this.free === 0) return false;
    this.free--;
    return true;
  }

  /** Requires that `tryTake` has just failed. Resolves with whether the caller got a slot in time. */
  wait(clock: Clock, timeoutMs: number): Promise<boolean> {
    const deadlineMs = clock.nowMs() + timeoutMs;
    return new Promise((resolve) => {
      const timer = clock.after(timeoutMs, () => {
        this.waiting.delete(offer);
        resolve(false);
      });
      const offer = (): void => {
        timer.cancel();
        resolve(clock.nowMs() < deadlineMs && this.tryTake());
      };
      this.waiting.add(offer);
    });
  }

  release(): void {
    this.free++;
    for (const offer of this.waiting) {
      this.waiting.delete(offer);
      offer();
      if (this.free === 0) return;
    }
  }
}
