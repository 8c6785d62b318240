/**
 * A clock that can run slower than real time. A process that gets a twelfth of a core, on a clock that is twelve times
 * slower, does as much work between two heartbeats as one with a core of its own.
 */
import { performance } from 'node:perf_hooks';
import { clearTimeout, setTimeout } from 'node:timers';
import type { Clock, Timer } from '../../../../src/base/index.js';

/** The preload replaces these functions. */
const real = { setTimeout, clearTimeout, nowMs: performance.now.bind(performance), wallMs: Date.now };
const maxTimerMs = 2 ** 31 - 1;

type PendingTimer = { readonly dueMs: number; readonly fire: () => void; handle?: NodeJS.Timeout };

export class SlowClock implements Clock {
  private slowdown = 1;
  /** The real time and this clock's time when the slowdown last changed. */
  private realSinceMs = 0;
  private sinceMs = 0;
  private readonly wallOffsetMs = real.wallMs() - real.nowMs();
  private readonly timers = new Set<PendingTimer>();

  /** The clock does not jump, and its timers stay due at the same time of this clock. */
  setSlowdown(slowdown: number): void {
    this.sinceMs = this.nowMs();
    this.realSinceMs = real.nowMs();
    this.slowdown = slowdown;
    for (const timer of this.timers) {
      real.clearTimeout(timer.handle);
      this.arm(timer, timer.dueMs - this.sinceMs);
    }
  }

  nowMs(): number {
    return this.sinceMs + (real.nowMs() - this.realSinceMs) / this.slowdown;
  }

  wallMs(): number {
    return Math.floor(this.wallOffsetMs + this.nowMs());
  }

  after(delayMs: number, action: () => void): Timer {
    const timer: PendingTimer = {
      dueMs: this.nowMs() + delayMs,
      fire: () => {
        this.timers.delete(timer);
        action();
      },
    };
    this.timers.add(timer);
    this.arm(timer, delayMs);
    return {
      cancel: () => {
        this.timers.delete(timer);
        real.clearTimeout(timer.handle);
      },
    };
  }

  defer(action: () => void): void {
    setImmediate(action);
  }

  /** Node.js keeps a list for each distinct delay, so delays are whole milliseconds. */
  private arm(timer: PendingTimer, delayMs: number): void {
    timer.handle = real.setTimeout(timer.fire, Math.min(maxTimerMs, Math.round(Math.max(1, delayMs) * this.slowdown)));
  }
}
