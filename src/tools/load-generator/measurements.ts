/**
 * The metrics of a load, per second and in total.
 *
 * Invariants:
 * 1. Every response or error that arrives after the warm-up is counted, whenever its operation was due.
 * 2. A response belongs to the second in which it arrives.
 * 3. A response after the end counts for latency, but not for throughput, and belongs to no second.
 * 4. Latencies cover only successful operations.
 */
import type { Happened } from '../../base/index.js';
import { type HistogramCounts, LatencyHistogram, type LatencyMs } from './latency-histogram.js';

const secondMs = 1000;
const minuteSeconds = 60;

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

export type Finished = { readonly dueMs: number; readonly sentMs: number; readonly finishedMs: number };

/** The outcome of a failed operation. Every `RingraftError` has these fields. */
export type Failure = { readonly code: string; readonly happened: Happened };

export class Measurements {
  readonly intervals: Interval[] = [];
  readonly errors: Record<string, number> = {};
  ok = 0;
  /** Operations that certainly did not take effect. */
  failed = 0;
  /** Operations with an unknown outcome. */
  unknown = 0;
  /** Operations that succeeded before the end. Throughput is computed from these. */
  okInTime = 0;
  private readonly whole = new LatencyHistogram();
  private readonly fromSending = new LatencyHistogram();
  private readonly firstMinute = new LatencyHistogram();
  /** One histogram per second, for up to the last minute. */
  private readonly recent: LatencyHistogram[] = [];
  private current = new LatencyHistogram();
  private currentOk = 0;
  private currentFailed = 0;
  private isClosed = false;

  constructor(
    readonly countFromMs: number,
    private endMs: number,
  ) {}

  /** Counts a success as `operations` operations, with one latency sample. */
  succeeded({ dueMs, sentMs, finishedMs }: Finished, operations = 1): void {
    if (!this.counts(finishedMs)) return;
    this.advance(finishedMs);
    const micros = (finishedMs - dueMs) * 1000;
    this.ok += operations;
    this.whole.record(micros);
    this.fromSending.record((finishedMs - sentMs) * 1000);
    if (this.isClosed) return;
    this.okInTime += operations;
    this.currentOk += operations;
    this.current.record(micros);
    if (this.intervals.length < minuteSeconds) this.firstMinute.record(micros);
  }

  didNotSucceed({ code, happened }: Failure, finishedMs: number): void {
    if (!this.counts(finishedMs)) return;
    this.advance(finishedMs);
    this.add(code, 1, happened);
    this.currentFailed++;
  }

  /** Counts operations that were sent and are no longer awaited. */
  unanswered(operations: number, nowMs: number): void {
    if (operations > 0 && this.counts(nowMs)) this.add('UNANSWERED', operations, 'unknown');
  }

  /** A run that was interrupted in its warm-up counts nothing. */
  private counts(finishedMs: number): boolean {
    return finishedMs >= this.countFromMs && this.endMs >= this.countFromMs;
  }

  private add(code: string, times: number, happened: Happened): void {
    this.errors[code] = (this.errors[code] ?? 0) + times;
    if (happened === 'unknown') this.unknown += times;
    else this.failed += times;
  }

  /** Closes the seconds that have ended by `nowMs`. */
  advance(nowMs: number): void {
    if (this.isClosed) return;
    const untilMs = Math.min(nowMs, this.endMs);
    while (untilMs >= this.countFromMs + (this.intervals.length + 1) * secondMs) this.endSecond();
    this.isClosed = nowMs >= this.endMs;
  }

  /** Stops counting throughput, unless the run has already ended. A partial second is left out of `intervals`. */
  close(nowMs: number): void {
    if (this.isClosed) return;
    this.endMs = Math.min(this.endMs, nowMs);
    this.advance(nowMs);
  }

  /** Closes the current second, and reuses the histogram that is now more than a minute old. */
  private endSecond(): void {
    const { p50, p99, p999 } = this.current.latencyMs();
    this.intervals.push({
      second: this.intervals.length + 1,
      perSecond: this.currentOk,
      failed: this.currentFailed,
      p50Ms: p50,
      p99Ms: p99,
      p999Ms: p999,
    });
    this.recent.push(this.current);
    this.current = (this.recent.length > minuteSeconds ? this.recent.shift() : undefined) ?? new LatencyHistogram();
    this.current.reset();
    this.currentOk = 0;
    this.currentFailed = 0;
  }

  /** The duration over which throughput was counted. It is 0 during the warm-up. */
  seconds(nowMs: number): number {
    return Math.max(0, Math.min(nowMs, this.endMs) - this.countFromMs) / 1000;
  }

  perSecond(nowMs: number): number {
    const seconds = this.seconds(nowMs);
    return seconds === 0 ? 0 : this.okInTime / seconds;
  }

  /** Latencies measured from the time each operation was due. */
  latencyMs(): LatencyMs {
    return this.whole.latencyMs();
  }

  /** The histogram behind `latencyMs`, for merging with those of other processes. */
  latencyCounts(): HistogramCounts {
    return this.whole.toCounts();
  }

  /** Latencies measured from the time each operation was sent. */
  sentLatencyMs(): LatencyMs {
    return this.fromSending.latencyMs();
  }

  /** Returns undefined if the run was shorter than two minutes. */
  minutes(): Minutes | undefined {
    if (this.intervals.length < 2 * minuteSeconds) return undefined;
    const last = new LatencyHistogram();
    for (const latencies of this.recent) last.add(latencies.toCounts());
    return { first: this.firstMinute.latencyMs(), last: last.latencyMs() };
  }
}
