/**
 * Runs interleaved repeats. Each system in turn is started, loaded, measured on all workloads and stopped, and the next
 * repeat uses another order. Drift of the machine thus affects all systems alike.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { messageOf, pause, RingraftError, systemClock } from '../../../src/base/index.js';
import { findBestSetting } from './driver-setting.js';
import { type DriverSetting, LoadProcessPool, type RunMeasurement } from './load-process-pool.js';
import { flushDirtyPages } from './machine.js';
import { type BenchmarkPeer, basePeerOf, isRingraft, type PeerTarget } from './peer.js';
import type { ResultCollector } from './results.js';
import { isRunning, residentMegabytes } from './server-processes.js';
import { type BenchmarkWorkload, isLoadWorkload } from './workload.js';

export type BenchmarkSessionOptions = {
  readonly peers: readonly BenchmarkPeer[];
  readonly workloads: readonly BenchmarkWorkload[];
  /** The names of the workloads of those peers that do not run all. They apply to a peer's counterparts too. */
  readonly workloadsByPeer: ReadonlyMap<string, readonly string[]>;
  readonly repeats: number;
  readonly seconds: number;
  readonly warmupSeconds: number;
  /** The warm-up of each cluster before its first measurement, which gives JIT compilers time to finish. */
  readonly settleSeconds: number;
  readonly trialSeconds: number;
  readonly maxProcesses: number;
  /** The shard count for workloads that do not set one. */
  readonly shards: number;
  readonly directory: string;
  readonly keep: boolean;
  readonly log: (text: string) => void;
};

type WorkloadGroup = { readonly shards: number; readonly workloads: readonly BenchmarkWorkload[] };

/** Groups the workloads that can share a cluster, and keeps their order. */
export function groupByShardCount(
  workloads: readonly BenchmarkWorkload[],
  defaultShards: number,
): readonly WorkloadGroup[] {
  const shardCounts = workloads.map((workload) => workload.shards ?? defaultShards);
  return [...new Set(shardCounts)].map((shards) => ({
    shards,
    workloads: workloads.filter((_, index) => shardCounts[index] === shards),
  }));
}

/** Rotates the list, so that each value comes first once before any comes first twice. */
export const rotate = <T>(values: readonly T[], offset: number): readonly T[] => {
  const from = values.length === 0 ? 0 : offset % values.length;
  return [...values.slice(from), ...values.slice(0, from)];
};

export class BenchmarkSession {
  private current: { readonly peer: BenchmarkPeer; pool: LoadProcessPool | undefined } | undefined;
  /** The best setting for each system and workload, found in the first repeat and reused in the others. */
  private readonly settings = new Map<string, DriverSetting>();
  private isStopped = false;

  constructor(
    private readonly options: BenchmarkSessionOptions,
    private readonly collector: ResultCollector,
  ) {}

  async run(): Promise<void> {
    const { repeats, peers, workloads, shards } = this.options;
    for (let repeat = 0; repeat < repeats; repeat++) {
      for (const group of groupByShardCount(workloads, shards)) {
        for (const peer of rotate(peers, repeat)) await this.runPeer(peer, group, repeat);
      }
    }
  }

  /** Stops the current system and prevents the next from starting. `run` may resolve later. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await this.stopCurrent();
  }

  private async stopCurrent(): Promise<void> {
    const { current } = this;
    this.current = undefined;
    current?.pool?.kill();
    await current?.peer.stop();
  }

  /** The workloads that this system supports. */
  private supportedWorkloads(peer: BenchmarkPeer, { workloads }: WorkloadGroup): readonly BenchmarkWorkload[] {
    const selectedNames = this.options.workloadsByPeer.get(basePeerOf(peer.name));
    return workloads.filter((workload) => {
      if (selectedNames?.includes(workload.name) === false) return false;
      const isRingraftOnly = workload.shards !== undefined && !isRingraft(peer.name);
      const reason = isRingraftOnly ? 'has no shards' : peer.unsupportedReason(workload);
      if (reason !== undefined && !isRingraftOnly) this.collector.addNote(workload.name, `${peer.title} ${reason}`);
      return reason === undefined;
    });
  }

  private async runPeer(peer: BenchmarkPeer, group: WorkloadGroup, repeat: number): Promise<void> {
    const { log, repeats, directory: parent, keep } = this.options;
    const workloads = this.supportedWorkloads(peer, group);
    if (workloads.length === 0 || this.isStopped) return;
    flushDirtyPages();
    const directory = join(parent, `${peer.name}-${group.shards}-${repeat + 1}`);
    mkdirSync(directory, { recursive: true });
    this.current = { peer, pool: undefined };
    log(`${peer.title}: starting (${repeat + 1} of ${repeats})`);
    try {
      const target = await this.startPeer(peer, directory, group.shards);
      await this.runWorkloads(peer, target, workloads, repeat);
    } catch (error) {
      if (this.isStopped) return;
      const text = `${peer.title}: ${messageOf(error)}`;
      log(text);
      for (const { name } of workloads) this.collector.addNote(name, text.split('\n')[0] as string);
    } finally {
      await this.stopCurrent();
      if (!keep) rmSync(directory, { recursive: true, force: true });
    }
  }

  /** Retries a failed start once, because nats-server occasionally never finds a placement for a stream. */
  private async startPeer(peer: BenchmarkPeer, directory: string, shards: number): Promise<PeerTarget> {
    try {
      return await peer.start({ directory, shards });
    } catch (error) {
      if (this.isStopped) throw error;
      this.options.log(`${peer.title}: ${messageOf(error)}; starting once more`);
      await peer.stop();
      const retryDirectory = join(directory, 'again');
      mkdirSync(retryDirectory);
      return peer.start({ directory: retryDirectory, shards });
    }
  }

  private async runWorkloads(
    peer: BenchmarkPeer,
    target: PeerTarget,
    workloads: readonly BenchmarkWorkload[],
    repeat: number,
  ): Promise<void> {
    const { log } = this.options;
    const loadedDatasets = new Set<string>();
    const measurer = new WorkloadMeasurer(this.options, peer, target, (pool) => {
      if (this.current !== undefined) this.current.pool = pool;
    });
    for (const workload of workloads) {
      try {
        const measurement = await measurer.measure(workload, repeat, loadedDatasets, this.settings);
        if (measurement.perSecond === 0)
          throw new RingraftError('TIMEOUT', `answered nothing${formatErrors(measurement)}`);
        const servers = peer.servers().map((server) => [server.name, Math.round(residentMegabytes(server))] as const);
        const residentMb = Object.fromEntries(servers);
        this.collector.add(workload.name, peer.name, { ...measurement, residentMb }, peer.caveatFor(workload));
        log(`${peer.title}: ${workload.name} ${formatMeasurement(measurement)}`);
      } catch (error) {
        if (this.isStopped) return;
        log(`${peer.title}: ${workload.name}: ${messageOf(error)}`);
        this.collector.addNote(workload.name, `${peer.title}: ${messageOf(error).split('\n')[0]}`);
        await measurer.reset();
      }
      const deadServer = peer.servers().find((server) => !isRunning(server));
      if (this.isStopped) return;
      if (deadServer !== undefined) throw new Error(`${deadServer.name} has ended by itself`);
    }
  }
}

const formatErrors = ({ errors }: RunMeasurement): string =>
  Object.entries(errors)
    .map(([code, count]) => `, ${count} times ${code}`)
    .join('');

function formatMeasurement(measurement: RunMeasurement): string {
  const { perSecond, p50Ms, p99Ms, p999Ms, clientBusy, setting, missed } = measurement;
  const missedText = missed > 0 ? `, ${missed} reads found nothing` : '';
  const settingText = `${setting.route}, ${setting.processes} client ${setting.processes === 1 ? 'process' : 'processes'}`;
  const busyText = `${Math.round(100 * clientBusy)} % busy`;
  const rate = Math.round(perSecond).toLocaleString('en-US');
  return `${rate}/s, p50 ${p50Ms.toFixed(2)} ms, p99 ${p99Ms.toFixed(2)} ms, p99.9 ${p999Ms.toFixed(2)} ms (${settingText} ${busyText}${formatErrors(measurement)}${missedText})`;
}

/** The minimum number of operations in flight during a cluster's warm-up. */
const minWarmupInFlight = 64;
/** Each later operation mix warms up for this fraction of the first mix's time. */
const laterWarmupFraction = 1 / 3;

/** Measures workloads against one running cluster. */
class WorkloadMeasurer {
  private pool: LoadProcessPool | undefined;
  /** The operation mixes that have been warmed up. Node optimizes code only after it has run often. */
  private readonly warmedMixes = new Set<string>();

  constructor(
    private readonly options: BenchmarkSessionOptions,
    private readonly peer: BenchmarkPeer,
    private readonly target: PeerTarget,
    private readonly onPool: (pool: LoadProcessPool) => void,
  ) {}

  /** Discards the load processes after a failure, so that the next workload gets new ones. */
  async reset(): Promise<void> {
    this.pool?.kill();
    this.pool = undefined;
    await pause(systemClock, 1000);
  }

  private async connectPool(): Promise<LoadProcessPool> {
    if (this.pool !== undefined) return this.pool;
    this.pool = await LoadProcessPool.connect(this.target, () => this.peer.servers());
    this.onPool(this.pool);
    return this.pool;
  }

  async measure(
    workload: BenchmarkWorkload,
    repeat: number,
    loadedDatasets: Set<string>,
    settings: Map<string, DriverSetting>,
  ): Promise<RunMeasurement> {
    const { warmupSeconds, seconds, trialSeconds, maxProcesses, log } = this.options;
    const pool = await this.connectPool();
    const { dataset, inFlight } = workload;
    const route = pool.routes[0] as string;
    if (isLoadWorkload(workload) || !loadedDatasets.has(dataset.prefix)) {
      let loadedKeys = 0;
      const measurement = await pool.load(dataset, { route, processes: 1 }, (keyCount) => {
        loadedKeys += keyCount;
        if (loadedKeys % 100_000 === 0) log(`${this.peer.title}: ${loadedKeys.toLocaleString('en-US')} keys loaded`);
      });
      loadedDatasets.add(dataset.prefix);
      flushDirtyPages();
      if (isLoadWorkload(workload)) return measurement;
    }
    const key = `${this.peer.name} ${workload.name}`;
    const setting =
      settings.get(key) ??
      (await findBestSetting(
        pool.routes,
        inFlight,
        workload.watchers === undefined ? maxProcesses : 1,
        (trialSetting) => pool.run(workload, trialSetting, trialSeconds / 4, trialSeconds, repeat * 1000 + 1),
      ));
    settings.set(key, setting);
    await this.warmUp(pool, workload, setting);
    const measurement = await pool.run(workload, setting, warmupSeconds, seconds, repeat * 1000 + 2);
    flushDirtyPages();
    return measurement;
  }

  private async warmUp(pool: LoadProcessPool, workload: BenchmarkWorkload, setting: DriverSetting): Promise<void> {
    const mix = JSON.stringify(workload.mix);
    if (this.warmedMixes.has(mix)) return;
    const { settleSeconds } = this.options;
    const seconds = this.warmedMixes.size === 0 ? settleSeconds : settleSeconds * laterWarmupFraction;
    this.warmedMixes.add(mix);
    const warmupWorkload = { ...workload, inFlight: Math.max(workload.inFlight, minWarmupInFlight) };
    await pool.run(warmupWorkload, setting, 0, seconds, 3);
  }
}
