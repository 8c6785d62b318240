/** The parent's handle on the load processes of one cluster. It combines their results and their CPU cost. */
import { type ChildProcess, fork } from 'node:child_process';
import { importHistogram } from 'node:perf_hooks';
import { fileURLToPath } from 'node:url';
import { highest, RingraftError } from '../../../src/base/index.js';
import { latencyMsOf, mergeHistograms } from '../../../src/tools/load-generator/index.js';
import type { LoadCommand, LoadCounts, LoadProcessReport, RunJob } from './load-protocol.js';
import { PeerError, type PeerTarget } from './peer.js';
import { type ServerProcess, totalCpuSeconds } from './server-processes.js';
import { sumByName, sumOf } from './shared/statistics.js';
import { type BenchmarkWorkload, type Dataset, kindsOf } from './workload.js';

const programPath = fileURLToPath(new URL('./load-process.js', import.meta.url));

/** How a workload is driven. Both fields affect the result, so `findBestSetting` searches for the best values. */
export type DriverSetting = { readonly route: string; readonly processes: number };

export type RunMeasurement = {
  /** Operations per second. A batch counts once per key. */
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly errors: Readonly<Record<string, number>>;
  readonly missed: number;
  /** The cores that the load processes used, and the event loop utilization of the busiest one. */
  readonly clientCores: number;
  readonly clientBusy: number;
  /** The cores that all servers used together. */
  readonly serverCores: number;
  readonly setting: DriverSetting;
};

/** A measurement that can be merged with others. */
export type Slice = RunMeasurement & { readonly seconds: number; readonly latencies: readonly Uint8Array[] };

/** One load process. It executes one command at a time. */
class LoadProcess {
  private readonly child: ChildProcess;
  private pendingCommand: { resolve(report: LoadProcessReport): void; reject(error: Error): void } | undefined;
  onReport: (report: LoadProcessReport) => void = () => {};

  constructor() {
    this.child = fork(programPath, [], {
      execArgv: ['--enable-source-maps'],
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    });
    this.child.on('message', (report: LoadProcessReport) => this.onMessage(report));
    this.child.on('exit', (code, signal) => this.fail(`a load process has ended (${signal ?? code})`));
    this.child.on('error', (error) => this.fail(`a load process failed: ${error.message}`));
  }

  /** Sends a command and resolves with its final report. */
  execute(command: LoadCommand): Promise<LoadProcessReport> {
    return new Promise((resolve, reject) => {
      this.pendingCommand = { resolve, reject };
      if (!this.child.connected) this.fail('a load process has ended');
      else this.child.send(command);
    });
  }

  kill(): void {
    this.onReport = () => {};
    this.child.kill('SIGKILL');
  }

  private onMessage(report: LoadProcessReport): void {
    if (report.type === 'failed') this.fail(report.message);
    else if (report.type === 'window' || report.type === 'progress') this.onReport(report);
    else {
      this.pendingCommand?.resolve(report);
      this.pendingCommand = undefined;
    }
  }

  private fail(message: string): void {
    this.pendingCommand?.reject(new RingraftError('UNREACHABLE', message));
    this.pendingCommand = undefined;
  }
}

export class LoadProcessPool {
  private readonly processes: LoadProcess[] = [];
  private inserted = 0;
  /** The bounds of the hot key's value, once it is in use. */
  private hotKeyRange: { min: number; max: number } | undefined;
  routes: readonly string[] = [];

  private constructor(
    private readonly target: PeerTarget,
    private readonly servers: () => readonly ServerProcess[],
  ) {}

  static async connect(target: PeerTarget, servers: () => readonly ServerProcess[]): Promise<LoadProcessPool> {
    const pool = new LoadProcessPool(target, servers);
    try {
      await pool.ensureProcesses(1);
      return pool;
    } catch (error) {
      pool.kill();
      throw error;
    }
  }

  private async ensureProcesses(count: number): Promise<readonly LoadProcess[]> {
    while (this.processes.length < count) {
      const loadProcess = new LoadProcess();
      this.processes.push(loadProcess);
      const report = await loadProcess.execute({ type: 'connect', target: this.target });
      if (report.type === 'connected') this.routes = report.routes;
    }
    return this.processes.slice(0, count);
  }

  async load(dataset: Dataset, setting: DriverSetting, onKeys: (keys: number) => void): Promise<Slice> {
    const [firstProcess] = (await this.ensureProcesses(1)) as [LoadProcess];
    firstProcess.onReport = (report) => {
      if (report.type === 'progress') onKeys(report.keys);
    };
    const cpuBefore = totalCpuSeconds(this.servers());
    const counts = countsOf(await firstProcess.execute({ type: 'load', dataset, route: setting.route }));
    const serverSeconds = totalCpuSeconds(this.servers()) - cpuBefore;
    return combineCounts([counts], serverSeconds, { ...setting, processes: 1 });
  }

  async run(
    workload: BenchmarkWorkload,
    setting: DriverSetting,
    warmupSeconds: number,
    seconds: number,
    seed: number,
  ): Promise<Slice> {
    const processes = await this.ensureProcesses(setting.processes);
    if (kindsOf(workload).includes('transact-hot') && this.hotKeyRange === undefined) {
      const value = await this.readHotKey();
      this.hotKeyRange = { min: value, max: value };
    }
    const cpuAtEdge = new Map<string, number>();
    const reports = processes.map((loadProcess, index) => {
      // The first process's window is used for all, because they start within milliseconds of each other.
      loadProcess.onReport = (report) => {
        if (index === 0 && report.type === 'window') cpuAtEdge.set(report.edge, totalCpuSeconds(this.servers()));
      };
      return loadProcess.execute({
        type: 'run',
        job: this.jobOf(workload, setting, index, warmupSeconds, seconds, seed),
      });
    });
    const allCounts = (await Promise.all(reports)).map(countsOf);
    this.inserted += highest(allCounts.map(({ inserted }) => inserted)) * allCounts.length;
    await this.checkHotKey(allCounts);
    return combineCounts(allCounts, (cpuAtEdge.get('ends') ?? 0) - (cpuAtEdge.get('begins') ?? 0), setting);
  }

  private async readHotKey(): Promise<number> {
    const report = await (this.processes[0] as LoadProcess).execute({ type: 'read-hot-key' });
    return report.type === 'hot-key' ? report.value : Number.NaN;
  }

  /** Throws if an increment was lost, or applied twice. */
  private async checkHotKey(allCounts: readonly LoadCounts[]): Promise<void> {
    const range = this.hotKeyRange;
    const increments = allCounts.flatMap((counts) => counts.increments ?? []).filter(({ possible }) => possible > 0);
    if (range === undefined || increments.length === 0) return;
    range.min += sumOf(increments.map(({ acknowledged }) => acknowledged));
    range.max += sumOf(increments.map(({ possible }) => possible));
    const value = await this.readHotKey();
    if (value >= range.min && value <= range.max) return;
    throw new PeerError('WRONG', `the hot key is ${value}, but its increments make ${range.min} to ${range.max}`);
  }

  private jobOf(
    workload: BenchmarkWorkload,
    { route, processes }: DriverSetting,
    processIndex: number,
    warmupSeconds: number,
    seconds: number,
    seed: number,
  ): RunJob {
    const inFlight = Math.floor((workload.inFlight + processIndex) / processes);
    const insertFrom = workload.dataset.records + this.inserted + processIndex;
    return {
      workload,
      route,
      inFlight,
      warmupSeconds,
      seconds,
      seed: seed * 16 + processIndex,
      insertFrom,
      insertStep: processes,
    };
  }

  /** Kills the load processes. Commands in flight are rejected. */
  kill(): void {
    for (const loadProcess of this.processes) loadProcess.kill();
  }
}

function countsOf(report: LoadProcessReport): LoadCounts {
  if (report.type !== 'counted') throw new RangeError(`not the answer to a run: ${report.type}`);
  return report.counts;
}

function combineCounts(allCounts: readonly LoadCounts[], serverSeconds: number, setting: DriverSetting): Slice {
  const seconds = highest(
    allCounts.map((counts) => counts.seconds),
    0.001,
  );
  const latencies = allCounts.map((counts) => counts.latencies);
  return {
    perSecond: sumOf(allCounts.map((counts) => counts.operations / counts.seconds)),
    ...percentilesOf(latencies),
    ...failuresOf(allCounts),
    clientCores: sumOf(allCounts.map(({ cpuSeconds }) => cpuSeconds)) / seconds,
    clientBusy: highest(allCounts.map(({ utilization }) => utilization)),
    serverCores: serverSeconds / seconds,
    setting,
    seconds,
    latencies,
  };
}

/** Merges slices with one setting, as if they had been one run. There must be at least one. */
export function mergeSlices(slices: readonly Slice[]): RunMeasurement {
  const seconds = sumOf(slices.map((slice) => slice.seconds));
  const meanOf = (field: 'perSecond' | 'clientCores' | 'clientBusy' | 'serverCores'): number =>
    sumOf(slices.map((slice) => slice[field] * slice.seconds)) / seconds;
  return {
    perSecond: meanOf('perSecond'),
    ...percentilesOf(slices.flatMap(({ latencies }) => latencies)),
    ...failuresOf(slices),
    clientCores: meanOf('clientCores'),
    clientBusy: meanOf('clientBusy'),
    serverCores: meanOf('serverCores'),
    setting: (slices[0] as Slice).setting,
  };
}

function percentilesOf(latencies: readonly Uint8Array[]): Pick<RunMeasurement, 'p50Ms' | 'p99Ms' | 'p999Ms'> {
  const { p50, p99, p999 } = latencyMsOf(mergeHistograms(latencies.map((bytes) => importHistogram(bytes))));
  return { p50Ms: p50, p99Ms: p99, p999Ms: p999 };
}

type Failures = Pick<RunMeasurement, 'errors' | 'missed'>;

function failuresOf(parts: readonly Failures[]): Failures {
  const errors = sumByName(parts.flatMap((part) => Object.entries(part.errors)));
  return { errors, missed: sumOf(parts.map(({ missed }) => missed)) };
}
