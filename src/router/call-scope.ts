/** The operations and waits of a call that takes several steps, so that all of them can be cancelled with the call. */
import { type Happened, RingraftError } from '../base/index.js';
import type { Cancellable } from '../protocol/calls/index.js';

export const cancelledError = (happened: Happened): RingraftError =>
  new RingraftError('CLOSED', 'the call was cancelled', { happened });

export class CallScope implements Cancellable {
  isCancelled = false;
  /** Becomes 'unknown' when a write of the scope has succeeded, or has ended without a known outcome. */
  happened: Happened = 'no';
  /** Most scopes have one callback at a time, and so need no `Set`. */
  private firstCallback: (() => void) | undefined = undefined;
  private laterCallbacks: Set<() => void> | undefined = undefined;

  /** Throws once the scope is cancelled. */
  throwIfCancelled(): void {
    if (this.isCancelled) throw cancelledError('no');
  }

  /** `cancel` is called if the scope is cancelled before `removeCancelCallback`. */
  addCancelCallback(cancel: () => void): void {
    if (this.firstCallback === undefined && this.laterCallbacks === undefined) this.firstCallback = cancel;
    else if (cancel !== this.firstCallback) this.laterCallbacks = (this.laterCallbacks ?? new Set()).add(cancel);
  }

  removeCancelCallback(cancel: () => void): void {
    if (cancel === this.firstCallback) this.firstCallback = undefined;
    else this.laterCallbacks?.delete(cancel);
  }

  cancel(): Happened {
    this.isCancelled = true;
    // A callback that is added from now on goes into the `Set`, so that it is called too.
    this.laterCallbacks ??= new Set();
    this.firstCallback?.();
    this.firstCallback = undefined;
    for (const cancel of this.laterCallbacks) cancel();
    this.laterCallbacks.clear();
    return this.happened;
  }
}
