/** Whole nodes with kvd's default timing on a `CountingMesh`, and an application at each server. No checker runs. */
import { newestFeatureLevel } from '../../../src/base/index.js';
import { connectRequests, WatchClient } from '../../../src/client/api/index.js';
import { featureLevelOf, type ManagerRequest } from '../../../src/protocol/wire/index.js';
import { defaultRaftTimings } from '../../support/builders/maps.js';
import { defaultHostLimits, defaultRaftSettings } from '../scenarios/scenario.js';
import { ScenarioClient } from '../scenarios/scenario-client.js';
import { SimCluster } from '../world/sim-cluster.js';
import { SimLeaf } from '../world/sim-leaf.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import { SimWorld } from '../world/world.js';
import { CountingMesh } from './counting-mesh.js';

const prefix = 'kv';
const value = Buffer.alloc(256, 'v');
const maxWaitMs = 60_000;

const settings = {
  raft: { ...defaultRaftSettings, ...defaultRaftTimings, quiesceAfterMs: 1000 },
  limits: defaultHostLimits,
  segmentBytes: 256 * 1024,
  cacheBytes: 1_000_000,
};

class Application {
  private readonly bus;
  private readonly client;
  private readonly watchClient;
  private readonly inbox: string;
  private readonly onResponse = new Map<string, (problem: string | undefined) => void>();
  private requestCount = 0;

  constructor(mesh: CountingMesh, server: string) {
    const process = new SimProcess(`application@${server}`, mesh.world, { rate: 1, wallOffsetMs: 0 });
    const bus = mesh.connect(process.name, process);
    const ports = { clock: process.clock, random: mesh.world.fork() };
    this.bus = bus;
    this.client = connectRequests(bus, { ...ports, prefix });
    this.watchClient = new WatchClient({ ...ports, bus, keyClient: this.client, prefix: async () => prefix });
    this.inbox = bus.newInbox();
    bus.subscribe('client', `${this.inbox}.*`, ({ subject, headers, noResponders }) => {
      this.onResponse.get(subject)?.(noResponders ? 'no responders' : headers?.['Nats-Service-Error']);
      this.onResponse.delete(subject);
    });
  }

  /** A plain NATS request. */
  request(operation: 'get' | 'put', key: string): Promise<void> {
    const replyTo = `${this.inbox}.${this.requestCount++}`;
    const payload = operation === 'put' ? value : Buffer.alloc(0);
    this.bus.publish('client', `${prefix}.${operation}.default.${key}`, payload, { replyTo });
    return new Promise((resolve, reject) => {
      this.onResponse.set(replyTo, (problem) => (problem ? reject(new Error(`${key}: ${problem}`)) : resolve()));
    });
  }

  /** The client sends the calls of one turn as one batch. */
  putAll(keys: readonly string[]): Promise<unknown> {
    return Promise.all(keys.map((key) => this.client.put('default', key, value)));
  }

  /** Follows the changes of a key that is never written. */
  async watch(): Promise<never> {
    const keys = { bucket: 'default', prefix: Buffer.from('watched'), isExact: true };
    const reader = this.watchClient.openReader(keys, undefined);
    for (;;) await reader.next();
  }
}

export class TrafficCluster {
  readonly world = new SimWorld(1);
  readonly mesh = new CountingMesh(this.world);
  readonly cluster: SimCluster;
  readonly applications: readonly Application[];

  constructor(nodes: number, shards: number) {
    const { world, mesh } = this;
    const onServing = ({ services, endpoint }: SimNode): void => {
      const ports = { jetstreamDefault: true, connectLeaf: () => endpoint && new SimLeaf(mesh, endpoint) };
      services?.start(ports).catch((error: unknown) => world.fail(error));
    };
    const options = { founders: nodes, spares: 0, shards, replication: 3, settings, network: mesh, onServing };
    this.cluster = new SimCluster(
      world,
      { ...options, nodePrefix: 'ringraft-', management: { rebalance: false } },
      () => {},
    );
    // The founding placement stays, although the manager would improve it.
    this.cluster.wasShardMoved = true;
    world.afterEvent = () => {};
    this.applications = this.cluster.founders.map(({ id }) => new Application(mesh, id));
  }

  /** The nodes start at once, because a founding node polls all others until the last one runs. */
  async start(): Promise<void> {
    for (const node of this.cluster.founders) node.start();
    await this.untilServing();
  }

  /** Waits until every node serves requests with the newest map, and leads the shards that it should. */
  untilServing(): Promise<void> {
    const isServing = ({ id, host, services }: SimNode): boolean => {
      if (host === undefined || services?.running === undefined) return false;
      const map = host.localMap.current;
      const ledCount = [...host.replicas()].filter(({ raft }) => raft.isLeader).length;
      const preferredCount = [map.system, ...map.shards].filter((shard) => shard?.replicas[0]?.nodeId === id).length;
      return featureLevelOf(map) === newestFeatureLevel && ledCount === preferredCount;
    };
    const isSettled = (): boolean => this.cluster.unsettledReason() === undefined;
    return this.until(this.world.throttle(100, () => this.cluster.founders.every(isServing) && isSettled()));
  }

  async connectAdministrator(): Promise<{ manage(request: ManagerRequest): Promise<unknown> }> {
    const { world, mesh: network } = this;
    const name = `kvctl@${this.cluster.founders[0]?.id}`;
    const client = new ScenarioClient({ world, network, name, clientNumber: 1, timeoutMs: 20_000, nextStamp: () => 0 });
    await this.wait(client.connect());
    return { manage: (request) => this.wait(client.raw.admin.manage(request, 20_000)) };
  }

  runFor(ms: number): Promise<void> {
    return this.world.runUntil(this.world.nowMs + ms);
  }

  async wait<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => {
      isSettled = true;
    };
    promise.then(onSettled, onSettled);
    await this.until(() => isSettled);
    return promise;
  }

  private async until(condition: () => boolean): Promise<void> {
    await this.world.runUntil(this.world.nowMs + maxWaitMs, condition);
    if (!condition()) throw new Error(`the cluster has made no progress in ${maxWaitMs} ms: ${condition}`);
  }
}
