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
  readonly runOperation: LoadOperation;
  /** The default is `classifyOperatingError`. */
  readonly classifyError?: ErrorClassifier;
  readonly warmupSeconds: number;
  readonly seconds: number;
  /** How long to wait for responses after the end. */
  readonly responseTimeoutMs: number;
  /** Interrupts the run: nothing more is sent, and responses are awaited only briefly. */
  readonly signal?: AbortSignal;
  readonly onMeasurementEdge?: (edge: MeasurementEdge) => void;
};

export class LoadRun {
  readonly startMs: number;
  readonly measureFromMs: number;
  readonly endMs: number;
  readonly measurements: Measurements;
  /** The generator, with its counts of operations in flight and waiting. */
  readonly generator: LoadGenerator;
  private readonly cpuMeter = new GeneratorCpuMeter();
  private hasMeasurementEnded = false;

  /** The run's clock starts at construction. */
  constructor(private readonly deps: LoadRunDeps) {
    const { clock, intensity, warmupSeconds, seconds } = deps;
    this.startMs = clock.nowMs();
    this.measureFromMs = this.startMs + warmupSeconds * 1000;
    this.endMs = this.measureFromMs + seconds * 1000;
    this.measurements = new Measurements(this.measureFromMs, this.endMs);
    const { endMs, measurements } = this;
    this.generator = new LoadGenerator({
      ...deps,
      pacer: createPacer(intensity, this.startMs, endMs),
      measurements,
      endMs,
    });
  }

  /** Resolves after the last response or its timeout. Rejects on a fatal error. */
  async run(): Promise<void> {
    const { clock, onMeasurementEdge } = this.deps;
    const startTimer = clock.after(this.measureFromMs - this.startMs, () => {
      this.cpuMeter.begin();
      onMeasurementEdge?.('begins');
    });
    const endTimer = clock.after(this.endMs - this.startMs, () => this.endMeasurement());
    try {
      await this.generator.run();
    } finally {
      for (const timer of [startTimer, endTimer]) timer.cancel();
      this.endMeasurement();
    }
  }

  /** Ends the measurement period. Either its timer or the last response triggers this, whichever comes first. */
  private endMeasurement(): void {
    if (this.hasMeasurementEnded) return;
    this.hasMeasurementEnded = true;
    this.cpuMeter.end();
    this.deps.onMeasurementEdge?.('ends');
  }

  /** Stops sending. `run` then waits only for the operations in flight. */
  stop(): void {
    this.generator.stop();
  }

  /** The generator's own CPU use during the measurement period or, after an interrupt, until the run ended. */
  get cpuUsage(): GeneratorCpuUsage {
    return this.cpuMeter.end();
  }
}
