/**
 * One run of a load: a warm-up, the time that counts, and the last answers. Whoever wants to load something begins here.
 *
 * A run without an end goes on until it is stopped.
 */
import type { Clock } from '../../base/index.js';
import { ClientMeter, type ClientWork } from './client-work.js';
import { type FailureOf, Load, type Operate } from './generator.js';
import { Measurements } from './measurements.js';
import { type Pressure, paceOf } from './pace.js';

/** Of the time in which answers are counted. */
export type Edge = 'begins' | 'ends';

export type LoadRunParts = {
  readonly clock: Clock;
  readonly pressure: Pressure;
  readonly operate: Operate;
  /** `operatingFailure`, if left out. */
  readonly failureOf?: FailureOf;
  readonly warmupSeconds: number;
  readonly seconds: number;
  /** After the end: how long answers are waited for. */
  readonly answerLimitMs: number;
  /** An interrupt: nothing more is sent, and answers have a moment. */
  readonly signal?: AbortSignal;
  readonly onEdge?: (edge: Edge) => void;
};

export class LoadRun {
  readonly startMs: number;
  readonly countFromMs: number;
  readonly endMs: number;
  readonly measurements: Measurements;
  /** What is under way, and what waits. */
  readonly load: Load;
  private readonly meter = new ClientMeter();
  private hasCounted = false;

  /** Time runs from here on. */
  constructor(private readonly parts: LoadRunParts) {
    const { clock, pressure, warmupSeconds, seconds } = parts;
    this.startMs = clock.nowMs();
    this.countFromMs = this.startMs + warmupSeconds * 1000;
    this.endMs = this.countFromMs + seconds * 1000;
    this.measurements = new Measurements(this.countFromMs, this.endMs);
    const { endMs, measurements } = this;
    this.load = new Load({ ...parts, pace: paceOf(pressure, this.startMs, endMs), measurements, endMs });
  }

  /** Resolves when the last answer is there or is not waited for any more; rejects on an error that cannot be counted. */
  async run(): Promise<void> {
    const { clock, onEdge } = this.parts;
    const beginning = clock.after(this.countFromMs - this.startMs, () => {
      this.meter.begin();
      onEdge?.('begins');
    });
    const ending = clock.after(this.endMs - this.startMs, () => this.endCounting());
    try {
      await this.load.run();
    } finally {
      for (const timer of [beginning, ending]) timer.cancel();
      this.endCounting();
    }
  }

  /** By its timer, or by the last answer, which may come first. */
  private endCounting(): void {
    if (this.hasCounted) return;
    this.hasCounted = true;
    this.meter.end();
    this.parts.onEdge?.('ends');
  }

  /** Sends nothing more; `run` then waits for the last answers alone. */
  stop(): void {
    this.load.stop();
  }

  /** Of the time that counted; of an interrupted run until it was over. */
  get clientWork(): ClientWork {
    return this.meter.end();
  }
}
