/**
 * The load generator: starts operations when its pace allows, records their outcomes, and waits for the last responses.
 *
 * Invariants:
 * 1. One timer drives all scheduled operations; none has its own.
 * 2. After the end, overdue operations are still sent and responses are still awaited, for at most `answerLimitMs`.
 * 3. After `stop`, nothing more is sent, and responses are awaited for the same time.
 * 4. After an interrupt, nothing more is sent, and responses are awaited for half a second, because kvctl is terminated
 *    two seconds after Ctrl-C.
 */
import { type Clock, isRingraftError, type Timer } from '../../base/index.js';
import type { Failure, Measurements } from './measurements.js';
import type { Pace } from './pace.js';

const answerLimitInterruptedMs = 500;

/** Runs one operation, and resolves with the number of operations to count. A batch counts once per key. */
export type Operate = () => Promise<number>;

/** Classifies an operation's error. If it returns undefined, the error is fatal and ends the load. */
export type FailureOf = (error: unknown) => Failure | undefined;

/**
 * CLOSED is fatal because a closed client serves no more requests. An error that is not a `RingraftError` is a bug, and
 * is fatal too.
 */
export const operatingFailure: FailureOf = (error) =>
  isRingraftError(error) && error.code !== 'CLOSED' ? error : undefined;

export type LoadParts = {
  readonly clock: Clock;
  readonly pace: Pace;
  readonly operate: Operate;
  /** The default is `operatingFailure`. */
  readonly failureOf?: FailureOf;
  readonly measurements: Measurements;
  readonly endMs: number;
  readonly answerLimitMs: number;
  readonly signal?: AbortSignal;
};

export class Load {
  inFlight = 0;
  mostInFlight = 0;
  /** Operations that are due but held back by the in-flight limit. */
  waiting = 0;
  mostWaiting = 0;
  /** Operations that were due but had not been sent when the load ended. */
  neverSent = 0;
  private resting = 0;
  private maySend = true;
  private hasEnded = false;
  private isOver = false;
  private finish: (failure?: unknown) => void = () => {};
  /** The timers are cancelled at the end, because a pending timer keeps the process alive. */
  private wake: Timer | undefined;
  private limit: Timer | undefined;
  private readonly failureOf: FailureOf;

  constructor(private readonly parts: LoadParts) {
    this.failureOf = parts.failureOf ?? operatingFailure;
  }

  /** Resolves after the last response or its timeout. Rejects at once on a fatal error. */
  run(): Promise<void> {
    const { signal } = this.parts;
    const interrupt = (): void => this.stop(answerLimitInterruptedMs);
    return new Promise<void>((resolve, reject) => {
      this.finish = (failure) => {
        if (this.isOver) return;
        this.isOver = true;
        if (failure === undefined) resolve();
        else reject(failure);
      };
      signal?.addEventListener('abort', interrupt);
      if (signal?.aborted) interrupt();
      else {
        this.endInTime();
        this.tick();
      }
    }).finally(() => {
      for (const timer of [this.wake, this.limit]) timer?.cancel();
      signal?.removeEventListener('abort', interrupt);
      this.maySend = false;
    });
  }

  /** Stops sending. `run` resolves once the operations in flight have finished or timed out. */
  stop(answerLimitMs = this.parts.answerLimitMs): void {
    if (this.isOver) return;
    if (this.maySend) this.neverSent = this.unsent();
    this.maySend = false;
    this.end(answerLimitMs);
  }

  /**
   * Rechecks the time when the timer fires. It may fire a fraction of a millisecond early, which would leave the last
   * second incomplete.
   */
  private endInTime(): void {
    const { clock, endMs, answerLimitMs } = this.parts;
    const leftMs = endMs - clock.nowMs();
    if (leftMs <= 0) this.end(answerLimitMs);
    else this.limit = clock.after(leftMs, () => this.endInTime());
  }

  private tick(): void {
    this.send();
    if (this.isOver || !this.maySend) return;
    const sleepMs = this.parts.pace.sleepMs(this.parts.clock.nowMs());
    if (sleepMs !== undefined) this.wake = this.parts.clock.after(sleepMs, () => this.tick());
  }

  /** Starts every operation that the pace allows. */
  private send(): void {
    const { clock, pace } = this.parts;
    while (this.maySend && !this.isOver) {
      const nowMs = clock.nowMs();
      const dueMs = pace.next(nowMs, this.inFlight + this.resting);
      if (dueMs === undefined) {
        this.waiting = pace.waiting(nowMs);
        this.mostWaiting = Math.max(this.mostWaiting, this.waiting);
        break;
      }
      this.begin(dueMs, nowMs);
    }
    if (this.hasEnded && this.inFlight === 0 && (!this.maySend || this.waiting === 0)) this.conclude();
  }

  private begin(dueMs: number, sentMs: number): void {
    const { clock, operate, measurements } = this.parts;
    this.inFlight++;
    this.mostInFlight = Math.max(this.mostInFlight, this.inFlight);
    operate().then(
      (operations) => {
        if (!this.isOver) measurements.succeeded({ dueMs, sentMs, finishedMs: clock.nowMs() }, operations);
        this.answered();
      },
      (error: unknown) => this.failed(error),
    );
  }

  private failed(error: unknown): void {
    const { clock, measurements, pace } = this.parts;
    if (this.isOver) return;
    const failure = this.failureOf(error);
    if (failure === undefined) {
      this.finish(error);
      return;
    }
    measurements.didNotSucceed(failure, clock.nowMs());
    if (pace.restAfterFailureMs > 0) {
      this.resting++;
      clock.after(pace.restAfterFailureMs, () => {
        this.resting--;
        this.send();
      });
    }
    this.answered();
  }

  private answered(): void {
    this.inFlight--;
    if (!this.isOver) this.send();
  }

  /** Stops counting throughput, and starts the timeout for the remaining responses. */
  private end(answerLimitMs: number): void {
    const { clock, measurements } = this.parts;
    measurements.close(clock.nowMs());
    this.hasEnded = true;
    this.limit?.cancel();
    this.limit = clock.after(answerLimitMs, () => this.conclude());
    this.send();
  }

  private unsent(): number {
    return this.parts.pace.waiting(this.parts.clock.nowMs());
  }

  private conclude(): void {
    if (this.isOver) return;
    if (this.maySend) this.neverSent = this.unsent();
    this.parts.measurements.unanswered(this.inFlight, this.parts.clock.nowMs());
    this.finish();
  }
}
