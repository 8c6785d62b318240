/**
 * Tells a watch request on a leaderless bucket of changes. A request registers its listener before it reads, so
 * that it misses no change between the read and the wait.
 */
import { type Clock, isRingraftError, type RingraftError } from '../../../base/index.js';
import type { KeySelection } from '../prefix-index.js';
import type { Waiter, Waiters } from '../waiters.js';

export class KeyChangeListener implements Waiter {
  readonly filter: KeySelection['filter'];
  deadlineMs = Number.POSITIVE_INFINITY;
  private isNotified = false;
  private wake: (() => void) | undefined;
  private releaseError: RingraftError | undefined;
  /** Set by `release`. The request must not wait from then on. */
  isReleased = false;

  constructor(
    private readonly clock: Clock,
    private readonly waiters: Waiters<KeyChangeListener>,
    readonly selection: KeySelection,
  ) {
    this.filter = selection.filter;
    waiters.add(this);
  }

  notify(): void {
    this.isNotified = true;
    this.deadlineMs = Number.POSITIVE_INFINITY;
    this.wake?.();
  }

  release(reason: RingraftError | undefined): void {
    this.isReleased = true;
    this.releaseError = reason;
    this.notify();
  }

  /**
   * Resolves once a key has changed since the last call, or since the listener was created, or when the timeout
   * expires.
   */
  async waitForChange(timeoutMs: number): Promise<void> {
    if (!this.isNotified) {
      this.deadlineMs = this.clock.nowMs() + timeoutMs;
      this.waiters.checkDeadlinesAt(this.deadlineMs);
      await new Promise<void>((resolve) => {
        this.wake = resolve;
      });
    }
    this.isNotified = false;
    this.wake = undefined;
    if (isRingraftError(this.releaseError)) throw this.releaseError;
  }
}
