/**
 * A steady foreground load at a fixed rate: alternating puts and gets on random keys of a data set. It is an open loop,
 * in which an operation starts when it is due. A closed loop would hide an outage (coordinated omission).
 */
import { type IntervalHistogram, monitorEventLoopDelay } from 'node:perf_hooks';
import { messageOf, systemClock, systemRandom } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { KeyChooser, LatencyHistogram, LoadRun, type Operate } from '../../src/tools/load-generator/index.js';
import type { Violations } from '../crash/violations.js';
import type { DataSet } from './data-set.js';
import { anyFailure } from './failures.js';
import { inMs, rounded } from './figures.js';
import { operationTimeoutMs } from './program.js';

/** With more operations in flight than this the cluster is overloaded, and due operations wait. */
const maxUnderWay = 20_000;
const probeUnderWay = 64;
const probeSeconds = 3;
/** The client times out every operation before this limit. */
const answerLimitMs = 2 * operationTimeoutMs;
const shownFailures = 5;

/** One phase of the run. An operation belongs to the phase in which it started. */
export class Phase {
  readonly puts = new LatencyHistogram();
  readonly gets = new LatencyHistogram();
  readonly all = new LatencyHistogram();
  /** Failed operations by code. */
  readonly failures: Record<string, number> = {};
  /** Operations that were due by the end of the phase but had not started, because too many were in flight. */
  withheld = 0;
  private readonly startedMs = performance.now();
  private endedMs: number | undefined;
  /** The event loop delay of this process, which limits the accuracy of all latencies. */
  private readonly ownDelay: IntervalHistogram = monitorEventLoopDelay({ resolution: 5 });

  constructor(readonly name: string) {
    this.ownDelay.enable();
  }

  end(withheld: number): void {
    this.endedMs = performance.now();
    this.withheld = withheld;
    this.ownDelay.disable();
  }

  get seconds(): number {
    return ((this.endedMs ?? performance.now()) - this.startedMs) / 1000;
  }

  get failed(): number {
    return Object.values(this.failures).reduce((sum, count) => sum + count, 0);
  }

  get facts() {
    const ms = (us: number): number => (this.all.count === 0 ? Number.NaN : rounded(us / 1000, 2));
    return {
      phase: this.name,
      seconds: rounded(this.seconds),
      operations: this.all.count,
      perSecond: Math.round(this.all.count / this.seconds),
      p50Ms: ms(this.all.percentile(50)),
      p99Ms: ms(this.all.percentile(99)),
      maxMs: ms(this.all.percentile(100)),
      putP99Ms: ms(this.puts.percentile(99)),
      getP99Ms: ms(this.gets.percentile(99)),
      ownDelayMaxMs: rounded(this.ownDelay.max / 1e6, 1),
      failures: this.failures,
      withheld: this.withheld,
    };
  }
}

/** Puts and gets in turn, of random keys. */
class Traffic {
  private begun = 0;
  private readonly chooser: KeyChooser;

  constructor(
    private readonly client: RingraftClient,
    private readonly data: DataSet,
    private readonly violations: Violations,
  ) {
    this.chooser = new KeyChooser(data.keys, 'uniform', systemRandom);
  }

  next(): { readonly isPut: boolean; readonly answered: Promise<void> } {
    const isPut = this.begun++ % 2 === 0;
    let number = this.chooser.next();
    while (isPut && this.data.isTaken(number)) number = this.chooser.next();
    const answered = isPut
      ? this.data.putOne(this.client, number, operationTimeoutMs)
      : this.data.getOne(this.client, this.violations, number, operationTimeoutMs);
    return { isPut, answered };
  }
}

export class SteadyLoad {
  readonly phases: Phase[] = [];
  private readonly traffic: Traffic;
  private run: LoadRun | undefined;
  private running: Promise<void> | undefined;
  private reported = 0;
  private latest = new LatencyHistogram();

  constructor(
    client: RingraftClient,
    data: DataSet,
    private readonly perSecond: number,
    private readonly violations: Violations,
    private readonly givenUp: AbortSignal,
  ) {
    this.traffic = new Traffic(client, data, violations);
  }

  /** Begins a phase; the load starts with the first one. */
  begin(name: string): Phase {
    this.endPhase();
    const phase = new Phase(name);
    this.phases.push(phase);
    this.running ??= this.start();
    return phase;
  }

  private endPhase(): void {
    this.phases.at(-1)?.end(this.run?.load.waiting ?? 0);
  }

  /** Ends the load, and waits for the operations in flight. */
  async stop(): Promise<void> {
    this.run?.stop();
    await this.running;
    this.endPhase();
  }

  /** Summarizes the operations that ended since the last call. */
  takeLatest(): string {
    const { latest } = this;
    this.latest = new LatencyHistogram();
    if (latest.count === 0) return 'no operation';
    return `p50 ${inMs(latest.percentile(50) / 1000)}, p99 ${inMs(latest.percentile(99) / 1000)}`;
  }

  get failed(): number {
    return this.phases.reduce((sum, { failed }) => sum + failed, 0);
  }

  private start(): Promise<void> {
    this.run = new LoadRun({
      clock: systemClock,
      pressure: { type: 'open', rate: this.perSecond, maxInFlight: maxUnderWay },
      operate: () => this.operate(),
      failureOf: anyFailure,
      warmupSeconds: 0,
      seconds: Number.POSITIVE_INFINITY,
      answerLimitMs,
      signal: this.givenUp,
    });
    return this.run.run();
  }

  /** Latencies count from the start of an operation. This process's own delay is reported separately. */
  private async operate(): Promise<number> {
    const phase = this.phases.at(-1) as Phase;
    const begunMs = performance.now();
    const { isPut, answered } = this.traffic.next();
    try {
      await answered;
    } catch (error) {
      this.noteFailure(phase, isPut, error);
      throw error;
    }
    const micros = (performance.now() - begunMs) * 1000;
    phase.all.record(micros);
    phase[isPut ? 'puts' : 'gets'].record(micros);
    this.latest.record(micros);
    return 1;
  }

  private noteFailure(phase: Phase, isPut: boolean, error: unknown): void {
    const { code } = anyFailure(error);
    // The run is being given up.
    if (code === 'CLOSED') return;
    phase.failures[code] = (phase.failures[code] ?? 0) + 1;
    if (this.reported++ >= shownFailures) return;
    this.violations.add(`a ${isPut ? 'put' : 'get'} failed: ${code}: ${messageOf(error)}`);
  }

  /** A table with one row per phase, compared with the first phase. */
  get table() {
    const first = this.phases[0]?.facts;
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
    const rows = this.phases.map(({ facts, failed }) => [
      facts.phase,
      facts.seconds,
      facts.operations,
      facts.perSecond,
      inMs(facts.p50Ms),
      inMs(facts.p99Ms),
      (facts.p99Ms / (first?.p99Ms ?? Number.NaN)).toFixed(2),
      inMs(facts.maxMs),
      inMs(facts.putP99Ms),
      inMs(facts.getP99Ms),
      inMs(facts.ownDelayMaxMs),
      failed,
    ]);
    return { title: 'Operations in the foreground', columns: [...columns, 'OWN DELAY', 'FAILED'], rows };
  }

  get facts(): readonly object[] {
    return this.phases.map(({ facts }) => facts);
  }
}

/** The maximum rate of single operations that the cluster takes from this client. Throws if one fails. */
export async function maxPerSecond(client: RingraftClient, data: DataSet, violations: Violations): Promise<number> {
  const traffic = new Traffic(client, data, violations);
  const operate: Operate = async () => {
    await traffic.next().answered;
    return 1;
  };
  const load = new LoadRun({
    clock: systemClock,
    pressure: { type: 'closed', concurrency: Math.min(probeUnderWay, data.keys) },
    operate,
    failureOf: () => undefined,
    warmupSeconds: 0,
    seconds: probeSeconds,
    answerLimitMs,
  });
  await load.run();
  return Math.round(load.measurements.perSecond(systemClock.nowMs()));
}
