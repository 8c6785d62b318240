/**
 * Finds out whether batches on one subject can be streamed. An empty batch shows that NATS permits the subject, that a node
 * streams its results, and that a second response reaches this client.
 */
import type { RequestAttempt } from './attempt.js';

/** The empty batch is sent after this many calls could have been batched. */
const callsBeforeProbe = 16;
/** An empty batch without both responses is repeated after this time, since a response may have been lost. */
const probeIntervalMs = 60_000;

export class StreamingProbe {
  isVerified = false;
  private batchableCallCount = 0;
  private dueMs = Number.NEGATIVE_INFINITY;
  /** The empty batch whose first response has announced a second. */
  private announcedAttempt: RequestAttempt | undefined;

  /** Counts a call that could be batched. Returns true if the caller must now send an empty batch. */
  startsWithCall(nowMs: number): boolean {
    if (this.isVerified || ++this.batchableCallCount < callsBeforeProbe || nowMs < this.dueMs) return false;
    this.dueMs = nowMs + probeIntervalMs;
    return true;
  }

  /** Called for each response to an empty batch. */
  onResponse(attempt: RequestAttempt, hasMore: boolean): void {
    this.isVerified = this.announcedAttempt === attempt;
    this.announcedAttempt = hasMore ? attempt : undefined;
  }

  /** Ends streaming until a probe succeeds, which is not sent before `dueMs`. */
  stop(dueMs = this.dueMs): void {
    this.isVerified = false;
    this.dueMs = dueMs;
  }
}
