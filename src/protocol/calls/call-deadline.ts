/**
 * The deadline and the abort signal of a call that consists of several steps. The public method creates it, and each step
 * gets the time that is left. Its own errors have `happened: 'no'`, which a caller that has already written must correct.
 */
import { type Clock, isRingraftError, isTransientCode, RingraftError } from '../../base/index.js';
import { addAbortListener, removeAbortListener } from './abort-listeners.js';
import { abortedError } from './aborts.js';

/** How the error of a request names the time that it had. */
const timeInMessagePattern = /\b(within|gave up after|not connected to NATS for) [\d.]+ ms\b/;
/** A node gives up shortly before the deadline, so that its error still reaches the client. */
const timeoutUsedUpFraction = 0.75;

/** Throws BAD_REQUEST unless there is time for a request. */
export function checkTimeout(timeoutMs: number): void {
  if (timeoutMs > 0) return;
  throw new RingraftError('BAD_REQUEST', `the timeout must be a positive number of milliseconds, not ${timeoutMs}`);
}

/** A store's clock fires its timers early when the store closes. */
type DeadlineClock = Clock & { readonly isClosed?: boolean };

export class CallDeadline {
  constructor(
    private readonly clock: DeadlineClock,
    readonly timeoutMs: number,
    private startedMs = clock.nowMs(),
    readonly signal?: AbortSignal,
  ) {}

  get deadlineMs(): number {
    return this.startedMs + this.timeoutMs;
  }

  /** Lets the timeout count from a later time. A wait that has begun keeps its earlier deadline. */
  restartAt(timeMs: number): void {
    this.startedMs = Math.max(this.startedMs, timeMs);
  }

  static withSignal(clock: DeadlineClock, timeoutMs: number, signal: AbortSignal | undefined): CallDeadline {
    return new CallDeadline(clock, timeoutMs, clock.nowMs(), signal);
  }

  hasTimeFor(delayMs: number): boolean {
    return this.clock.nowMs() + delayMs < this.deadlineMs;
  }

  /** Throws CLOSED after an abort, and TIMEOUT after the deadline. */
  check(): void {
    if (this.signal?.aborted) throw abortedError(this.signal, 'no');
    if (!this.hasTimeFor(0)) throw this.timeoutError('before its next request');
  }

  /** The limits of the next step. It throws as `check` does, so that no step starts too late. */
  nextStep(): { readonly timeout: number; readonly signal: AbortSignal | undefined } {
    this.check();
    return { timeout: this.remainingMs(), signal: this.signal };
  }

  /** Like `nextStep`, for a step that takes no signal. */
  readonly nextStepMs = (): number => this.nextStep().timeout;

  /**
   * Waits for work that has no timeout of its own, such as a callback of the program, until an abort or until `graceMs`
   * after the deadline. `when` completes the phrase "the call timed out ...".
   */
  waitFor<T>(work: PromiseLike<T>, when: string, graceMs = 0): Promise<T> {
    const { clock, signal } = this;
    return new Promise((resolve, reject) => {
      const stop = (): void => {
        timer.cancel();
        removeAbortListener(signal, giveUp);
      };
      const giveUp = (): void => {
        stop();
        if (signal?.aborted) reject(abortedError(signal, 'no'));
        else reject(clock.isClosed ? new RingraftError('CLOSED', 'the client was closed') : this.timeoutError(when));
      };
      const timer = clock.after(this.remainingMs() + graceMs, giveUp);
      addAbortListener(signal, giveUp);
      if (signal?.aborted) giveUp();
      Promise.resolve(work).finally(stop).then(resolve, reject);
    });
  }

  private timeoutError(when: string): RingraftError {
    return new RingraftError(
      'TIMEOUT',
      `the call timed out ${when}; retry, or raise its timeout of ${Math.round(this.timeoutMs)} ms`,
    );
  }

  /** At least 1, because a request refuses a timeout of 0. */
  readonly remainingMs = (): number => Math.max(1, Math.round(this.deadlineMs - this.clock.nowMs()));

  /** Throws the error of a request. If the call's time is used up, it names the call's timeout instead of the request's share. */
  readonly rethrowWithCallTimeout = (error: unknown): never => {
    const isExhausted = this.clock.nowMs() - this.startedMs >= timeoutUsedUpFraction * this.timeoutMs;
    if (!isExhausted || !isRingraftError(error) || !isTransientCode(error.code)) throw error;
    const message = error.message.replace(timeInMessagePattern, `$1 ${Math.round(this.timeoutMs)} ms`);
    throw message === error.message ? error : new RingraftError(error.code, message, error);
  };
}
