/**
 * The load generator: starts operations when its pace allows, records their outcomes, and waits for the last responses.
 *
 * Invariants:
 * 1. One timer drives all scheduled operations; none has its own.
 * 2. After the end, overdue operations are still sent and responses are still awaited, for at most `responseTimeoutMs`.
 * 3. After `stop`, nothing more is sent, and responses are awaited for the same time.
 * 4. After an interrupt, nothing more is sent, and responses are awaited for half a second, because kvctl is terminated
 *    two seconds after Ctrl-C.
 */
import { type Clock, isRingraftError, type Timer } from '../../base/index.js';
import type { Measurements, OperationFailure } from './measurements.js';
import type { LoadPacer } from './pacer.js';

const interruptTimeoutMs = 500;

/** Runs one operation, and resolves with the number of operations to count. A batch counts once per key. */
export type LoadOperation = () => Promise<number>;

/** Classifies an operation's error. If it returns undefined, the error is fatal and ends the load. */
export type ErrorClassifier = (error: unknown) => OperationFailure | undefined;

/**
 * CLOSED is fatal because a closed client serves no more requests. An error that is not a `RingraftError` is a bug, and
 * is fatal too.
 */
const classifyOperatingError: ErrorClassifier = (error) =>
  isRingraftError(error) && error.code !== 'CLOSED' ? error : undefined;

export type LoadDeps = {
  readonly clock: Clock;
  readonly pacer: LoadPacer;
  readonly runOperation: LoadOperation;
  /** The default is `classifyOperatingError`. */
  readonly classifyError?: ErrorClassifier;
  readonly measurements: Measurements;
  readonly endMs: number;
  readonly responseTimeoutMs: number;
  readonly signal?: AbortSignal;
};

export class LoadGenerator {
  inFlight = 0;
  mostInFlight = 0;
  /** Operations that are due but held back by the in-flight limit. */
  overdueCount = 0;
  mostWaiting = 0;
  /** Operations that were due but had not been sent when the load ended. */
  neverSent = 0;
  private slotsInBackoff = 0;
  private canSend = true;
  private hasMeasurementEnded = false;
  private isFinished = false;
  private settleRun: (failure?: unknown) => void = () => {};
  /** The timers are cancelled at the end, because a pending timer keeps the process alive. */
  private wakeTimer: Timer | undefined;
  private deadlineTimer: Timer | undefined;
  private readonly classifyError: ErrorClassifier;

  constructor(private readonly deps: LoadDeps) {
    this.classifyError = deps.classifyError ?? classifyOperatingError;
  }

  /** Resolves after the last response or its timeout. Rejects at once on a fatal error. */
  run(): Promise<void> {
    const { signal } = this.deps;
    const interrupt = (): void => this.stop(interruptTimeoutMs);
    return new Promise<void>((resolve, reject) => {
      this.settleRun = (failure) => {
        if (this.isFinished) return;
        this.isFinished = true;
        if (failure === undefined) resolve();
        else reject(failure);
      };
      signal?.addEventListener('abort', interrupt);
      if (signal?.aborted) interrupt();
      else {
        this.scheduleEnd();
        this.tick();
      }
    }).finally(() => {
      for (const timer of [this.wakeTimer, this.deadlineTimer]) timer?.cancel();
      signal?.removeEventListener('abort', interrupt);
      this.canSend = false;
    });
  }

  /** Stops sending. `run` resolves once the operations in flight have finished or timed out. */
  stop(responseTimeoutMs = this.deps.responseTimeoutMs): void {
    if (this.isFinished) return;
    if (this.canSend) this.neverSent = this.countUnsent();
    this.canSend = false;
    this.endMeasurement(responseTimeoutMs);
  }

  /**
   * Rechecks the time when the timer fires. It may fire a fraction of a millisecond early, which would leave the last
   * second incomplete.
   */
  private scheduleEnd(): void {
    const { clock, endMs, responseTimeoutMs } = this.deps;
    const remainingMs = endMs - clock.nowMs();
    if (remainingMs <= 0) this.endMeasurement(responseTimeoutMs);
    else this.deadlineTimer = clock.after(remainingMs, () => this.scheduleEnd());
  }

  private tick(): void {
    this.sendDueOperations();
    if (this.isFinished || !this.canSend) return;
    const sleepMs = this.deps.pacer.sleepMs(this.deps.clock.nowMs());
    if (sleepMs !== undefined) this.wakeTimer = this.deps.clock.after(sleepMs, () => this.tick());
  }

  /** Starts every operation that the pace allows. */
  private sendDueOperations(): void {
    const { clock, pacer } = this.deps;
    while (this.canSend && !this.isFinished) {
      const nowMs = clock.nowMs();
      const dueMs = pacer.next(nowMs, this.inFlight + this.slotsInBackoff);
      if (dueMs === undefined) {
        this.overdueCount = pacer.overdueCount(nowMs);
        this.mostWaiting = Math.max(this.mostWaiting, this.overdueCount);
        break;
      }
      this.startOperation(dueMs, nowMs);
    }
    if (this.hasMeasurementEnded && this.inFlight === 0 && (!this.canSend || this.overdueCount === 0))
      this.recordLeftoversAndFinish();
  }

  private startOperation(dueMs: number, sentMs: number): void {
    const { clock, runOperation, measurements } = this.deps;
    this.inFlight++;
    this.mostInFlight = Math.max(this.mostInFlight, this.inFlight);
    runOperation().then(
      (operations) => {
        if (!this.isFinished) measurements.recordSuccess({ dueMs, sentMs, finishedMs: clock.nowMs() }, operations);
        this.onResponse();
      },
      (error: unknown) => this.onFailure(error),
    );
  }

  private onFailure(error: unknown): void {
    const { clock, measurements, pacer } = this.deps;
    if (this.isFinished) return;
    const failure = this.classifyError(error);
    if (failure === undefined) {
      this.settleRun(error);
      return;
    }
    measurements.recordFailure(failure, clock.nowMs());
    if (pacer.failureBackoffMs > 0) {
      this.slotsInBackoff++;
      clock.after(pacer.failureBackoffMs, () => {
        this.slotsInBackoff--;
        this.sendDueOperations();
      });
    }
    this.onResponse();
  }

  private onResponse(): void {
    this.inFlight--;
    if (!this.isFinished) this.sendDueOperations();
  }

  /** Stops counting throughput, and starts the timeout for the remaining responses. */
  private endMeasurement(responseTimeoutMs: number): void {
    const { clock, measurements } = this.deps;
    measurements.close(clock.nowMs());
    this.hasMeasurementEnded = true;
    this.deadlineTimer?.cancel();
    this.deadlineTimer = clock.after(responseTimeoutMs, () => this.recordLeftoversAndFinish());
    this.sendDueOperations();
  }

  private countUnsent(): number {
    return this.deps.pacer.overdueCount(this.deps.clock.nowMs());
  }

  private recordLeftoversAndFinish(): void {
    if (this.isFinished) return;
    if (this.canSend) this.neverSent = this.countUnsent();
    this.deps.measurements.recordUnanswered(this.inFlight, this.deps.clock.nowMs());
    this.settleRun();
  }
}
