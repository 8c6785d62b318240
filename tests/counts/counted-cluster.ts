/**
 * Three nodes and one client as they are in production, from the client's calls to the log and the engine, in one process
 * over counted ports: bus, disk, engine and clock. Everything is configured as it is by default.
 */

import assert from 'node:assert';
import {
  type BucketId,
  type Clock,
  type NodeId,
  newestFeatureLevel,
  nodeId,
  seededRandom,
} from '../../src/base/index.js';
import { connectRequests, findCluster } from '../../src/client/api/index.js';
import type { KeyClient } from '../../src/client/core/index.js';
import { connectClient, type DirectClient } from '../../src/client/direct/index.js';
import { startServices } from '../../src/kvd/services.js';
import { foundingMap } from '../../src/node/cluster/index.js';
import { Host, LocalMap } from '../../src/node/multiraft/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import type { Bus } from '../../src/protocol/transport/index.js';
import type { ClusterMap } from '../../src/protocol/wire/index.js';
import type { Engine } from '../../src/storage/engine/index.js';
import { NodeMetadata } from '../../src/storage/state-machine/node-metadata.js';
import { StateMachine } from '../../src/storage/state-machine/state-machine.js';
import { openWal } from '../../src/storage/wal/index.js';
import { defaultClusterSettings, defaultRaftTimings, withoutSystem } from '../support/builders/maps.js';
import { silentLogger } from '../support/silent-logger.js';
import { CountedNetwork } from './counted-bus.js';
import { countedDisk, countedEngine, emptyStorageCounts, type StorageCounts } from './counted-storage.js';
import { type ClockCounts, EventLoop } from './event-loop.js';

const shards = 16;
export const bucket = 'default';
export const prefix = 'kv';
const cluster = 'counts';
const electionTimeoutMs = 1000;
const maxStartMs = 30_000;
/** Large enough that the log is never trimmed and no second segment is started. */
const segmentBytes = 256 * 1024 * 1024;

const raftSettings = {
  ...defaultRaftTimings,
  maxAppendBytes: 262_144,
  maxInflightAppends: 64,
  maxUncommittedBytes: 16_777_216,
  quiesceAfterMs: 1000,
};
/** A quarter of what a workload puts: the rest goes to the engine while it is counted. */
const pendingLimits = {
  maxShardBytes: 64 * 1024,
  bytes: 256 * 1024,
  maxAddedKeys: 1024,
  ageMs: 250,
  recordsPerTurn: 256,
};
const limits = {
  maxKeyBytes: 4096,
  maxValueBytes: 524_288,
  maxInflightOperations: 16_384,
  maxPendingWriteBytes: 64 * 1024 * 1024,
  retainedLogBytes: 64 * 1024 * 1024,
  trailingLogBytes: 32 * 1024,
  restoringLogBytes: 1024 * 1024,
  trimEveryBytes: segmentBytes,
  packEveryBytes: 64 * 1024,
  diskStallMs: 2 * electionTimeoutMs,
};
type WrapEngine = (tree: Engine, clock: Clock) => Engine;

type CountedNode = {
  readonly id: NodeId;
  readonly host: Host;
  readonly bus: Bus;
  readonly storage: StorageCounts;
  readonly clock: ClockCounts;
};

export class CountedCluster {
  private constructor(
    readonly loop: EventLoop,
    readonly network: CountedNetwork,
    readonly nodes: readonly CountedNode[],
    readonly client: DirectClient,
    readonly clientClock: ClockCounts,
  ) {}

  /** A cluster whose nodes also serve plain requests. */
  static async startWithApi(): Promise<CountedCluster> {
    const countedCluster = await CountedCluster.start();
    const { loop, nodes } = countedCluster;
    for (const node of nodes) await runUntilSettled(loop, serveApi(loop, node));
    await loop.runFor(3000);
    return countedCluster;
  }

  /** Resolves once every shard is led by its preferred node and no work is pending. */
  static async start(wrapEngine: WrapEngine = (tree) => tree): Promise<CountedCluster> {
    await initHash();
    const loop = new EventLoop();
    const network = new CountedNetwork(loop);
    const map = { ...mapOf(['n1', 'n2', 'n3'].map(nodeId)), level: newestFeatureLevel };
    const nodes = await runUntilSettled(
      loop,
      Promise.all(map.nodes.map(({ id }, at) => startNode(loop, network, map, id, at, wrapEngine))),
    );
    await loop.run(() => loop.nowMs > maxStartMs || areLeadersPreferred(nodes, map));
    if (!areLeadersPreferred(nodes, map)) throw new Error('the leaders did not find their places');
    const clientClock = { timers: 0, turns: 0 };
    const options = { cluster, clock: loop.clock(clientClock), random: seededRandom(1) };
    const client = await runUntilSettled(loop, connectClient(network.connect('client'), options));
    await loop.runFor(3000);
    return new CountedCluster(loop, network, nodes, client, clientClock);
  }

  /** The client that `connect` gives an application. Its timers count as the client's. Requires `startWithApi`. */
  async connectApplication(): Promise<KeyClient> {
    const bus = this.network.connect('client');
    const clock = this.loop.clock(this.clientClock);
    const binding = await runUntilSettled(this.loop, findCluster(bus, clock, maxStartMs, cluster));
    return connectRequests(bus, { prefix, clock, random: seededRandom(2) }, binding);
  }
}

const mapOf = (ids: readonly NodeId[]): ClusterMap =>
  withoutSystem(
    foundingMap({
      cluster,
      shards,
      replication: ids.length,
      nodes: ids.map((id) => ({ id, zone: 'z', weight: 1 })),
      buckets: [{ name: bucket, id: 1 as BucketId }],
      management: defaultClusterSettings,
      raft: defaultRaftTimings,
    }),
  );

async function startNode(
  loop: EventLoop,
  network: CountedNetwork,
  map: ClusterMap,
  id: NodeId,
  at: number,
  wrapEngine: WrapEngine,
): Promise<CountedNode> {
  const storage = emptyStorageCounts();
  const counts = { timers: 0, turns: 0 };
  const clock = loop.clock(counts);
  const onFatal = (error: unknown): void => {
    loop.schedule(0, () => {
      throw error;
    });
  };
  const files = {
    create: () => Promise.reject(new Error('nobody needs a snapshot')),
    read: () => Promise.resolve(undefined),
    remove: () => Promise.resolve(),
  };
  const wal = await openWal(countedDisk(loop, storage), { directory: '/log', segmentBytes, clock });
  const engine = wrapEngine(countedEngine(loop, storage), clock);
  const store = await StateMachine.open(engine, {
    clock,
    cacheBytes: 33_554_432,
    files,
    onFailure: onFatal,
    pending: pendingLimits,
  });
  // This happens once in a node's life, and is no cost of the workload that happens to trigger it.
  store['changeRing']['allocateFullSize']();
  const nodeMetadata = new NodeMetadata(engine, clock);
  const bus = network.connect('node');
  const deps = {
    clock,
    random: seededRandom(at + 1),
    logger: silentLogger,
    bus,
    wal,
    store,
    nodeMetadata,
    snapshotFiles: files,
    onFatal,
  };
  const options = {
    nodeId: id,
    cluster,
    version: 'counted',
    incarnation: 1,
    canBootstrap: true,
    raft: raftSettings,
    limits,
  };
  const host = await Host.start({ ...deps, localMap: new LocalMap(map) }, options);
  return { id, host, bus, storage, clock: counts };
}

async function serveApi(loop: EventLoop, { id, host, bus, clock: counts }: CountedNode): Promise<void> {
  const ports = {
    bus,
    logger: silentLogger,
    clock: loop.clock(counts),
    random: seededRandom(10 + Number(id.slice(1))),
    stopping: new AbortController().signal,
    nodeMetadata: { publicSubjects: async () => undefined, savePublicSubjects: async () => {} },
    connectRemote: () => assert.fail('no workload has a mirror'),
  };
  const services = await startServices(host, ports, { cluster, subjectPrefix: prefix, version: 'counted', nodeId: id });
  // The periodic searches for mirrors and other clusters would be counted as work of the operations.
  await services?.gate.stop();
  await services?.mirrors.stop();
}

/** Runs the loop until the promise settles, and returns its result. */
export async function runUntilSettled<T>(loop: EventLoop, promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const settle = (): void => {
    isSettled = true;
  };
  promise.then(settle, settle);
  await loop.run(() => isSettled);
  return promise;
}

function areLeadersPreferred(nodes: readonly CountedNode[], map: ClusterMap): boolean {
  let preferredLeaderCount = 0;
  for (const { id, host } of nodes) {
    for (const group of host.replicas()) if (group.raft.isLeader && group.preferredNode === id) preferredLeaderCount++;
  }
  return preferredLeaderCount === map.shards.length;
}
