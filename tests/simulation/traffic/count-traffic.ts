/** Takes a simulated cluster through loads and events, and counts what its busiest node, manager and busiest server handle. */
import { initHash } from '../../../src/protocol/ring/index.js';
import type { SimNode } from '../world/sim-node.js';
import type { Count, CountsByKind, MeshCounts } from './counting-mesh.js';
import { TrafficCluster } from './traffic-cluster.js';

export type TrafficOptions = {
  readonly nodes: number;
  readonly shards: number;
  /** The requests per second for each node. */
  readonly rate: number;
  /** The situations to count. By default all. */
  readonly only?: readonly string[];
};

/** What is counted beside the idle cluster. */
export const situations = [
  'gets',
  'puts',
  'batches',
  'map-change',
  'restart',
  'crash',
  'partition',
  'watches',
  'leaderless',
] as const;
export const trafficRoles = ['node', 'manager', 'server'] as const;
/** The highest count of any process in the role: for `all` messages together, and for each kind. */
type PeakCounts = Readonly<Record<string, Count>>;
type SituationTraffic = Readonly<Record<(typeof trafficRoles)[number], PeakCounts>> & {
  /** What one request adds to the counts of all nodes together. */
  readonly operation?: Count;
};
/** The counts of a state are per second. Those of an event are what it adds to an idle cluster. */
export type ClusterTraffic = Readonly<Record<string, SituationTraffic>>;

const batchSize = 16;
const keysPerShard = 4;
/** Within this time groups quiesce, and their links become sparse. */
const settleMs = 1800;
/** How long a load runs before it is counted. A write keeps its group awake for a second. */
const loadLeadMs = 1000;
const windowMs = 1000;
/** Long enough for elections, and for the nodes to find connections silent. */
const faultMs = 2500;

const mapCounts = (counts: CountsByKind, change: (count: number, kind: string, unit: keyof Count) => number) =>
  new Map(
    [...counts].map(([kind, { messages, bytes }]) => [
      kind,
      { messages: change(messages, kind, 'messages'), bytes: change(bytes, kind, 'bytes') },
    ]),
  );

function sumOf(counts: Iterable<Count>): Count {
  const sum = { messages: 0, bytes: 0 };
  for (const { messages, bytes } of counts) {
    sum.messages += messages;
    sum.bytes += bytes;
  }
  return sum;
}

function peaksOf(processes: Iterable<CountsByKind>): PeakCounts {
  const peaks: Record<string, Count> = {};
  for (const byKind of processes) {
    for (const [kind, { messages, bytes }] of [['all', sumOf(byKind.values())] as const, ...byKind]) {
      const peak = peaks[kind] ?? { messages: 0, bytes: 0 };
      peaks[kind] = { messages: Math.max(peak.messages, messages), bytes: Math.max(peak.bytes, bytes) };
    }
  }
  return peaks;
}

const totalOf = ({ nodes }: MeshCounts): Count => sumOf([...nodes.values()].flatMap((byKind) => [...byKind.values()]));

class TrafficCounter {
  readonly traffic: Record<string, SituationTraffic> = {};
  readonly keys: readonly string[];
  private idle: MeshCounts = { nodes: new Map(), servers: new Map() };

  constructor(
    private readonly s: TrafficCluster,
    private readonly options: TrafficOptions,
  ) {
    this.keys = Array.from({ length: keysPerShard * options.shards }, (_, index) => `key-${index}`);
  }

  private wants(name: string): boolean {
    return this.options.only?.includes(name) ?? true;
  }

  private record(name: string, { nodes, servers }: MeshCounts, operation?: Count): void {
    this.traffic[name] = {
      node: peaksOf(nodes.values()),
      manager: peaksOf([nodes.get(this.s.cluster.manager.name) ?? new Map()]),
      server: peaksOf(servers.values()),
      ...(operation && { operation }),
    };
  }

  private countWindow(): Promise<MeshCounts> {
    return this.s.mesh.count(() => this.s.runFor(windowMs));
  }

  async countIdle(): Promise<void> {
    await this.s.runFor(settleMs);
    this.idle = await this.countWindow();
    this.record('idle', this.idle);
  }

  async countState(name: string, enter: () => unknown): Promise<void> {
    if (!this.wants(name)) return;
    await enter();
    await this.s.runFor(settleMs);
    this.record(name, await this.countWindow());
  }

  /** The requests come at random times, from random applications. */
  async countLoad(name: string, keysPerRequest: number, request: LoadRequest): Promise<void> {
    if (!this.wants(name)) return;
    const { s } = this;
    const { world } = s;
    const perWindow = Math.ceil((this.options.rate * this.options.nodes) / keysPerRequest);
    const send = async (): Promise<void> => {
      await world.sleep(world.fraction() * (loadLeadMs + windowMs));
      const requestKeys = Array.from({ length: keysPerRequest }, () => world.pick(this.keys));
      await request(world.pick(s.applications), requestKeys);
    };
    const requests = Promise.all(Array.from({ length: perWindow * (1 + loadLeadMs / windowMs) }, send));
    requests.catch((error: unknown) => world.fail(error));
    await s.runFor(loadLeadMs);
    const counts = await this.countWindow();
    const [total, idle] = [totalOf(counts), totalOf(this.idle)];
    const perOperation = (unit: keyof Count): number => (total[unit] - idle[unit]) / perWindow;
    this.record(name, counts, { messages: perOperation('messages'), bytes: perOperation('bytes') });
    await s.wait(requests);
  }

  async countEvent(name: string, event: () => Promise<unknown>): Promise<void> {
    if (!this.wants(name)) return;
    const { s } = this;
    const startMs = s.world.nowMs;
    const { nodes, servers } = await s.mesh.count(async () => {
      await event();
      await s.runFor(settleMs);
    });
    const windows = (s.world.nowMs - startMs) / windowMs;
    const withoutIdle = (counts: MeshCounts['nodes'], idle: MeshCounts['nodes']) =>
      new Map(
        [...counts].map(([process, byKind]) => {
          const idleCount = (kind: string, unit: keyof Count) => idle.get(process)?.get(kind)?.[unit] ?? 0;
          return [process, mapCounts(byKind, (n, kind, unit) => Math.max(0, n - windows * idleCount(kind, unit)))];
        }),
      );
    this.record(name, { nodes: withoutIdle(nodes, this.idle.nodes), servers: withoutIdle(servers, this.idle.servers) });
  }
}

type LoadRequest = (application: TrafficCluster['applications'][number], keys: string[]) => Promise<unknown>;

async function restart(s: TrafficCluster, node: SimNode, stop: () => Promise<void>): Promise<void> {
  await stop();
  node.start();
  await s.untilServing();
}

/** Cuts off a third of the nodes, but no replica of the system shard. NATS does not notice. */
async function partition(s: TrafficCluster, candidates: readonly SimNode[]): Promise<void> {
  const { founders } = s.cluster;
  const minority = candidates.slice(0, founders.length / 3);
  for (const inside of minority) {
    for (const outside of founders.filter((node) => !minority.includes(node))) {
      s.mesh.cutLink(inside.name, outside.name, Number.POSITIVE_INFINITY);
      s.mesh.cutLink(outside.name, inside.name, Number.POSITIVE_INFINITY);
    }
  }
  await s.runFor(faultMs);
  s.mesh.healAllLinks();
  await s.untilServing();
}

export async function countTraffic(options: TrafficOptions): Promise<ClusterTraffic> {
  await initHash();
  const s = new TrafficCluster(options.nodes, options.shards);
  const counter = new TrafficCounter(s, options);
  await s.start();
  const administrator = await s.connectAdministrator();
  await s.wait(s.world.pick(s.applications).putAll(counter.keys));
  await counter.countIdle();
  const { founders, map } = s.cluster;
  const workers = founders.filter(({ id }) => !map.system?.replicas.some(({ nodeId }) => nodeId === id));
  const node = workers[0] ?? (founders[0] as SimNode);
  await counter.countLoad('gets', 1, (application, [key = '']) => application.request('get', key));
  await counter.countLoad('puts', 1, (application, [key = '']) => application.request('put', key));
  await counter.countLoad('batches', batchSize, (application, keys) => application.putAll(keys));
  await s.runFor(settleMs);
  await counter.countEvent('map-change', () => administrator.manage({ op: 'createBucket', name: 'other' }));
  await counter.countEvent('restart', () => restart(s, node, () => s.wait(node.stop())));
  await counter.countEvent('crash', () =>
    restart(s, node, () => {
      node.crash(false);
      return s.runFor(faultMs);
    }),
  );
  await counter.countEvent('partition', () => partition(s, workers));
  await counter.countState('watches', () => {
    for (const application of s.applications) application.watch().catch((error: unknown) => s.world.fail(error));
  });
  await counter.countState('leaderless', () =>
    administrator.manage({ op: 'createBucket', name: 'leaderless', mode: 'leaderless' }),
  );
  return counter.traffic;
}
