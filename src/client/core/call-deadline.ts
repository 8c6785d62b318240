/** The deadline of a call that consists of several requests, each of which gets the time that is left. */
import { type Clock, isRingraftError, isTransientCode, RingraftError } from '../../base/index.js';

/** How the error of a request names the time that it had. */
const timeInMessagePattern = /\b(within|gave up after|not connected to NATS for) [\d.]+ ms\b/;
/** A node gives up shortly before the deadline, so that its error still reaches the client. */
const timeoutUsedUpFraction = 0.75;

/** Throws BAD_REQUEST unless there is time for a request. */
export function checkTimeout(timeoutMs: number): void {
  if (timeoutMs > 0) return;
  throw new RingraftError('BAD_REQUEST', `the timeout must be a positive number of milliseconds, not ${timeoutMs}`);
}

export class CallDeadline {
  readonly deadlineMs: number;

  constructor(
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly timeoutMs: number,
    private readonly startedMs = clock.nowMs(),
  ) {
    this.deadlineMs = this.startedMs + timeoutMs;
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
