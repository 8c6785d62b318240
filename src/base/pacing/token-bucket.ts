/**
 * A token bucket that limits the combined byte rate of its callers and serves them in FIFO order.
 *
 * Invariants:
 * 1. In any interval, the bytes granted exceed the rate by at most a burst of `burstMs` plus the last grant. The first
 *    waiter proceeds as soon as the level is not negative, and later waiters wait until its debt is repaid.
 * 2. There is at most one timer, and none while no caller waits.
 */
import type { Clock, Timer } from '../clock.js';

/** The capacity of the bucket, in milliseconds at the configured rate. */
const burstMs = 50;

type Waiter = { readonly bytes: number; readonly proceed: () => void };

export class TokenBucket {
  /** The available tokens, in bytes. A negative level is debt. */
  private tokens: number;
  private lastRefillMs: number;
  private readonly waiters: Waiter[] = [];
  private timer: Timer | undefined;
  private isClosed = false;

  constructor(
    private readonly clock: Clock,
    private bytesPerSecond: number,
  ) {
    this.tokens = this.maxTokens;
    this.lastRefillMs = clock.nowMs();
  }

  /** Resolves when the caller may transfer `bytes`. */
  acquire(bytes: number): Promise<void> {
    if (this.isClosed) return Promise.resolve();
    return new Promise((resolve) => {
      this.waiters.push({ bytes, proceed: resolve });
      if (this.timer === undefined) this.releaseWaiters();
    });
  }

  /** Accounts for bytes that were transferred without waiting. Later callers wait for them. */
  charge(bytes: number): void {
    this.refill();
    this.tokens -= bytes;
  }

  /** Takes effect immediately, also for callers that already wait. */
  setRate(bytesPerSecond: number): void {
    if (bytesPerSecond === this.bytesPerSecond) return;
    this.refill();
    this.bytesPerSecond = bytesPerSecond;
    this.tokens = Math.min(this.tokens, this.maxTokens);
    this.releaseWaiters();
  }

  /** Releases all waiters and stops limiting. */
  close(): void {
    this.isClosed = true;
    this.timer?.cancel();
    this.timer = undefined;
    for (const { proceed } of this.waiters.splice(0)) proceed();
  }

  private get maxTokens(): number {
    return (this.bytesPerSecond * burstMs) / 1000;
  }

  private refill(): void {
    const nowMs = this.clock.nowMs();
    const earnedTokens = ((nowMs - this.lastRefillMs) / 1000) * this.bytesPerSecond;
    this.tokens = Math.min(this.tokens + earnedTokens, this.maxTokens);
    this.lastRefillMs = nowMs;
  }

  private releaseWaiters(): void {
    this.timer?.cancel();
    this.timer = undefined;
    this.refill();
    for (;;) {
      if (this.waiters.length === 0) return;
      if (this.tokens < 0) break;
      const { bytes, proceed } = this.waiters.shift() as Waiter;
      this.tokens -= bytes;
      proceed();
    }
    this.timer = this.clock.after(Math.ceil((-this.tokens / this.bytesPerSecond) * 1000), () => this.releaseWaiters());
  }
}
