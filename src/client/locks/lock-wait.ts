/**
 * One caller's wait for a lock: its deadline, its abort signal, and the retries that carry it through an outage.
 *
 * Invariant: the deadline takes effect only after the caller has met an obstacle, which is another client or a failed request. A free lock is
 * therefore acquired however short the wait is.
 */
import {
  Backoff,
  type Clock,
  isRingraftError,
  messageOf,
  pauseUnlessAborted,
  RingraftError,
  type Timer,
} from '../../base/index.js';
import { addAbortListener, removeAbortListener } from '../core/index.js';

const backoff = new Backoff(100, 1000);

export const isTransient = (error: unknown): boolean =>
  isRingraftError(error) && error.code !== 'CLOSED' && (error.mayRetry || error.happened === 'unknown');

/** Rejects with the signal's reason as soon as it is aborted. */
function unlessAborted<T>(signal: AbortSignal, start: () => Promise<T>): Promise<T> {
  signal.throwIfAborted();
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(signal.reason);
    signal.addEventListener('abort', onAbort, { once: true });
    start()
      .then(resolve, reject)
      .finally(() => signal.removeEventListener('abort', onAbort));
  });
}

export class LockWait {
  private readonly abortController = new AbortController();
  private readonly deadlineMs: number;
  private timer: Timer | undefined;
  /** The error of the failed request that last delayed the caller; undefined if another client last delayed it. */
  private lastFailure: unknown;

  constructor(
    private readonly clock: Clock,
    private readonly name: string,
    private readonly waitMs: number | undefined,
    private readonly callerSignal: AbortSignal | undefined,
  ) {
    this.deadlineMs = clock.nowMs() + (waitMs ?? Number.POSITIVE_INFINITY);
    if (callerSignal?.aborted === true) this.onCallerAbort();
    addAbortListener(callerSignal, this.onCallerAbort);
  }

  private readonly onCallerAbort = (): void => {
    const cause = this.callerSignal?.reason;
    this.abortController.abort(new RingraftError('CLOSED', 'the call was cancelled by its abort signal', { cause }));
  };

  /** Ends the wait with this error. */
  readonly abort = (error: RingraftError): void => this.abortController.abort(error);

  /** Aborted with TIMEOUT at the deadline, and with CLOSED when the caller gives up. */
  get signal(): AbortSignal {
    return this.abortController.signal;
  }

  get isPastDeadline(): boolean {
    return this.clock.nowMs() >= this.deadlineMs;
  }

  /**
   * Records that the caller has to wait, because a request failed with `lastFailure` or else because of another client.
   * Throws if the wait is over.
   */
  onBlocked(lastFailure?: unknown): void {
    this.lastFailure = lastFailure;
    if (this.isPastDeadline) this.abortWithTimeout();
    this.signal.throwIfAborted();
    if (this.waitMs === undefined) return;
    this.timer ??= this.clock.after(Math.max(0, this.deadlineMs - this.clock.nowMs()), () => this.abortWithTimeout());
  }

  private abortWithTimeout(): void {
    const cause = this.lastFailure;
    const error =
      cause === undefined
        ? new RingraftError(
            'TIMEOUT',
            `${this.name} is held by another client, and was not released within ${this.waitMs} ms`,
          )
        : new RingraftError('TIMEOUT', `${this.name} was not acquired within ${this.waitMs} ms: ${messageOf(cause)}`, {
            cause,
          });
    this.abortController.abort(error);
  }

  /** Retries an idempotent call until it succeeds or fails permanently. `signal` must include this wait's own. */
  async retry<T>(call: () => Promise<T>, signal = this.signal): Promise<T> {
    for (let retries = 0; ; retries++) {
      try {
        return await unlessAborted(signal, call);
      } catch (error) {
        signal.throwIfAborted();
        if (!isTransient(error)) throw error;
        this.onBlocked(error);
        await pauseUnlessAborted(this.clock, backoff.delayMs(retries), signal);
      }
    }
  }

  end(): void {
    this.timer?.cancel();
    removeAbortListener(this.callerSignal, this.onCallerAbort);
  }
}
