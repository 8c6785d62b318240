/**
 * Whether a bucket's writes get a session. The client simply tries, because no node of any release ignores one: it is
 * refused in a leaderless bucket and below its feature level, and as an unknown field or header up to release 0.4.
 */
import { Backoff } from '../../../base/index.js';
import { ClientSessions } from '../../core/index.js';

/** A new cluster reaches its feature level within moments, whereas an upgrade may take months. */
const maxTrialPauseMs = 30_000;
const trialPause = new Backoff(250, maxTrialPauseMs);
/** A refused write is sent twice, so a larger one is tried only if no smaller one comes. */
const maxCheapTrialBytes = 4096;

export class BucketSessions extends ClientSessions {
  private support: 'assumed' | 'confirmed' | 'refused' = 'assumed';
  private trialDueMs = 0;
  private trialCount = 0;
  private isOnTrial = false;

  get isConfirmed(): boolean {
    return this.support === 'confirmed';
  }

  get isRefused(): boolean {
    return this.support === 'refused';
  }

  /** After a refusal, one message of writes tries again now and then. Returns whether this one does. */
  startsTrial(bytes: number, nowMs: number): boolean {
    if (nowMs < this.trialDueMs + (bytes > maxCheapTrialBytes ? maxTrialPauseMs : 0)) return false;
    this.trialDueMs = nowMs + trialPause.delayMs(++this.trialCount);
    this.isOnTrial = true;
    return true;
  }

  /** Called when a node has executed a write in a session. */
  onAccepted(): void {
    this.support = 'confirmed';
  }

  /** Returns whether writes may have joined a session since the last refusal. */
  onRefused(nowMs: number): boolean {
    const wasOnTrial = this.isOnTrial;
    this.isOnTrial = false;
    if (this.isRefused) return wasOnTrial;
    this.support = 'refused';
    this.trialCount = 0;
    this.trialDueMs = nowMs + trialPause.delayMs(0);
    return true;
  }
}
