/**
 * The writes that the scheduler has made wait, until they end. A program may close its connection without awaiting its
 * writes, and only those that have been sent by then take effect.
 */
import { type Clock, pauseUnlessAborted } from '../../../base/index.js';
import { type Call, isList } from './call.js';

const maxCloseWaitMs = 2000;

export class HeldWrites {
  private count = 0;
  private ended: AbortController | undefined;

  /** Ignores a read. */
  add(call: Call): void {
    const { access } = call;
    call.isHeldWrite = isList(access) ? access.some(({ isWrite }) => isWrite) : access.isWrite;
    if (call.isHeldWrite) this.count++;
  }

  onSettled(call: Call): void {
    if (!call.isHeldWrite || --this.count > 0) return;
    this.ended?.abort();
    this.ended = undefined;
  }

  /** Resolves when they have ended, or after a short time. Undefined if there are none. */
  untilEnded(clock: Clock): Promise<void> | undefined {
    if (this.count === 0) return undefined;
    this.ended ??= new AbortController();
    return pauseUnlessAborted(clock, maxCloseWaitMs, this.ended.signal);
  }
}
