/** The cluster of a chaos run: real processes, one nats-server per node, and all files in one directory. */

import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { nodeId, RingraftError, systemRandom } from '../../../src/base/index.js';
import {
  type ChangesConnection,
  type ConnectRequest,
  connect,
  connectForChanges,
} from '../../../src/client/connection/index.js';
import type { KeyClient } from '../../../src/client/core/index.js';
import type { DirectClient } from '../../../src/client/direct/index.js';
import { loadConfig } from '../../../src/protocol/config/index.js';
import type { LeadersSetting } from '../../../src/protocol/wire/index.js';
import { brokerOf, type FaultTarget, SmallDisk } from '../../../src/tools/faults/index.js';
import {
  freePorts,
  type LocalState,
  localFaultTarget,
  planProxyNetwork,
  realSystem,
  startLocalCluster,
  stopLocalCluster,
  waitUntilReady,
} from '../../../src/tools/local-cluster/index.js';
import {
  applicationUser,
  configFileOf,
  createSecureDirectory,
  parseGrant,
  type UserName,
} from '../../../src/tools/security/index.js';
import { transferBuckets } from '../../support/transfer-bursts.js';
import { planFreeNetns, setUpNetns, tearDownNetns } from '../netns/netns.js';
import type { NetnsPlan } from '../netns/netns-plan.js';
import { netnsNetwork } from '../netns/network.js';
import { orderedHistoryDepth } from './checkers/index.js';
import { connectJetStream, type JetStreamConnection } from './jetstream/index.js';
import { type LeaderlessBucketName, mergeKindByBucket } from './leaderless/index.js';
import { ContenderThread, lockBucketTtlMs } from './locking/index.js';
import type { StartContender } from './workloads/index.js';

/** What shapes the links: proxies, or network namespaces, which need root. */
export const backends = ['proxy', 'netns'] as const;

export type Backend = (typeof backends)[number];

export type ChaosClusterOptions = {
  readonly directory: string;
  readonly nodes: number;
  readonly replication: number;
  readonly shards: number;
  readonly leaders: LeadersSetting;
  readonly backend: Backend;
  /** The leaderless buckets to create in addition. */
  readonly leaderlessBuckets: readonly LeaderlessBucketName[];
  /** Gives each node a small file system of its own, where one can be mounted, so that its disk can really fill up. */
  readonly hasRealDisks: boolean;
  /** Gives the lock and watch buckets a TTL, history and a quota. */
  readonly hasBucketLimits: boolean;
  /** Serves JetStream clients without a domain, and creates an ordered bucket for them. */
  readonly hasJetStream: boolean;
  /** Gives the cluster TLS and logins, as `kvctl init --secure` does, with one application for all buckets. */
  readonly isSecured: boolean;
  /** A further bucket, which the workloads leave alone. */
  readonly extraBucket?: string;
};

/** WAL segments are small, so that a node notices a full disk within seconds. */
const segmentBytes = 262_144;
/** Long enough that a node's absence never makes replicas move. Moves are measured elsewhere. */
const downAfterMs = 600_000;

/** The size of a node's in-memory file system. The node keeps a quarter of it free (`disk.reserveBytes`). */
const diskBytes = 128 * 1024 * 1024;

function mountDisks(stateDirectory: string, nodes: readonly { readonly id: string }[]): Map<string, SmallDisk> {
  const disks = new Map<string, SmallDisk>();
  for (const { id } of nodes) {
    const disk = SmallDisk.mount(join(stateDirectory, 'data', id), diskBytes);
    if (disk !== undefined) disks.set(id, disk);
  }
  return disks;
}

export const chaosBucket = 'chaos';
/** Only the writers of the watch workload write to this bucket. */
export const watchedBucket = 'watched';

/** Only the JetStream clients write to this bucket. */
export const orderedBucket = 'ordered';

const lockBucket = 'locks';

/** Longer than the TTLs that the writers of the watched bucket give, and short enough that most keys expire during the run. */
export const watchedBucketTtlMs = 6000;

/**
 * Each shard's share of the watched bucket's quota is reached now and then. The lock bucket's quota is never reached,
 * or no client could join a lock's queue.
 */
const bucketLimitsOf = (shards: number) => ({
  watched: { ttlMs: watchedBucketTtlMs, history: 4, maxBytes: shards * 3072 },
  locks: { ttlMs: lockBucketTtlMs, history: 4, maxBytes: shards * 1024 * 1024 },
});

const applicationName = 'chaos';
export const applicationLogin = applicationUser(applicationName);

/** Writes the keys and the configuration of each user. The topology overrides the ports. */
async function writeLogins(
  directory: string,
  config: { readonly cluster: string; readonly buckets: readonly { readonly name: string }[] },
): Promise<void> {
  const applications = [{ name: applicationName, grants: config.buckets.map(({ name }) => parseGrant(name)) }];
  const [port = 0, leafPort = 0] = await freePorts(2);
  const state = { cluster: config.cluster, subjectPrefix: 'kv', hosts: [], port, leafPort, applications };
  await createSecureDirectory(directory, state, config, { nowMs: Date.now(), force: true });
}

export class ChaosCluster {
  readonly faultTarget: FaultTarget;
  /** Their clients do not own these connections. */
  private readonly applicationConnections: ChangesConnection[] = [];

  private constructor(
    private readonly state: LocalState,
    readonly stateDirectory: string,
    private readonly disks: ReadonlyMap<string, SmallDisk>,
    private readonly netns: NetnsPlan | undefined,
  ) {
    this.faultTarget = { ...localFaultTarget(stateDirectory, state, realSystem), disks };
  }

  /** Resolves once every shard has a leader. */
  static async start(options: ChaosClusterOptions): Promise<ChaosCluster> {
    const { directory, nodes, replication, shards, backend, leaderlessBuckets, hasJetStream, extraBucket } = options;
    const leaderlessConfigs = leaderlessBuckets.map((name, index) => ({
      name,
      id: index + 2,
      mode: 'leaderless',
      merge: mergeKindByBucket[name],
    }));
    const limits = options.hasBucketLimits ? bucketLimitsOf(shards) : undefined;
    const orderedConfig = {
      name: orderedBucket,
      id: leaderlessBuckets.length + 4,
      ordered: true,
      history: orderedHistoryDepth,
    };
    mkdirSync(directory, { recursive: true });
    const secureDirectory = options.isSecured ? resolve(directory, 'keys') : undefined;
    const configPath = join(secureDirectory ?? directory, configFileOf('node'));
    const config = {
      cluster: 'chaos',
      shards,
      replication,
      nodes: Array.from({ length: nodes }, (_, index) => ({ id: `n${index + 1}`, zone: `z${index + 1}` })),
      buckets: [
        { name: chaosBucket, id: 1 },
        ...leaderlessConfigs,
        { name: watchedBucket, id: leaderlessBuckets.length + 2, ...limits?.watched },
        { name: lockBucket, id: leaderlessBuckets.length + 3, ...limits?.locks },
        ...(hasJetStream ? [orderedConfig] : []),
        ...transferBuckets.map((bucket, index) => ({ ...bucket, id: orderedConfig.id + 1 + index })),
        ...(extraBucket === undefined
          ? []
          : [{ name: extraBucket, id: orderedConfig.id + 1 + transferBuckets.length }]),
      ],
      ...(hasJetStream && { jetstreamDefault: true }),
      wal: { segmentBytes },
      management: { downAfterMs, leaders: options.leaders },
    };
    if (secureDirectory === undefined) writeFileSync(configPath, `${JSON.stringify(config, null, 2)}\n`);
    else await writeLogins(secureDirectory, config);
    const stateDirectory = join(directory, 'cluster');
    rmSync(join(stateDirectory, 'data'), { recursive: true, force: true });
    const nodeIds = config.nodes.map(({ id }) => id);
    const netns = backend === 'netns' ? await planFreeNetns(nodeIds, systemRandom) : undefined;
    const disks = options.hasRealDisks ? mountDisks(stateDirectory, config.nodes) : new Map<string, SmallDisk>();
    try {
      if (netns !== undefined) await setUpNetns(netns);
      const planNetwork = netns === undefined ? planProxyNetwork : netnsNetwork(netns);
      const startOptions = { configPath, stateDirectory, secureDirectory, port: 0, fresh: false, planNetwork };
      const state = await startLocalCluster(startOptions, process.env, realSystem);
      const cluster = new ChaosCluster(state, stateDirectory, disks, netns);
      await waitUntilReady(stateDirectory, state, (_, timeoutMs) => cluster.connect(undefined, timeoutMs), realSystem);
      return cluster;
    } catch (error) {
      await stopLocalCluster(stateDirectory, realSystem);
      if (netns !== undefined) await tearDownNetns(netns);
      for (const disk of disks.values()) disk.unmount();
      throw error;
    }
  }

  /**
   * Connects a client to the broker of `node` only, or to any broker if `node` is undefined. With `targetNode`, the client
   * sends leaderless requests to that node alone.
   */
  connect(node: string | undefined, timeoutMs: number, targetNode?: string): Promise<DirectClient> {
    const targetOptions = targetNode === undefined ? {} : { node: nodeId(targetNode) };
    return connect({ ...this.connectRequestFor(node, timeoutMs, 'admin'), ...targetOptions });
  }

  /** Returns a function that connects the application to the broker of a node, or undefined if the cluster is not secured. */
  applicationConnector(timeoutMs: number): ((node: string) => Promise<KeyClient>) | undefined {
    if (this.state.secureDirectory === undefined) return undefined;
    return async (node) => {
      const connection = await connectForChanges(this.connectRequestFor(node, timeoutMs));
      this.applicationConnections.push(connection);
      return connection.keyClient;
    };
  }

  /** Connects a watcher to the broker of `node`. */
  connectForChanges(node: string, timeoutMs: number): Promise<ChangesConnection> {
    return connectForChanges(this.connectRequestFor(node, timeoutMs));
  }

  /** Connects a JetStream client to the broker of `node`. */
  connectForJetStream(node: string, timeoutMs: number): Promise<JetStreamConnection> {
    return connectJetStream(this.connectRequestFor(node, timeoutMs));
  }

  /** Returns a function that starts a lock contender on the broker of a given host. */
  contenderStarter(timeoutMs: number): StartContender {
    return (host, work, ports) => {
      const { servers, cluster } = this.connectRequestFor(host, timeoutMs);
      const config = this.configPathOf(applicationLogin);
      return ContenderThread.start({ servers, config, cluster, bucket: lockBucket, timeoutMs }, work, ports);
    };
  }

  /** The user's configuration file, or undefined if the cluster is not secured. */
  configPathOf(user: UserName): string | undefined {
    const { secureDirectory } = this.state;
    return secureDirectory && join(secureDirectory, configFileOf(user));
  }

  private connectRequestFor(node: string | undefined, timeoutMs: number, user = applicationLogin): ConnectRequest {
    const brokers = this.state.brokers.filter(({ name }) => node === undefined || name === brokerOf(node));
    if (brokers.length === 0) throw new RingraftError('BAD_REQUEST', `there is no node ${node}`);
    const path = this.configPathOf(user);
    const config = path === undefined ? undefined : loadConfig(path);
    return { config, servers: brokers.map(({ url }) => url), cluster: this.state.cluster, timeoutMs };
  }

  /** The nodes and brokers that exited although the harness did not stop them. */
  exitedProcesses(): readonly string[] {
    const { processes } = this.faultTarget;
    const endpoints = this.faultTarget.nodes.flatMap((node) => [node, brokerOf(node)]);
    return endpoints.filter((endpoint) => processes.runStateOf(endpoint) === 'ended');
  }

  /** Closes the connections that `applicationConnector` has opened so far. */
  async closeApplications(): Promise<void> {
    await Promise.allSettled(this.applicationConnections.splice(0).map((connection) => connection.close()));
  }

  async stop(): Promise<void> {
    await this.closeApplications();
    await stopLocalCluster(this.stateDirectory, realSystem);
    if (this.netns !== undefined) await tearDownNetns(this.netns);
    // The nodes' data is kept as evidence in case of a violation.
    for (const disk of this.disks.values()) disk.unmountAndKeep();
  }
}
