/** The operations and waits of a call that takes several steps, so that all of them can be cancelled with the call. */
import { type Happened, RingraftError } from '../../base/index.js';
import type { Cancellable } from '../core/index.js';

export const cancelledError = (happened: Happened): RingraftError =>
  new RingraftError('CLOSED', 'the call was cancelled', { happened });

export class CallScope implements Cancellable {
  isCancelled = false;
  /** Becomes 'unknown' when a write of the scope has succeeded, or has ended without a known outcome. */
  happened: Happened = 'no';
  private readonly cancelCallbacks = new Set<() => void>();

  /** Throws once the scope is cancelled. */
  throwIfCancelled(): void {
    if (this.isCancelled) throw cancelledError('no');
  }

  /** `cancel` is called if the scope is cancelled before `removeCancelCallback`. */
  addCancelCallback(cancel: () => void): void {
    this.cancelCallbacks.add(cancel);
  }

  removeCancelCallback(cancel: () => void): void {
    this.cancelCallbacks.delete(cancel);
  }

  cancel(): Happened {
    this.isCancelled = true;
    for (const cancel of this.cancelCallbacks) cancel();
    this.cancelCallbacks.clear();
    return this.happened;
  }
}
