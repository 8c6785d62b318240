/**
 * Backoff for leadership transfers to the preferred replica. A shard accepts no writes during a transfer, which lasts
 * an election timeout if it fails. For example, a replica with a full disk answers heartbeats but never catches up. The
 * pause therefore doubles after each failed attempt.
 */
const firstPauseMs = 5000;
const longestPauseMs = 60_000;

export class HandOverTries {
  private term = 0;
  private dueMs = 0;
  private pauseMs = 0;

  /** If this replica still leads in the term of the last attempt, that attempt failed and the backoff applies. */
  mayTry(term: number, nowMs: number): boolean {
    return term !== this.term || nowMs >= this.dueMs;
  }

  note(term: number, nowMs: number): void {
    this.pauseMs = term === this.term ? Math.min(2 * this.pauseMs, longestPauseMs) : firstPauseMs;
    this.term = term;
    this.dueMs = nowMs + this.pauseMs;
  }
}
