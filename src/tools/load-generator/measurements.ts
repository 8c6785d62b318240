/**
 * What is counted of a load, second by second and over all.
 *
 * 1. Counted is what is answered after the warm-up, whenever it was due; errors, too.
 * 2. A second holds what was answered in it.
 * 3. What is answered after the end has a latency like any other, but is no throughput, and in no second.
 * 4. Latencies are of operations that succeeded.
 */
import type { Happened } from '../../base/index.js';
import { type HistogramCounts, LatencyHistogram, type LatencyMs } from './latency-histogram.js';

const secondMs = 1000;
const minuteSeconds = 60;

/** A second of the run; the first is 1. */
export type Interval = {
  readonly second: number;
  readonly perSecond: number;
  readonly failed: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
};

/** Whether a long run goes on as it began. */
export type Minutes = { readonly first: LatencyMs; readonly last: LatencyMs };

export type Finished = { readonly dueMs: number; readonly sentMs: number; readonly finishedMs: number };

/** How an operation ended that did not succeed: any `RingraftError` says it. */
export type Failure = { readonly code: string; readonly happened: Happened };

export class Measurements {
  readonly intervals: Interval[] = [];
  readonly errors: Record<string, number> = {};
  ok = 0;
  /** Certainly did not take effect. */
  failed = 0;
  /** May have taken effect, or may yet. */
  unknown = 0;
  /** Answered before the end: throughput. */
  okInTime = 0;
  private readonly whole = new LatencyHistogram();
  private readonly fromSending = new LatencyHistogram();
  private readonly firstMinute = new LatencyHistogram();
  /** Of the last seconds, at most a minute. */
  private readonly recent: LatencyHistogram[] = [];
  private current = new LatencyHistogram();
  private currentOk = 0;
  private currentFailed = 0;
  private isClosed = false;

  constructor(
    readonly countFromMs: number,
    private endMs: number,
  ) {}

  /** `operations`: how many it counts as. Its latency is one. */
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

  /** Operations that were sent and will not be waited for any longer. */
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

  /** Ends the seconds that are over by then. */
  advance(nowMs: number): void {
    if (this.isClosed) return;
    const untilMs = Math.min(nowMs, this.endMs);
    while (untilMs >= this.countFromMs + (this.intervals.length + 1) * secondMs) this.endSecond();
    this.isClosed = nowMs >= this.endMs;
  }

  /** No throughput is counted from here on, if the end was not before. A piece of a second stays out of `intervals`. */
  close(nowMs: number): void {
    if (this.isClosed) return;
    this.endMs = Math.min(this.endMs, nowMs);
    this.advance(nowMs);
  }

  /** The histogram that is older than a minute serves again. */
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

  /** Of throughput; 0 when the warm-up was not over. */
  seconds(nowMs: number): number {
    return Math.max(0, Math.min(nowMs, this.endMs) - this.countFromMs) / 1000;
  }

  perSecond(nowMs: number): number {
    const seconds = this.seconds(nowMs);
    return seconds === 0 ? 0 : this.okInTime / seconds;
  }

  /** From when operations were due. */
  latencyMs(): LatencyMs {
    return this.whole.latencyMs();
  }

  /** The same, to be added up with those of other processes. */
  latencyCounts(): HistogramCounts {
    return this.whole.toCounts();
  }

  /** From when they were sent. */
  sentLatencyMs(): LatencyMs {
    return this.fromSending.latencyMs();
  }

  /** undefined: the run was shorter than two. */
  minutes(): Minutes | undefined {
    if (this.intervals.length < 2 * minuteSeconds) return undefined;
    const last = new LatencyHistogram();
    for (const latencies of this.recent) last.add(latencies.toCounts());
    return { first: this.firstMinute.latencyMs(), last: last.latencyMs() };
  }
}
