/**
 * A cluster with as many nats-servers as nodes, set up as docs/deployment.md asks: the nodes list every server, and have
 * leaf links. Leaders are spread, as they are once a cluster is saturated.
 */
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { leafPortConfig } from '../../../src/tools/local-cluster/broker-cluster.js';
import { allocatorEnv } from '../../../src/tools/local-cluster/processes.js';
import { rocksdbEnvironment } from '../../harness/benchmarks/ringraft/other-build.js';
import { threadCpuSeconds } from '../../support/real-cluster/process-stats.js';
import { buildRootOf, kvdIn } from '../cluster/builds.js';
import type { MeasuredCluster } from '../cluster/measured-cluster.js';
import { type MeshServer, meshConfigs, meshPorts, messageCountsOf, withMesh } from '../cluster/nats-mesh.js';
import { type MeasurementContext, operationTimeoutMs } from '../runner/program.js';
import type { PerProcess } from './rows.js';
import { SlowClock } from './slow-clock.js';

/** Only guards against a hang. */
const maxWaitMs = 90_000;
const restingSlowdown = 100;
const preloadUrl = new URL('slow-node.js', import.meta.url);

export type ClusterShape = {
  readonly build: string;
  readonly nodes: number;
  readonly shards: number;
  /** Each node lists only its own server. */
  readonly isPinned: boolean;
};

export class SizedCluster {
  /** For the cluster's clients. It is as slow as the clocks of the nodes. */
  readonly clock = new SlowClock();

  constructor(
    readonly shape: ClusterShape,
    private readonly measuredCluster: MeasuredCluster,
    readonly servers: readonly MeshServer[],
  ) {}

  /** Waits until every shard has its preferred leader and level replicas. */
  async settle(): Promise<void> {
    const { measuredCluster } = this;
    const connect = () => measuredCluster.cluster.client(operationTimeoutMs);
    const admin = await measuredCluster.waitUntil('a node answers', connect, 200);
    await measuredCluster.waitUntilSettled(admin, 500);
    await admin.close();
  }

  /** The number of leaderships that have begun so far. */
  get electionCount(): number {
    return this.measuredCluster.logs.leaderships.length;
  }

  setSlowdown(slowdown: number): void {
    const { measuredCluster } = this;
    const path = join(measuredCluster.cluster.directory, 'slowdown');
    writeFileSync(`${path}.next`, String(slowdown));
    renameSync(`${path}.next`, path);
    for (const id of measuredCluster.nodeIds) process.kill(measuredCluster.pidOf(id), 'SIGUSR2');
    this.clock.setSlowdown(slowdown);
  }

  /** Slows the cluster so far that it hardly disturbs the measurement of another. */
  rest(): void {
    this.setSlowdown(restingSlowdown);
  }

  /** The CPU time of all threads of each process since its start. */
  readMicros(): PerProcess {
    const { measuredCluster, servers } = this;
    return {
      nodes: measuredCluster.nodeIds.map((id) => 1e6 * threadCpuSeconds(measuredCluster.pidOf(id))),
      servers: servers.map(({ pid }) => 1e6 * threadCpuSeconds(pid)),
    };
  }

  /** A node's messages are those of its client connections. A server's include those of routes and applications. */
  async readMessages(): Promise<PerProcess> {
    const counts = await Promise.all(this.servers.map(messageCountsOf));
    const connections = counts.flatMap((count) => count.connections);
    const messagesOf = (id: string): number =>
      connections.reduce((sum, { name, messages }) => sum + (name.includes(` ${id} (`) ? messages : 0), 0);
    return { nodes: this.measuredCluster.nodeIds.map(messagesOf), servers: counts.map(({ messages }) => messages) };
  }
}

/** Runs `task` while a cluster of each shape is up. */
export async function withSizedClusters<Result>(
  context: Pick<MeasurementContext<unknown>, 'addCluster' | 'log'>,
  [shape, ...otherShapes]: readonly ClusterShape[],
  task: (clusters: readonly SizedCluster[]) => Promise<Result>,
): Promise<Result> {
  if (shape === undefined) return task([]);
  const { build, nodes, shards, isPinned } = shape;
  const configs = await meshConfigs(nodes);
  const leafPorts = (await meshPorts(nodes)).map((port) => leafPortConfig(port));
  const leafConfigs = configs.map((config, index) => ({
    ...config,
    text: `${config.text}\n${leafPorts[index]?.text}`,
  }));
  const { ROCKSDB_PREBUILD, NODE_OPTIONS = '' } = build === 'this' ? process.env : rocksdbEnvironment();
  const measuredCluster = await context.addCluster({
    nodes,
    shards,
    kvd: kvdIn(await buildRootOf(build)),
    environment: {
      ...allocatorEnv,
      ...(ROCKSDB_PREBUILD && { ROCKSDB_PREBUILD }),
      NODE_OPTIONS: `${NODE_OPTIONS} --import ${preloadUrl}`,
    },
    settings: { management: { leaders: 'spread' } },
    natsConfig: leafConfigs[0]?.text ?? '',
  });
  measuredCluster.maxWaitMs = maxWaitMs;
  return withMesh(measuredCluster, leafConfigs, async (servers) => {
    for (const [index, id] of measuredCluster.nodeIds.entries()) {
      const urlsOf = (listeners: readonly { readonly url: string }[]) =>
        listeners.filter((_, position) => !isPinned || position === index).map(({ url }) => url);
      const leafServers = `jetstreamLeafServers=${JSON.stringify(urlsOf(leafPorts))}`;
      measuredCluster.start(id, ['--nats', urlsOf(servers).join(), '--set', leafServers]);
    }
    const cluster = new SizedCluster(shape, measuredCluster, servers);
    await cluster.settle();
    cluster.rest();
    context.log(`${nodes} nodes are up (build: ${build})`);
    return withSizedClusters(context, otherShapes, (others) => task([cluster, ...others]));
  });
}
