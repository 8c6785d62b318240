/**
 * Tells whether a write may still be held in the client. A program may close its connection without awaiting its writes,
 * and only those that have been sent by then take effect.
 */
import { type Clock, pauseUnlessAborted } from '../../../base/index.js';
import { type Call, writesAnyKey } from '../../../protocol/calls/index.js';

const maxCloseWaitMs = 2000;

export class UnsentWriteTracker {
  private unsettledCount = 0;
  /** Whether a write has had to wait since all writes were last settled. */
  private hasDelayedWrite = false;
  private allSettled: AbortController | undefined;

  /** Ignores a read. */
  add(call: Call, mustWait: boolean): void {
    if (!writesAnyKey(call)) return;
    this.unsettledCount++;
    this.hasDelayedWrite ||= mustWait;
  }

  onSettled(call: Call): void {
    if (!writesAnyKey(call) || --this.unsettledCount > 0) return;
    this.hasDelayedWrite = false;
    this.allSettled?.abort();
    this.allSettled = undefined;
  }

  /** Resolves when all writes have ended, or after a short time. Undefined if none was held. */
  waitUntilSettled(clock: Clock, isTransportBuffering: boolean): Promise<void> | undefined {
    if (this.unsettledCount === 0 || !(this.hasDelayedWrite || isTransportBuffering)) return undefined;
    this.allSettled ??= new AbortController();
    return pauseUnlessAborted(clock, maxCloseWaitMs, this.allSettled.signal);
  }
}
