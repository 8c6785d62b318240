/**
 * Whether a bucket's writes get a session. The client simply tries, because no node of any release ignores one: it is
 * refused in a leaderless bucket and below its feature level, and as an unknown field or header up to release 0.4.
 */
import { Backoff } from '../../../base/index.js';
import { ClientSessions } from '../../core/index.js';

/** A new cluster reaches its feature level within moments, whereas an upgrade may take months. */
const refusalPause = new Backoff(250, 30_000);

export class BucketSessions extends ClientSessions {
  /** Whether a node has executed a write in a session since the last refusal. */
  isConfirmed = false;
  private refusedUntilMs = Number.NEGATIVE_INFINITY;
  private refusalCount = 0;

  isWorthTrying(nowMs: number): boolean {
    return this.isConfirmed || nowMs >= this.refusedUntilMs;
  }

  /** Returns false if an earlier refusal still applies. */
  onRefusal(nowMs: number): boolean {
    if (!this.isWorthTrying(nowMs)) return false;
    this.isConfirmed = false;
    this.refusedUntilMs = nowMs + refusalPause.delayMs(this.refusalCount++);
    return true;
  }
}
