/**
 * One caller's wait for a lock: its deadline, its abort signal, and the retries that carry it through an outage.
 *
 * Invariants:
 * 1. The deadline takes effect only after the caller has met an obstacle: another client, a failed request, or a request without a response.
 *    A free lock is therefore acquired however short the wait is, within the client's timeout.
 * 2. A wait below `maxSilenceMs`, such as a try-lock's, is too short to detect an outage, so it waits for a response as long as any other call does.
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
import { addAbortListener, removeAbortListener } from '../../protocol/calls/index.js';
import { markAnswered } from '../core/index.js';

const backoff = new Backoff(100, 1000);
/** A request that has had no response for this long is an obstacle. */
const maxSilenceMs = 1000;

export type LockWaitLimits = {
  /** How long to wait for other clients. 0 makes a try-lock; undefined waits indefinitely. */
  readonly waitMs?: number | undefined;
  /** The time for acquiring a free lock, if `waitMs` is shorter. */
  readonly timeoutMs?: number | undefined;
  /** Aborts the wait. */
  readonly signal?: AbortSignal | undefined;
};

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
  private readonly freeLockDeadlineMs: number;
  private readonly waitMs: number | undefined;
  private readonly callerSignal: AbortSignal | undefined;
  private isBlocked = false;
  hasEnded = false;
  private timer: Timer | undefined;
  /** The error of the failed request that last delayed the caller; undefined if another client last delayed it. */
  private lastFailure: unknown;

  constructor(
    private readonly clock: Clock,
    private readonly name: string,
    { waitMs, timeoutMs = Number.POSITIVE_INFINITY, signal: callerSignal }: LockWaitLimits,
  ) {
    this.waitMs = waitMs;
    this.callerSignal = callerSignal;
    this.freeLockDeadlineMs = clock.nowMs() + Math.max(timeoutMs, maxSilenceMs);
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

  /** Whether this is a try-lock that has met another client. */
  get isRefusedTryLock(): boolean {
    return this.waitMs === 0 && this.isBlocked && this.lastFailure === undefined;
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
    this.isBlocked = true;
    if (this.isPastDeadline) this.abortWithTimeout();
    this.signal.throwIfAborted();
    this.timeOutAt(this.deadlineMs);
  }

  private onRequest(): void {
    if (this.isBlocked) return;
    const isShortWait = this.waitMs !== undefined && this.waitMs < maxSilenceMs;
    const silentAtMs = isShortWait ? Number.POSITIVE_INFINITY : this.clock.nowMs() + maxSilenceMs;
    this.timeOutAt(Math.max(this.deadlineMs, Math.min(silentAtMs, this.freeLockDeadlineMs)));
  }

  private timeOutAt(dueMs: number): void {
    this.timer?.cancel();
    if (dueMs === Number.POSITIVE_INFINITY || this.hasEnded) return;
    this.timer = this.clock.after(Math.max(0, dueMs - this.clock.nowMs()), () => this.abortWithTimeout());
  }

  private abortWithTimeout(): void {
    const cause = this.isBlocked ? this.lastFailure : new RingraftError('TIMEOUT', 'the nodes did not respond in time');
    const error =
      cause === undefined
        ? new RingraftError(
            'TIMEOUT',
            `${this.name} is held by another client, and was not released within ${this.waitMs} ms`,
          )
        : new RingraftError('TIMEOUT', `${this.name} was not acquired within ${this.waitMs} ms: ${messageOf(cause)}`, {
            cause,
          });
    if (cause === undefined) markAnswered(error);
    this.abortController.abort(error);
  }

  /** Retries an idempotent call until it succeeds or fails permanently. `signal` must include this wait's own. */
  async retry<T>(call: () => Promise<T>, signal = this.signal): Promise<T> {
    for (let retries = 0; ; retries++) {
      this.onRequest();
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
    this.hasEnded = true;
    this.timer?.cancel();
    removeAbortListener(this.callerSignal, this.onCallerAbort);
  }
}
