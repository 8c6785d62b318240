/**
 * A cluster with as many nats-servers as nodes, set up as docs/deployment.md asks: the nodes list every server, and have
 * leaf links. Leaders are spread, as they are once a cluster is saturated.
 */
import { readdirSync, renameSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { leafPortConfig } from '../../../../src/tools/local-cluster/broker-cluster.js';
import { allocatorEnv } from '../../../../src/tools/local-cluster/processes.js';
import { threadCpuSeconds } from '../../../support/real-cluster/process-stats.js';
import { freePorts } from '../../benchmarks/shared/mesh-configs.js';
import { sumOf } from '../../benchmarks/shared/statistics.js';
import { buildRootOf, kvdIn } from '../cluster/builds.js';
import { CpuQuota, requireCpuController } from '../cluster/cpu-quota.js';
import type { MeasuredCluster } from '../cluster/measured-cluster.js';
import { type MeshServer, meshConfigs, messageCountsOf, withMesh } from '../cluster/nats-mesh.js';
import { type MeasurementContext, operationTimeoutMs } from '../runner/program.js';
import type { Usage } from './rows.js';
import { SlowClock } from './slow-clock.js';

/** Only guards against a hang. */
const maxWaitMs = 90_000;
const restingSlowdown = 100;
const preloadUrl = new URL('slow-node.js', import.meta.url);

export type ClusterShape = {
  readonly build: string;
  readonly nodes: number;
  readonly shards: number;
};

/** Node.js starts a thread for delayed tasks, and then V8's four workers. Up to Node.js 22 they have no names. */
const v8ThreadsOf = (pid: number): string[] =>
  readdirSync(`/proc/${pid}/task`)
    .toSorted((a, b) => Number(a) - Number(b))
    .slice(2, 6);

function writeSlowdown({ cluster }: MeasuredCluster, slowdown: number): void {
  const path = join(cluster.directory, 'slowdown');
  writeFileSync(`${path}.next`, String(slowdown));
  renameSync(`${path}.next`, path);
}

export class SizedCluster {
  /** For the cluster's clients. It is as slow as the clocks of the nodes. */
  readonly clock = new SlowClock();

  private readonly quotas: readonly CpuQuota[];

  constructor(
    readonly shape: ClusterShape,
    readonly buildRoot: string,
    private readonly measuredCluster: MeasuredCluster,
    readonly servers: readonly MeshServer[],
  ) {
    const controller = requireCpuController();
    this.quotas = this.pids.map((pid) => new CpuQuota(controller, pid));
    measuredCluster.abortSignal.addEventListener('abort', () => this.removeQuotas());
  }

  private get pids(): readonly number[] {
    return this.measuredCluster.nodeIds.map((id) => this.measuredCluster.pidOf(id));
  }

  removeQuotas(): void {
    for (const quota of this.quotas) quota.remove();
  }

  /** Waits until every shard has its preferred leader and level replicas. */
  async settle(): Promise<void> {
    const { measuredCluster } = this;
    const connect = () => measuredCluster.cluster.client(operationTimeoutMs);
    const admin = await measuredCluster.waitUntil('a node answers', connect, 200);
    await measuredCluster.waitUntilSettled(admin, 500);
    await admin.close();
  }

  /** The number of leaderships that have begun so far, and of warnings. */
  get disturbanceCount(): number {
    const { leaderships, warnings } = this.measuredCluster.logs;
    return leaderships.length + sumOf([...warnings.values()]);
  }

  /** With `hasQuota`, each node gets the share of a core that makes up one core by its clock. */
  setSlowdown(slowdown: number, hasQuota = false): void {
    writeSlowdown(this.measuredCluster, slowdown);
    for (const pid of this.pids) process.kill(pid, 'SIGUSR2');
    this.clock.setSlowdown(slowdown);
    for (const quota of this.quotas) quota.set(hasQuota ? 1 / slowdown : undefined);
  }

  /** Slows the cluster so far that it hardly disturbs the start of another. */
  rest(): void {
    this.setSlowdown(restingSlowdown);
  }

  /** What the cluster has used since its start. A node's messages are those of its client connections. */
  async readUsage(operationCount: () => number): Promise<Usage> {
    const connections = (await Promise.all(this.servers.map(messageCountsOf))).flatMap((count) => count.connections);
    const isOfNode = (name: string): boolean => this.measuredCluster.nodeIds.some((id) => name.includes(` ${id} (`));
    return {
      seconds: this.clock.nowMs() / 1000,
      operations: operationCount(),
      nodeSeconds: sumOf(this.pids.map((pid) => threadCpuSeconds(pid))),
      v8Seconds: sumOf(this.pids.map((pid) => threadCpuSeconds(pid, v8ThreadsOf(pid)))),
      serverSeconds: sumOf(this.servers.map(({ pid }) => threadCpuSeconds(pid))),
      nodeMessages: sumOf(connections.map(({ name, messages }) => (isOfNode(name) ? messages : 0))),
    };
  }
}

/** Runs `task` while a cluster of each shape is up, has settled, and rests. */
export function withSizedClusters<Result>(
  context: Pick<MeasurementContext<unknown>, 'addCluster' | 'log'>,
  shapes: readonly ClusterShape[],
  task: (clusters: readonly SizedCluster[]) => Promise<Result>,
): Promise<Result> {
  return withStartedClusters(context, shapes, async (clusters) => {
    await Promise.all(clusters.map((cluster) => cluster.settle().then(() => cluster.rest())));
    context.log('the clusters are up');
    return task(clusters);
  });
}

async function withStartedClusters<Result>(
  context: Pick<MeasurementContext<unknown>, 'addCluster'>,
  [shape, ...otherShapes]: readonly ClusterShape[],
  task: (clusters: readonly SizedCluster[]) => Promise<Result>,
): Promise<Result> {
  if (shape === undefined) return task([]);
  const { build, nodes, shards } = shape;
  const buildRoot = await buildRootOf(build);
  const configs = await meshConfigs(nodes);
  const leafPorts = (await freePorts(nodes)).map((port) => leafPortConfig(port));
  const leafConfigs = configs.map((config, index) => ({
    ...config,
    text: `${config.text}\n${leafPorts[index]?.text}`,
  }));
  const { NODE_OPTIONS = '' } = process.env;
  const measuredCluster = await context.addCluster({
    nodes,
    shards,
    kvd: kvdIn(buildRoot),
    // V8 judges by the real clock whether a process is idle. It then collects all garbage, which discards optimized code.
    nodeFlags: ['--no-memory-reducer'],
    environment: {
      ...allocatorEnv,
      NODE_OPTIONS: `${NODE_OPTIONS} --import ${preloadUrl}`,
    },
    settings: { management: { leaders: 'spread' } },
    natsConfig: leafConfigs[0]?.text ?? '',
  });
  measuredCluster.maxWaitMs = maxWaitMs;
  return withMesh(measuredCluster, leafConfigs, async (servers) => {
    const leafServers = `jetstreamLeafServers=${JSON.stringify(leafPorts.map(({ url }) => url))}`;
    // On the real clock, nodes that start together starve the nats-servers, and then leave them as frozen.
    writeSlowdown(measuredCluster, Math.max(1, nodes / availableParallelism()));
    for (const id of measuredCluster.nodeIds)
      measuredCluster.start(id, ['--nats', servers.map(({ url }) => url).join(), '--set', leafServers]);
    const cluster = new SizedCluster(shape, buildRoot, measuredCluster, servers);
    try {
      return await withStartedClusters(context, otherShapes, (others) => task([cluster, ...others]));
    } finally {
      cluster.removeQuotas();
    }
  });
}
