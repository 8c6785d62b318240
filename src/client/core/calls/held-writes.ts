/**
 * Tells whether a write may still be held in the client. A program may close its connection without awaiting its writes,
 * and only those that have been sent by then take effect.
 */
import { type Clock, pauseUnlessAborted } from '../../../base/index.js';
import { type Call, writesAnyKey } from './call.js';

const maxCloseWaitMs = 2000;

export class HeldWrites {
  private unsettled = 0;
  /** Whether a write has had to wait since all writes were last settled. */
  private hasHeld = false;
  private ended: AbortController | undefined;

  /** Ignores a read. */
  add(call: Call, mustWait: boolean): void {
    if (!writesAnyKey(call)) return;
    this.unsettled++;
    this.hasHeld ||= mustWait;
  }

  onSettled(call: Call): void {
    if (!writesAnyKey(call) || --this.unsettled > 0) return;
    this.hasHeld = false;
    this.ended?.abort();
    this.ended = undefined;
  }

  /** Resolves when all writes have ended, or after a short time. Undefined if none was held. */
  untilEnded(clock: Clock, isTransportHolding: boolean): Promise<void> | undefined {
    if (this.unsettled === 0 || !(this.hasHeld || isTransportHolding)) return undefined;
    this.ended ??= new AbortController();
    return pauseUnlessAborted(clock, maxCloseWaitMs, this.ended.signal);
  }
}
