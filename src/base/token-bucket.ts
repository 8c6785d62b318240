/**
 * A token bucket that limits the combined byte rate of its callers and serves them in FIFO order.
 *
 * Invariants:
 * 1. In any interval, the bytes granted exceed the rate by at most a burst of `burstMs` plus the last grant. The first
 *    waiter proceeds as soon as the level is not negative, and later waiters wait until its debt is repaid.
 * 2. There is at most one timer, and none while no caller waits.
 */
import type { Clock, Timer } from './clock.js';

/** The capacity of the bucket, in milliseconds at the configured rate. */
const burstMs = 50;

type Waiter = { readonly bytes: number; readonly proceed: () => void };

export class TokenBucket {
  /** The available tokens, in bytes. A negative level is debt. */
  private level: number;
  private filledMs: number;
  private readonly waiting: Waiter[] = [];
  private timer: Timer | undefined;
  private isClosed = false;

  constructor(
    private readonly clock: Clock,
    private bytesPerSecond: number,
  ) {
    this.level = this.maxLevel;
    this.filledMs = clock.nowMs();
  }

  /** Resolves when the caller may transfer `bytes`. */
  take(bytes: number): Promise<void> {
    if (this.isClosed) return Promise.resolve();
    return new Promise((resolve) => {
      this.waiting.push({ bytes, proceed: resolve });
      if (this.timer === undefined) this.serve();
    });
  }

  /** Accounts for bytes that were transferred without waiting. Later callers wait for them. */
  charge(bytes: number): void {
    this.fill();
    this.level -= bytes;
  }

  /** Takes effect immediately, also for callers that already wait. */
  setRate(bytesPerSecond: number): void {
    if (bytesPerSecond === this.bytesPerSecond) return;
    this.fill();
    this.bytesPerSecond = bytesPerSecond;
    this.level = Math.min(this.level, this.maxLevel);
    this.serve();
  }

  /** Releases all waiters and stops limiting. */
  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
    this.timer = undefined;
    for (const { proceed } of this.waiting.splice(0)) proceed();
  }

  private get maxLevel(): number {
    return (this.bytesPerSecond * burstMs) / 1000;
  }

  private fill(): void {
    const nowMs = this.clock.nowMs();
    const earned = ((nowMs - this.filledMs) / 1000) * this.bytesPerSecond;
    this.level = Math.min(this.level + earned, this.maxLevel);
    this.filledMs = nowMs;
  }

  private serve(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.fill();
    for (;;) {
      if (this.waiting.length === 0) return;
      if (this.level < 0) break;
      const { bytes, proceed } = this.waiting.shift() as Waiter;
      this.level -= bytes;
      proceed();
    }
    this.timer = this.clock.after(Math.ceil((-this.level / this.bytesPerSecond) * 1000), () => this.serve());
  }
}
