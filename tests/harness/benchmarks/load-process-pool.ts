/** The parent's handle on the load processes of one cluster. It combines their results and their CPU cost. */
import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { highest, RingraftError } from '../../../src/base/index.js';
import { LatencyHistogram } from '../../../src/tools/load-generator/index.js';
import type { LoadCommand, LoadCounts, LoadProcessReport, RunJob } from './load-protocol.js';
import type { PeerTarget } from './peer.js';
import { type ServerProcess, totalCpuSeconds } from './server-processes.js';
import type { BenchmarkWorkload, Dataset } from './workload.js';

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

/** One load process. It executes one command at a time. */
class LoadProcess {
  private readonly child: ChildProcess;
  private pendingCommand: { resolve(report: LoadProcessReport): void; reject(error: Error): void } | undefined;
  onReport: (report: LoadProcessReport) => void = () => {};

  constructor() {
    this.child = fork(programPath, [], {
      execArgv: ['--enable-source-maps'],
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

  async load(dataset: Dataset, setting: DriverSetting, onKeys: (keys: number) => void): Promise<RunMeasurement> {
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
  ): Promise<RunMeasurement> {
    const processes = await this.ensureProcesses(setting.processes);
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
    return combineCounts(allCounts, (cpuAtEdge.get('ends') ?? 0) - (cpuAtEdge.get('begins') ?? 0), setting);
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

function combineCounts(
  allCounts: readonly LoadCounts[],
  serverSeconds: number,
  setting: DriverSetting,
): RunMeasurement {
  const histogram = new LatencyHistogram();
  const errors: Record<string, number> = {};
  for (const counts of allCounts) {
    histogram.add(counts.latencies);
    for (const [code, count] of Object.entries(counts.errors)) errors[code] = (errors[code] ?? 0) + count;
  }
  const sum = (value: (counts: LoadCounts) => number): number =>
    allCounts.reduce((total, counts) => total + value(counts), 0);
  const seconds = highest(
    allCounts.map((counts) => counts.seconds),
    0.001,
  );
  return {
    perSecond: sum((counts) => counts.operations / counts.seconds),
    p50Ms: histogram.percentile(50) / 1000,
    p99Ms: histogram.percentile(99) / 1000,
    p999Ms: histogram.percentile(99.9) / 1000,
    errors,
    missed: sum(({ missed }) => missed),
    clientCores: sum(({ cpuSeconds }) => cpuSeconds) / seconds,
    clientBusy: highest(allCounts.map(({ utilization }) => utilization)),
    serverCores: serverSeconds / seconds,
    setting,
  };
}
