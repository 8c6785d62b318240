/**
 * The entry point of the load generator. A run is a warm-up, a measurement period, and the wait for the last responses.
 * A run of infinite duration continues until it is stopped.
 */
import type { Clock } from '../../base/index.js';
import { GeneratorCpuMeter, type GeneratorCpuUsage } from './cpu-meter.js';
import { type ErrorClassifier, LoadGenerator, type LoadOperation } from './generator.js';
import { Measurements } from './measurements.js';
import { createPacer, type LoadIntensity } from './pacer.js';

/** The start or end of the measurement period. */
type MeasurementEdge = 'begins' | 'ends';

export type LoadRunDeps = {
  readonly clock: Clock;
  readonly intensity: LoadIntensity;
  readonly operate: LoadOperation;
  /** The default is `classifyOperatingError`. */
  readonly failureOf?: ErrorClassifier;
  readonly warmupSeconds: number;
  readonly seconds: number;
  /** How long to wait for responses after the end. */
  readonly responseTimeoutMs: number;
  /** Interrupts the run: nothing more is sent, and responses are awaited only briefly. */
  readonly signal?: AbortSignal;
  readonly onEdge?: (edge: MeasurementEdge) => void;
};

export class LoadRun {
  readonly startMs: number;
  readonly countFromMs: number;
  readonly endMs: number;
  readonly measurements: Measurements;
  /** The generator, with its counts of operations in flight and waiting. */
  readonly load: LoadGenerator;
  private readonly meter = new GeneratorCpuMeter();
  private hasMeasurementEnded = false;

  /** The run's clock starts at construction. */
  constructor(private readonly deps: LoadRunDeps) {
    const { clock, intensity, warmupSeconds, seconds } = deps;
    this.startMs = clock.nowMs();
    this.countFromMs = this.startMs + warmupSeconds * 1000;
    this.endMs = this.countFromMs + seconds * 1000;
    this.measurements = new Measurements(this.countFromMs, this.endMs);
    const { endMs, measurements } = this;
    this.load = new LoadGenerator({ ...deps, pacer: createPacer(intensity, this.startMs, endMs), measurements, endMs });
  }

  /** Resolves after the last response or its timeout. Rejects on a fatal error. */
  async run(): Promise<void> {
    const { clock, onEdge } = this.deps;
    const startTimer = clock.after(this.countFromMs - this.startMs, () => {
      this.meter.begin();
      onEdge?.('begins');
    });
    const endTimer = clock.after(this.endMs - this.startMs, () => this.endMeasurement());
    try {
      await this.load.run();
    } finally {
      for (const timer of [startTimer, endTimer]) timer.cancel();
      this.endMeasurement();
    }
  }

  /** Ends the measurement period. Either its timer or the last response triggers this, whichever comes first. */
  private endMeasurement(): void {
    if (this.hasMeasurementEnded) return;
    this.hasMeasurementEnded = true;
    this.meter.end();
    this.deps.onEdge?.('ends');
  }

  /** Stops sending. `run` then waits only for the operations in flight. */
  stop(): void {
    this.load.stop();
  }

  /** The generator's own CPU use during the measurement period or, after an interrupt, until the run ended. */
  get cpuUsage(): GeneratorCpuUsage {
    return this.meter.end();
  }
}
