/**
 * One incarnation of a simulated process. Every event for the process goes through here, so that a crash ends it
 * between two events and a pause queues the events that arrive meanwhile.
 */
import type { Clock, Timer } from '../../../src/base/index.js';
import type { SimWorld } from './world.js';

export const wallStartMs = 1_700_000_000_000;
const minDelayMs = 0.000_01;

/** A node's clocks; they outlive the process. */
export type ClockFault = {
  /** Monotonic milliseconds per millisecond of world time. */
  rate: number;
  /** The error of the wall clock. */
  wallOffsetMs: number;
};

export class SimProcess {
  private hasEnded = false;
  private paused = false;
  private deferredActions: (() => void)[] = [];
  private readonly startedAtMs: number;
  private monotonicMs: number;
  private lastWorldMs: number;
  readonly clock: Clock;

  constructor(
    readonly name: string,
    private readonly world: SimWorld,
    private readonly clockFault: ClockFault,
  ) {
    this.startedAtMs = world.nowMs;
    this.lastWorldMs = world.nowMs;
    // A monotonic clock has no meaning across restarts.
    this.monotonicMs = 1000 + world.between(0, 1_000_000);
    this.clock = {
      nowMs: () => this.now(),
      wallMs: () => wallStartMs + Math.floor(world.nowMs + clockFault.wallOffsetMs),
      after: (delayMs, action) => this.after(delayMs, action),
      defer: (action) => void this.schedule(0.01, action),
    };
  }

  get isDead(): boolean {
    return this.hasEnded;
  }

  get isPaused(): boolean {
    return this.paused;
  }

  get ageMs(): number {
    return this.world.nowMs - this.startedAtMs;
  }

  private now(): number {
    this.monotonicMs += (this.world.nowMs - this.lastWorldMs) * this.clockFault.rate;
    this.lastWorldMs = this.world.nowMs;
    return this.monotonicMs;
  }

  /** Call before the rate changes, to account for the elapsed time at the old rate. */
  syncClock(): void {
    this.now();
  }

  private after(delayMs: number, action: () => void): Timer {
    let cancelled = false;
    // A delay that rounds to zero would fire before its deadline, again and again.
    const worldDelayMs = delayMs > 0 ? Math.max(minDelayMs, delayMs / this.clockFault.rate) : 0;
    const event = this.schedule(worldDelayMs, () => {
      if (!cancelled) action();
    });
    return {
      cancel: () => {
        cancelled = true;
        event.cancel();
      },
    };
  }

  /** Schedules an external event for the process. It is dropped if the process is dead by then. */
  schedule(delayMs: number, action: () => void): { cancel(): void } {
    return this.world.schedule(delayMs, () => this.run(action));
  }

  /** Runs code of the process: never after its death, and deferred while it is paused. */
  run(action: () => void): void {
    if (this.hasEnded) return;
    if (this.paused) {
      this.deferredActions.push(action);
      return;
    }
    this.world.currentProcess = this.name;
    action();
  }

  pause(): void {
    this.paused = true;
  }

  resume(): void {
    if (!this.paused) return;
    this.paused = false;
    const { deferredActions } = this;
    this.deferredActions = [];
    // Each action is a separate event, so that promises settle in between as usual.
    for (const action of deferredActions) this.schedule(0, action);
  }

  end(): void {
    this.hasEnded = true;
    this.deferredActions = [];
  }
}
