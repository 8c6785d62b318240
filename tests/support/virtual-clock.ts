/** A virtual clock that only the test advances. Between two events, every promise that can settle does. */
import { type Clock, lowerBound, type Timer } from '../../src/base/index.js';

type ScheduledTimer = { readonly atMs: number; readonly action: () => void };

/** The wall-clock time at which a virtual clock starts. */
export const wallStartMs = 1_700_000_000_000;

export class VirtualClock implements Clock {
  private timeMs = 0;
  /** The next timer is the last. Timers of the same time fire in the order in which they were set. */
  private readonly timers: ScheduledTimer[] = [];
  private deferredActions: (() => void)[] = [];
  /** How long the machine was suspended. The monotonic clock does not include it. */
  suspendedMs = 0;
  /** How far the wall clock has been set forward. */
  wallOffsetMs = 0;

  nowMs(): number {
    return this.timeMs;
  }

  wallMs(): number {
    return wallStartMs + this.suspendedMs + this.wallOffsetMs + Math.floor(this.timeMs);
  }

  uptimeMs(): number {
    return this.suspendedMs + this.timeMs;
  }

  after(delayMs: number, action: () => void): Timer {
    const timer: ScheduledTimer = { atMs: this.timeMs + delayMs, action };
    const insertionIndex = (): number => lowerBound(this.timers, ({ atMs }) => atMs > timer.atMs);
    this.timers.splice(insertionIndex(), 0, timer);
    return {
      cancel: () => {
        const at = this.timers.indexOf(timer, insertionIndex());
        if (at >= 0) this.timers.splice(at, 1);
      },
    };
  }

  defer(action: () => void): void {
    this.deferredActions.push(action);
  }

  /** Timers that have not fired. */
  get pendingTimers(): number {
    return this.timers.length;
  }

  /** Advances the time without running anything, so that due timers fire late. */
  skip(durationMs: number): void {
    this.timeMs += durationMs;
  }

  /** Runs everything that falls due within the next `durationMs`. */
  async advance(durationMs: number): Promise<void> {
    const endMs = this.timeMs + durationMs;
    while (await this.step(endMs));
    this.timeMs = endMs;
  }

  /** Runs until the promise settles; throws when it has not after `maxMs` of virtual time. */
  async until<T>(promise: Promise<T>, maxMs = 60_000): Promise<T> {
    let isSettled = false;
    const markSettled = (): void => {
      isSettled = true;
    };
    promise.then(markSettled, markSettled);
    const endMs = this.timeMs + maxMs;
    await letPromisesSettle();
    while (!isSettled && (await this.step(endMs))) await letPromisesSettle();
    if (!isSettled) throw new Error(`still pending after ${maxMs} virtual ms`);
    return promise;
  }

  /** Runs the callbacks deferred so far, but not those that they defer. */
  async runDeferred(): Promise<void> {
    if (this.deferredActions.length > 0) await this.step(this.timeMs);
  }

  /** Runs one event. Returns false if none is due by `endMs`. */
  private async step(endMs: number): Promise<boolean> {
    await letPromisesSettle();
    if (this.deferredActions.length > 0) {
      const dueActions = this.deferredActions;
      this.deferredActions = [];
      for (const action of dueActions) action();
      return true;
    }
    const nextTimer = this.timers.at(-1);
    if (nextTimer === undefined || nextTimer.atMs > endMs) return false;
    this.timers.pop();
    this.timeMs = Math.max(this.timeMs, nextTimer.atMs);
    nextTimer.action();
    return true;
  }
}

const letPromisesSettle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
