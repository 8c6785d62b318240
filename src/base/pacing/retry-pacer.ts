/** Paces attempts to reach one of the servers behind an address. */
import type { Clock } from '../clock.js';
import { Backoff } from './backoff.js';

/** A load balancer picks a server for each connection, so this many attempts follow each other quickly. */
const quickAttempts = 16;
const quickRetryMs = 100;

/** Runs one attempt at a time, with growing pauses until `reset`. */
export class RetryPacer {
  private attemptCount = 0;
  private lastAttemptEndedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Pick<Clock, 'nowMs'>) {}

  async runIfDue(attempt: () => Promise<unknown>, maxPauseMs = 60_000): Promise<void> {
    const pauseMs = new Backoff(quickRetryMs, maxPauseMs).delayMs(Math.max(0, this.attemptCount - quickAttempts));
    if (this.clock.nowMs() < this.lastAttemptEndedMs + pauseMs) return;
    this.attemptCount++;
    this.lastAttemptEndedMs = Number.POSITIVE_INFINITY;
    await attempt();
    this.lastAttemptEndedMs = this.clock.nowMs();
  }

  reset(): void {
    this.attemptCount = 0;
  }
}
