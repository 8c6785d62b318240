/**
 * Backoff for leadership transfers to the preferred replica. A shard accepts no writes during a transfer, which lasts
 * an election timeout if it fails. For example, a replica with a full disk answers heartbeats but never catches up. The
 * pause therefore doubles after each failed attempt.
 */
import { Backoff } from '../../../base/index.js';

const backoff = new Backoff(5000, 60_000);

export class TransferBackoff {
  private term = 0;
  private dueMs = 0;
  private retries = 0;

  /** If this replica still leads in the term of the last attempt, that attempt failed and the backoff applies. */
  canAttempt(term: number, nowMs: number): boolean {
    return term !== this.term || nowMs >= this.dueMs;
  }

  recordAttempt(term: number, nowMs: number): void {
    this.retries = term === this.term ? this.retries + 1 : 0;
    this.term = term;
    this.dueMs = nowMs + backoff.delayMs(this.retries);
  }
}
