/**
 * Runs the repeats of a comparison. Each repeat starts a new cluster of every system, and measures the workloads one after
 * another while all those clusters run. A system that fails gets a note, and the others continue.
 */
import { join } from 'node:path';
import { messageOf } from '../../../src/base/index.js';
import { LiveCluster } from './live-cluster.js';
import type { DriverSetting, RunMeasurement } from './load-process-pool.js';
import { type BenchmarkPeer, basePeerOf, isRingraft } from './peer.js';
import type { ResultCollector } from './results.js';
import { rotate } from './slices.js';
import type { BenchmarkWorkload } from './workload.js';
import { type ComparisonTimes, formatErrors, WorkloadComparer } from './workload-comparer.js';

export type BenchmarkSessionOptions = ComparisonTimes & {
  readonly peers: readonly BenchmarkPeer[];
  readonly workloads: readonly BenchmarkWorkload[];
  /** The names of the workloads of those peers that do not run all. They apply to a peer's counterparts too. */
  readonly workloadsByPeer: ReadonlyMap<string, readonly string[]>;
  readonly repeats: number;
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

export class BenchmarkSession {
  /** The running clusters, and the workloads of each. */
  private readonly clusters = new Map<LiveCluster, readonly BenchmarkWorkload[]>();
  /** The settings are chosen in the first repeat and reused in the others. */
  private readonly settings = new Map<string, DriverSetting>();
  private isStopped = false;

  constructor(
    private readonly options: BenchmarkSessionOptions,
    private readonly collector: ResultCollector,
  ) {}

  async run(): Promise<void> {
    const { repeats, peers, workloads, shards, maxProcesses } = this.options;
    for (let repeat = 0; repeat < repeats; repeat++) {
      for (const group of groupByShardCount(workloads, shards)) {
        for (const peer of rotate(peers, repeat)) await this.startCluster(peer, group, repeat);
        const comparer = new WorkloadComparer<LiveCluster>(this.options, maxProcesses, repeat, this.settings);
        for (const workload of group.workloads) await this.compare(comparer, workload);
        await this.stopClusters();
      }
    }
  }

  /** Stops the running systems and prevents others from starting. `run` may resolve later. */
  async stop(): Promise<void> {
    this.isStopped = true;
    await this.stopClusters();
  }

  private async stopClusters(): Promise<void> {
    await Promise.all([...this.clusters.keys()].map((cluster) => this.stopCluster(cluster)));
  }

  private async stopCluster(cluster: LiveCluster): Promise<void> {
    await cluster.stop(this.options.keep);
    this.clusters.delete(cluster);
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

  private async startCluster(peer: BenchmarkPeer, group: WorkloadGroup, repeat: number): Promise<void> {
    const { log, repeats, directory } = this.options;
    const workloads = this.supportedWorkloads(peer, group);
    if (workloads.length === 0 || this.isStopped) return;
    const cluster = new LiveCluster(peer, join(directory, `${peer.name}-${group.shards}-${repeat + 1}`), log);
    this.clusters.set(cluster, workloads);
    log(`${peer.title}: starting (${repeat + 1} of ${repeats})`);
    try {
      await cluster.start(group.shards);
    } catch (error) {
      this.noteFailure(peer, workloads, messageOf(error));
      await this.stopCluster(cluster);
    }
  }

  private async compare(comparer: WorkloadComparer<LiveCluster>, workload: BenchmarkWorkload): Promise<void> {
    if (this.isStopped) return;
    const participants = [...this.clusters].filter(([, workloads]) => workloads.includes(workload));
    const { results, failures } = await comparer.compare(
      workload,
      participants.map(([cluster]) => cluster),
    );
    for (const [cluster, result] of results) {
      const { peer } = cluster;
      if (this.isStopped) return;
      this.collector.add(
        workload.name,
        peer.name,
        { ...result, residentMb: cluster.residentMb() },
        peer.caveatFor(workload),
      );
      this.options.log(`${peer.title}: ${workload.name} ${formatMeasurement(result)}`);
    }
    for (const [cluster, error] of failures) {
      this.noteFailure(cluster.peer, [workload], messageOf(error));
      cluster.discardLoadProcesses();
    }
    for (const [cluster, workloads] of participants) {
      const damage = cluster.damage();
      if (damage === undefined) continue;
      this.noteFailure(cluster.peer, workloads.slice(workloads.indexOf(workload)), damage);
      await this.stopCluster(cluster);
    }
  }

  private noteFailure({ title }: BenchmarkPeer, workloads: readonly BenchmarkWorkload[], message: string): void {
    if (this.isStopped) return;
    const text = `${title}: ${message}`;
    this.options.log(text);
    for (const { name } of workloads) this.collector.addNote(name, text.split('\n')[0] as string);
  }
}

function formatMeasurement(measurement: RunMeasurement): string {
  const { perSecond, p50Ms, p99Ms, p999Ms, clientBusy, setting, missed } = measurement;
  const missedText = missed > 0 ? `, ${missed} reads found nothing` : '';
  const settingText = `${setting.route}, ${setting.processes} client ${setting.processes === 1 ? 'process' : 'processes'}`;
  const busyText = `${Math.round(100 * clientBusy)} % busy`;
  const rate = Math.round(perSecond).toLocaleString('en-US');
  return `${rate}/s, p50 ${p50Ms.toFixed(2)} ms, p99 ${p99Ms.toFixed(2)} ms, p99.9 ${p999Ms.toFixed(2)} ms (${settingText} ${busyText}${formatErrors(measurement)}${missedText})`;
}
