/**
 * The metrics of a load, per second and in total.
 *
 * Invariants:
 * 1. Every response or error that arrives after the warm-up is counted, whenever its operation was due.
 * 2. A response belongs to the second in which it arrives.
 * 3. A response after the end counts for latency, but not for throughput, and belongs to no second.
 * 4. Latencies cover only successful operations.
 */
import { createHistogram, type RecordableHistogram } from 'node:perf_hooks';
import type { Happened } from '../../base/index.js';
import { type LatencyMs, latencyMsOf, mergeHistograms, recordLatency } from './latency-histogram.js';

const secondMs = 1000;
const secondsPerMinute = 60;

/** The metrics of one second of the run. Seconds are numbered from 1. */
export type Interval = {
  readonly second: number;
  readonly perSecond: number;
  readonly failed: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
};

/** The latencies of the first and last minute, which show whether a long run degrades. */
export type Minutes = { readonly first: LatencyMs; readonly last: LatencyMs };

export type OperationTimes = { readonly dueMs: number; readonly sentMs: number; readonly finishedMs: number };

/** The outcome of a failed operation. Every `RingraftError` has these fields. */
export type OperationFailure = { readonly code: string; readonly happened: Happened };

export class Measurements {
  readonly intervals: Interval[] = [];
  readonly errors: Record<string, number> = {};
  ok = 0;
  /** Operations that certainly did not take effect. */
  failed = 0;
  /** Operations with an unknown outcome. */
  unknown = 0;
  /** Operations that succeeded before the end. Throughput is computed from these. */
  okBeforeEnd = 0;
  private readonly latenciesFromSend = createHistogram();
  /** The other histograms count from the due time. This one also gets the responses that arrive after the end. */
  private currentSecondLatencies = createHistogram();
  private readonly pastSecondLatencies = createHistogram();
  /** One histogram per second, for up to the last minute. */
  private readonly recentSecondHistograms: RecordableHistogram[] = [];
  private firstMinute: LatencyMs | undefined;
  private currentOk = 0;
  private currentFailed = 0;
  private isClosed = false;

  constructor(
    readonly measureFromMs: number,
    private endMs: number,
  ) {}

  /** Counts a success as `operations` operations, with one latency sample. */
  recordSuccess({ dueMs, sentMs, finishedMs }: OperationTimes, operations = 1): void {
    if (!this.isMeasured(finishedMs)) return;
    this.closeElapsedSeconds(finishedMs);
    this.ok += operations;
    recordLatency(this.currentSecondLatencies, finishedMs - dueMs);
    recordLatency(this.latenciesFromSend, finishedMs - sentMs);
    if (this.isClosed) return;
    this.okBeforeEnd += operations;
    this.currentOk += operations;
  }

  recordFailure({ code, happened }: OperationFailure, finishedMs: number): void {
    if (!this.isMeasured(finishedMs)) return;
    this.closeElapsedSeconds(finishedMs);
    this.recordErrors(code, 1, happened);
    this.currentFailed++;
  }

  /** Counts operations that were sent and are no longer awaited. */
  recordUnanswered(operations: number, nowMs: number): void {
    if (operations > 0 && this.isMeasured(nowMs)) this.recordErrors('UNANSWERED', operations, 'unknown');
  }

  /** A run that was interrupted in its warm-up counts nothing. */
  private isMeasured(finishedMs: number): boolean {
    return finishedMs >= this.measureFromMs && this.endMs >= this.measureFromMs;
  }

  private recordErrors(code: string, count: number, happened: Happened): void {
    this.errors[code] = (this.errors[code] ?? 0) + count;
    if (happened === 'unknown') this.unknown += count;
    else this.failed += count;
  }

  /** Closes the seconds that have ended by `nowMs`. */
  closeElapsedSeconds(nowMs: number): void {
    if (this.isClosed) return;
    const untilMs = Math.min(nowMs, this.endMs);
    while (untilMs >= this.measureFromMs + (this.intervals.length + 1) * secondMs) this.endSecond();
    this.isClosed = nowMs >= this.endMs;
  }

  /** Stops counting throughput, unless the run has already ended. A partial second is left out of `intervals`. */
  close(nowMs: number): void {
    if (this.isClosed) return;
    this.endMs = Math.min(this.endMs, nowMs);
    this.closeElapsedSeconds(nowMs);
  }

  /** Closes the current second, and reuses the histogram that is now more than a minute old. */
  private endSecond(): void {
    const { p50, p99, p999 } = latencyMsOf(this.currentSecondLatencies);
    this.intervals.push({
      second: this.intervals.length + 1,
      perSecond: this.currentOk,
      failed: this.currentFailed,
      p50Ms: p50,
      p99Ms: p99,
      p999Ms: p999,
    });
    this.pastSecondLatencies.add(this.currentSecondLatencies);
    if (this.intervals.length === secondsPerMinute) this.firstMinute = latencyMsOf(this.pastSecondLatencies);
    this.recentSecondHistograms.push(this.currentSecondLatencies);
    this.currentSecondLatencies =
      (this.recentSecondHistograms.length > secondsPerMinute ? this.recentSecondHistograms.shift() : undefined) ??
      createHistogram();
    this.currentSecondLatencies.reset();
    this.currentOk = 0;
    this.currentFailed = 0;
  }

  /** The duration over which throughput was counted. It is 0 during the warm-up. */
  measuredSeconds(nowMs: number): number {
    return Math.max(0, Math.min(nowMs, this.endMs) - this.measureFromMs) / 1000;
  }

  perSecond(nowMs: number): number {
    const seconds = this.measuredSeconds(nowMs);
    return seconds === 0 ? 0 : this.okBeforeEnd / seconds;
  }

  /** Latencies measured from the time each operation was due. */
  latencyMs(): LatencyMs {
    return latencyMsOf(this.latencyHistogram());
  }

  /** The histogram behind `latencyMs`, for merging with those of other processes. */
  latencyHistogram(): RecordableHistogram {
    return mergeHistograms([this.pastSecondLatencies, this.currentSecondLatencies]);
  }

  /** Latencies measured from the time each operation was sent. */
  sentLatencyMs(): LatencyMs {
    return latencyMsOf(this.latenciesFromSend);
  }

  /** Returns undefined if the run was shorter than two minutes. */
  firstAndLastMinute(): Minutes | undefined {
    if (this.firstMinute === undefined || this.intervals.length < 2 * secondsPerMinute) return undefined;
    return { first: this.firstMinute, last: latencyMsOf(mergeHistograms(this.recentSecondHistograms)) };
  }
}
