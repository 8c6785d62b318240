/**
 * A steady foreground load at a fixed rate: alternating puts and gets on random keys of a data set. It is an open loop,
 * in which an operation starts when it is due. A closed loop would hide an outage (coordinated omission).
 */

import { createHistogram, monitorEventLoopDelay } from 'node:perf_hooks';
import { isRingraftError, messageOf, systemClock, systemRandom } from '../../../../src/base/index.js';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import {
  KeyChooser,
  LoadRun,
  latencyMsOf,
  type OperationFailure,
  recordLatency,
} from '../../../../src/tools/load-generator/index.js';
import { formatMs, roundTo, sumOf } from '../../benchmarks/shared/statistics.js';
import type { ViolationLog } from '../../crash/violations.js';
import { operationTimeoutMs } from '../runner/program.js';
import { runClosedLoop } from './closed-loop.js';
import type { VersionedDataSet } from './data-set.js';

/** With more operations in flight than this the cluster is overloaded, and due operations wait. */
const maxInFlight = 20_000;
const probeConcurrency = 64;
const probeSeconds = 3;
/** The client times out every operation before this limit. */
const responseTimeoutMs = 2 * operationTimeoutMs;
const maxShownFailures = 5;

/** One phase of the run. An operation belongs to the phase in which it started. */
export class LoadPhase {
  readonly puts = createHistogram();
  readonly gets = createHistogram();
  readonly all = createHistogram();
  /** Failed operations by code. */
  readonly failures: Record<string, number> = {};
  /** Operations that were due by the end of the phase but had not started, because too many were in flight. */
  withheld = 0;
  private readonly startedMs = performance.now();
  private endedMs: number | undefined;
  /** The event loop delay of this process, which limits the accuracy of all latencies. */
  private readonly eventLoopDelay = monitorEventLoopDelay({ resolution: 5 });

  constructor(readonly name: string) {
    this.eventLoopDelay.enable();
  }

  end(withheld: number): void {
    this.endedMs = performance.now();
    this.withheld = withheld;
    this.eventLoopDelay.disable();
  }

  get seconds(): number {
    return ((this.endedMs ?? performance.now()) - this.startedMs) / 1000;
  }

  get failed(): number {
    return sumOf(Object.values(this.failures));
  }

  get stats() {
    const toMs = (ms: number): number => (this.all.count === 0 ? Number.NaN : roundTo(ms, 2));
    const { p50, p99, max } = latencyMsOf(this.all);
    return {
      phase: this.name,
      seconds: roundTo(this.seconds),
      operations: this.all.count,
      perSecond: Math.round(this.all.count / this.seconds),
      p50Ms: toMs(p50),
      p99Ms: toMs(p99),
      maxMs: toMs(max),
      putP99Ms: toMs(latencyMsOf(this.puts).p99),
      getP99Ms: toMs(latencyMsOf(this.gets).p99),
      ownDelayMaxMs: roundTo(this.eventLoopDelay.max / 1e6, 1),
      failures: this.failures,
      withheld: this.withheld,
    };
  }
}

/** Puts and gets in turn, of random keys. */
class TrafficGenerator {
  private startedCount = 0;
  private readonly chooser: KeyChooser;

  constructor(
    private readonly client: DirectClient,
    private readonly data: VersionedDataSet,
    private readonly violations: ViolationLog,
  ) {
    this.chooser = new KeyChooser(data.keys, 'uniform', systemRandom);
  }

  next(): { readonly isPut: boolean; readonly completion: Promise<void> } {
    const isPut = this.startedCount++ % 2 === 0;
    let keyNumber = this.chooser.next();
    while (isPut && this.data.isUnsettled(keyNumber)) keyNumber = this.chooser.next();
    const completion = isPut
      ? this.data.putOne(this.client, keyNumber, operationTimeoutMs)
      : this.data.getOne(this.client, this.violations, keyNumber, operationTimeoutMs);
    return { isPut, completion };
  }
}

export class SteadyLoad {
  readonly phases: LoadPhase[] = [];
  private readonly traffic: TrafficGenerator;
  private run: LoadRun | undefined;
  private loadTask: Promise<void> | undefined;
  private reportedFailures = 0;
  private recentLatencies = createHistogram();

  constructor(
    client: DirectClient,
    data: VersionedDataSet,
    private readonly perSecond: number,
    private readonly violations: ViolationLog,
    private readonly abortSignal: AbortSignal,
  ) {
    this.traffic = new TrafficGenerator(client, data, violations);
  }

  /** Begins a phase; the load starts with the first one. */
  begin(name: string): LoadPhase {
    this.endPhase();
    const phase = new LoadPhase(name);
    this.phases.push(phase);
    this.loadTask ??= this.start();
    return phase;
  }

  private endPhase(): void {
    this.phases.at(-1)?.end(this.run?.generator.overdueCount ?? 0);
  }

  /** Ends the load, and waits for the operations in flight. */
  async stop(): Promise<void> {
    this.run?.stop();
    await this.loadTask;
    this.endPhase();
  }

  /** Summarizes the operations that ended since the last call. */
  takeRecentSummary(): string {
    const { recentLatencies } = this;
    this.recentLatencies = createHistogram();
    if (recentLatencies.count === 0) return 'no operation';
    const { p50, p99 } = latencyMsOf(recentLatencies);
    return `p50 ${formatMs(p50)}, p99 ${formatMs(p99)}`;
  }

  get failed(): number {
    return this.phases.reduce((sum, { failed }) => sum + failed, 0);
  }

  private start(): Promise<void> {
    this.run = new LoadRun({
      clock: systemClock,
      intensity: { type: 'open', rate: this.perSecond, maxInFlight },
      runOperation: () => this.operate(),
      classifyError: toFailure,
      warmupSeconds: 0,
      seconds: Number.POSITIVE_INFINITY,
      responseTimeoutMs,
      signal: this.abortSignal,
    });
    return this.run.run();
  }

  /** Latencies count from the start of an operation. This process's own delay is reported separately. */
  private async operate(): Promise<number> {
    const phase = this.phases.at(-1) as LoadPhase;
    const startedMs = performance.now();
    const { isPut, completion } = this.traffic.next();
    try {
      await completion;
    } catch (error) {
      this.recordFailure(phase, isPut, error);
      throw error;
    }
    const ms = performance.now() - startedMs;
    for (const histogram of [phase.all, isPut ? phase.puts : phase.gets, this.recentLatencies])
      recordLatency(histogram, ms);
    return 1;
  }

  private recordFailure(phase: LoadPhase, isPut: boolean, error: unknown): void {
    const { code } = toFailure(error);
    // The run is being given up.
    if (code === 'CLOSED') return;
    phase.failures[code] = (phase.failures[code] ?? 0) + 1;
    if (this.reportedFailures++ >= maxShownFailures) return;
    this.violations.add(`a ${isPut ? 'put' : 'get'} failed: ${code}: ${messageOf(error)}`);
  }

  /** A table with one row per phase, compared with the first phase. */
  get table() {
    const baseline = this.phases[0]?.stats;
    const columns = [
      'PHASE',
      'SECONDS',
      'OPERATIONS',
      'PER SECOND',
      'P50',
      'P99',
      'TIMES',
      'MAX',
      'PUT P99',
      'GET P99',
    ];
    const rows = this.phases.map(({ stats, failed }) => [
      stats.phase,
      stats.seconds,
      stats.operations,
      stats.perSecond,
      formatMs(stats.p50Ms),
      formatMs(stats.p99Ms),
      (stats.p99Ms / (baseline?.p99Ms ?? Number.NaN)).toFixed(2),
      formatMs(stats.maxMs),
      formatMs(stats.putP99Ms),
      formatMs(stats.getP99Ms),
      formatMs(stats.ownDelayMaxMs),
      failed,
    ]);
    return { title: 'Operations in the foreground', columns: [...columns, 'OWN DELAY', 'FAILED'], rows };
  }

  get stats(): readonly object[] {
    return this.phases.map(({ stats }) => stats);
  }
}

/** The maximum rate of single operations that the cluster takes from this client. Throws if one fails. */
export async function measurePeakRate(
  client: DirectClient,
  data: VersionedDataSet,
  violations: ViolationLog,
): Promise<number> {
  const traffic = new TrafficGenerator(client, data, violations);
  const [perSecond] = await runClosedLoop(probeSeconds, Math.min(probeConcurrency, data.keys), () =>
    traffic.next().completion.then(() => 1),
  );
  return Math.round(perSecond);
}

/** In a measurement every error counts as a failed operation, because the load must continue whatever happens. */
export const toFailure = (error: unknown): OperationFailure =>
  isRingraftError(error) ? error : { code: 'UNEXPECTED', happened: 'unknown' };
