/**
 * The entry point of the load generator. A run is a warm-up, a measurement period, and the wait for the last responses.
 * A run of infinite duration continues until it is stopped.
 */
import type { Clock } from '../../base/index.js';
import { ClientMeter, type ClientWork } from './client-work.js';
import { type FailureOf, Load, type Operate } from './generator.js';
import { Measurements } from './measurements.js';
import { type Pressure, paceOf } from './pace.js';

/** The start or end of the measurement period. */
export type Edge = 'begins' | 'ends';

export type LoadRunParts = {
  readonly clock: Clock;
  readonly pressure: Pressure;
  readonly operate: Operate;
  /** The default is `operatingFailure`. */
  readonly failureOf?: FailureOf;
  readonly warmupSeconds: number;
  readonly seconds: number;
  /** How long to wait for responses after the end. */
  readonly answerLimitMs: number;
  /** Interrupts the run: nothing more is sent, and responses are awaited only briefly. */
  readonly signal?: AbortSignal;
  readonly onEdge?: (edge: Edge) => void;
};

export class LoadRun {
  readonly startMs: number;
  readonly countFromMs: number;
  readonly endMs: number;
  readonly measurements: Measurements;
  /** The generator, with its counts of operations in flight and waiting. */
  readonly load: Load;
  private readonly meter = new ClientMeter();
  private hasCounted = false;

  /** The run's clock starts at construction. */
  constructor(private readonly parts: LoadRunParts) {
    const { clock, pressure, warmupSeconds, seconds } = parts;
    this.startMs = clock.nowMs();
    this.countFromMs = this.startMs + warmupSeconds * 1000;
    this.endMs = this.countFromMs + seconds * 1000;
    this.measurements = new Measurements(this.countFromMs, this.endMs);
    const { endMs, measurements } = this;
    this.load = new Load({ ...parts, pace: paceOf(pressure, this.startMs, endMs), measurements, endMs });
  }

  /** Resolves after the last response or its timeout. Rejects on a fatal error. */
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

  /** Ends the measurement period. Either its timer or the last response triggers this, whichever comes first. */
  private endCounting(): void {
    if (this.hasCounted) return;
    this.hasCounted = true;
    this.meter.end();
    this.parts.onEdge?.('ends');
  }

  /** Stops sending. `run` then waits only for the operations in flight. */
  stop(): void {
    this.load.stop();
  }

  /** The generator's own CPU use during the measurement period or, after an interrupt, until the run ended. */
  get clientWork(): ClientWork {
    return this.meter.end();
  }
}
