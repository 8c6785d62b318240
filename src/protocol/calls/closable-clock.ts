/** A clock whose timers end when the client closes, so that none of them keeps the process alive. */
import type { Clock, Timer } from '../../base/index.js';

export class ClosableClock implements Clock {
  private readonly timers = new Map<Timer, () => void>();

  constructor(private readonly clock: Clock) {}

  nowMs(): number {
    return this.clock.nowMs();
  }

  wallMs(): number {
    return this.clock.wallMs();
  }

  defer(action: () => void): void {
    this.clock.defer(action);
  }

  after(delayMs: number, action: () => void): Timer {
    const cancel = (): void => {
      this.timers.delete(timer);
      timer.cancel();
    };
    const fire = (): void => {
      this.timers.delete(timer);
      action();
    };
    const timer = this.clock.after(delayMs, fire);
    this.timers.set(timer, fire);
    return { cancel };
  }

  /**
   * Fires the timers early, because a cancelled pause would never end. That happens in the next turn, when the requests
   * that failed with CLOSED have cancelled their timeouts.
   */
  close(): void {
    this.clock.defer(() => {
      for (const [timer, fire] of [...this.timers]) {
        if (!this.timers.has(timer)) continue;
        timer.cancel();
        fire();
      }
    });
  }
}
