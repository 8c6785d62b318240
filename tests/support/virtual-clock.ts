/** A virtual clock that only the test advances. Between two events, every promise that can settle does. */
import { type Clock, lowerBound, type Timer } from '../../src/base/index.js';

type Scheduled = { readonly atMs: number; readonly action: () => void };

/** The wall-clock time at which a virtual clock starts. */
export const wallStartMs = 1_700_000_000_000;

export class VirtualClock implements Clock {
  private time = 0;
  /** The next timer is the last. Timers of the same time fire in the order in which they were set. */
  private readonly timers: Scheduled[] = [];
  private deferred: (() => void)[] = [];
  /** How long the machine was suspended. Only the wall clock includes it. */
  sleptMs = 0;

  nowMs(): number {
    return this.time;
  }

  wallMs(): number {
    return wallStartMs + this.sleptMs + Math.floor(this.time);
  }

  after(delayMs: number, action: () => void): Timer {
    const timer: Scheduled = { atMs: this.time + delayMs, action };
    const place = (): number => lowerBound(this.timers, ({ atMs }) => atMs > timer.atMs);
    this.timers.splice(place(), 0, timer);
    return {
      cancel: () => {
        const at = this.timers.indexOf(timer, place());
        if (at >= 0) this.timers.splice(at, 1);
      },
    };
  }

  defer(action: () => void): void {
    this.deferred.push(action);
  }

  /** Timers that have not fired. */
  get armed(): number {
    return this.timers.length;
  }

  /** Advances the time without running anything, so that due timers fire late. */
  skip(durationMs: number): void {
    this.time += durationMs;
  }

  /** Runs everything that falls due within the next `durationMs`. */
  async advance(durationMs: number): Promise<void> {
    const endMs = this.time + durationMs;
    while (await this.step(endMs));
    this.time = endMs;
  }

  /** Runs until the promise settles; throws when it has not after `maxMs` of virtual time. */
  async until<T>(promise: Promise<T>, maxMs = 60_000): Promise<T> {
    let settled = false;
    const mark = (): void => {
      settled = true;
    };
    promise.then(mark, mark);
    const endMs = this.time + maxMs;
    await letPromisesSettle();
    while (!settled && (await this.step(endMs))) await letPromisesSettle();
    if (!settled) throw new Error(`still pending after ${maxMs} virtual ms`);
    return promise;
  }

  /** Runs the callbacks deferred so far, but not those that they defer. */
  async turn(): Promise<void> {
    if (this.deferred.length > 0) await this.step(this.time);
  }

  /** Runs one event. Returns false if none is due by `endMs`. */
  private async step(endMs: number): Promise<boolean> {
    await letPromisesSettle();
    if (this.deferred.length > 0) {
      const due = this.deferred;
      this.deferred = [];
      for (const action of due) action();
      return true;
    }
    const next = this.timers.at(-1);
    if (next === undefined || next.atMs > endMs) return false;
    this.timers.pop();
    this.time = Math.max(this.time, next.atMs);
    next.action();
    return true;
  }
}

const letPromisesSettle = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));
