/**
 * One seeded run of a self-managed cluster. Under load, nodes join, leave, crash and return, admin commands move
 * shards, and all faults of `simulation.ts` occur. Then the faults are healed: the cluster must settle and converge,
 * and the history must be linearizable.
 */
import { crc32 } from 'node:zlib';
import { messageOf } from '../../src/base/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import { leaderlessShards, type ManagerRequest, type MapBucket } from '../../src/protocol/wire/index.js';
import type { OperationRecord } from '../harness/checker/index.js';
import { assertLinearizable, checkLeases, engineDelayMs } from './agreement.js';
import { Violation } from './checks.js';
import { drawClusterFaults } from './cluster-faults.js';
import { ClusterOrders } from './cluster-orders.js';
import { drawNodeSettings, leadersOf } from './cluster-settings.js';
import { clusterKinds, type Fault, type FaultKind, faultKinds } from './faults.js';
import { FullNode } from './full-node.js';
import { Injection } from './injection.js';
import { drawBuckets, wishesOf } from './leaderless-buckets.js';
import { LeaderlessLoad } from './leaderless-load.js';
import { LeaderlessWatchers } from './leaderless-watchers.js';
import { Life } from './life.js';
import type { RunOptions, RunResult } from './run.js';
import { ScenarioClient } from './scenario-client.js';
import { ServingWatches } from './serving-watches.js';
import { clusterBucket, SimCluster } from './sim-cluster.js';
import { bucketsOf, companyOf, SplitLoad, withSplits } from './split-load.js';
import { noTransactions } from './transaction-load.js';
import { noWatches } from './watch-load.js';
import { Workload } from './workload.js';
import { World } from './world.js';

/** Group membership changes only through the cluster map here. */
export const usualClusterKinds: readonly FaultKind[] = [
  ...faultKinds.filter((kind) => kind !== 'membership'),
  ...clusterKinds,
];

const recoveryMs = 120_000;
const orderTimeoutMs = 3000;

export async function runClusterSeed(seed: number, options: RunOptions = {}): Promise<RunResult> {
  await initHash();
  return new ClusterSimulation(seed, options).run();
}

class ClusterSimulation {
  private readonly world: World;
  private readonly cluster: SimCluster;
  private readonly workloads: Workload[] = [];
  private readonly leaderless: LeaderlessLoad | undefined;
  private readonly serving: ServingWatches | undefined;
  private readonly mergingWatchers: LeaderlessWatchers | undefined;
  private readonly splitLoad: SplitLoad | undefined;
  private readonly administrator: ScenarioClient;
  private readonly orders: ClusterOrders;
  private readonly injection: Injection;
  private readonly faults: readonly Fault[];
  private readonly faultsEndMs: number;
  private readonly fullNode: FullNode | undefined;
  private elections = 0;
  private stamp = 0;
  private isOver = false;

  constructor(
    private readonly seed: number,
    private readonly options: RunOptions,
  ) {
    const world = new World(seed);
    this.world = world;
    const trace: ClusterSimulation['trace'] = (node, what, fields) => this.trace(node, what, fields);
    const settings = drawNodeSettings(world, options.hasValueFiles);
    const founders = world.pick([3, 3, 4, 5]);
    const company = options.hasSplits === true ? companyOf(seed) : undefined;
    const buckets = options.isLeaderless === true || company === 'leaderless' ? drawBuckets(world) : [];
    const cluster = new SimCluster(
      world,
      {
        founders,
        spares: world.between(1, 3),
        shards: world.pick(company === undefined ? [2, 3, 5] : [1, 2, 3]),
        replication: 3,
        settings,
        management: {
          downAfterMs: world.pick([1500, 3000, 6000]),
          maxMoves: world.pick([1, 2, 4]),
          ...leadersOf(seed),
        },
        gossip: { periodMs: world.pick([250, 500]), pingTimeoutMs: 100 },
        buckets: [...wishesOf(buckets), ...bucketsOf(company)],
        onServing: (node) => this.splitLoad?.moveIn(node),
      },
      trace,
    );
    this.cluster = cluster;
    for (const node of cluster.spares) node.isRetired = true;
    cluster.onElection = (node, shardId, term) => {
      this.elections++;
      checkLeases(cluster.nodes, node, shardId, term);
      this.injection.onElection(node);
    };
    const clients = Array.from({ length: world.between(1, 2) }, (_, at) => `c${at + 1}`);
    // The critical phase of a split lasts only milliseconds.
    this.faultsEndMs = world.pick(company === undefined ? [5000, 10_000, 20_000] : [4000, 6000]);
    const thinkMs = world.pick(company === undefined ? [60, 200, 500] : [15, 60, 200]);
    const nextStamp = (): number => this.stamp++;
    clients.forEach((name, at) => {
      const life = new Life(name, world, { rate: 1, wallOffsetMs: 0 });
      const bus = cluster.network.connect(name, life);
      const keys = world.pick([3, 8]);
      const usual = { cluster: 'sim', bucket: clusterBucket.name, keys, concurrency: world.between(1, 3), thinkMs };
      const workloadOptions = {
        ...usual,
        leaseShare: world.pick([0, 0.3, 1]),
        quorumShare: world.pick([0, 0.3]),
        oneShare: world.pick([0, 0.2]),
        largeShare: world.pick([0.1, 0.7]),
        timeoutMs: world.pick([1000, 3000]),
      };
      this.workloads.push(new Workload(at + 1, world, life, bus, workloadOptions, nextStamp));
    });
    this.administrator = new ScenarioClient({
      world,
      network: cluster.network,
      name: 'admin',
      number: 99,
      timeoutMs: orderTimeoutMs,
      nextStamp,
    });
    this.orders = new ClusterOrders({
      cluster,
      order: (request) => this.order(request),
      faults: () => this.faults,
      maySpare: (node) => this.leaderless?.maySpare(node) !== false,
    });
    this.injection = new Injection({
      world,
      network: cluster.network,
      nodes: cluster.nodes,
      clients: [...clients, 'admin'],
      trace,
      ...this.orders.forInjection,
    });
    if (buckets.length > 0 && company !== undefined && world.chance(0.5)) {
      this.serving = new ServingWatches(world);
      this.mergingWatchers = new LeaderlessWatchers({ world, serving: this.serving, buckets, trace });
    }
    if (buckets.length > 0) this.leaderless = this.loadOf(buckets);
    if (company !== undefined) this.splitLoad = new SplitLoad(company, world, cluster, trace, this.serving);
    const kinds = options.kinds ?? usualClusterKinds;
    const plan = { untilMs: this.faultsEndMs, nodes: cluster.nodes.length, isDense: options.isDense === true };
    // Nodes of the first release have neither leaderless buckets nor splits.
    const isNew = buckets.length > 0 || company !== undefined;
    const others = drawClusterFaults(world, {
      ...plan,
      kinds: isNew ? kinds.filter((kind) => kind !== 'update') : kinds,
    });
    const drawn = company === undefined ? others : withSplits(world, others, plan);
    this.faults = options.faults ?? drawn;
    const lastSpare = cluster.spares.at(-1);
    if (seed % 4 === 3 && buckets.length === 0 && kinds.includes('full-disk') && lastSpare !== undefined) {
      this.fullNode = new FullNode(cluster, lastSpare);
      world.at(this.faultsEndMs / 4, () => this.fullNode?.join());
    }
    world.vary(options.variant);
    if (this.faults.some(({ kind }) => kind === 'update')) {
      // All nodes start with the old version, or all except the first few.
      cluster.nodes.forEach((node, at) => void node.install(at >= seed % 4));
    }
  }

  private loadOf(buckets: readonly MapBucket[]): LeaderlessLoad {
    const { world, cluster } = this;
    // A split takes milliseconds, and needs keys in both halves.
    const load = this.options.hasSplits
      ? {
          clients: world.between(2, 4),
          keys: world.pick([3, 6]),
          thinkMs: world.pick([10, 40]),
          areLasting: this.serving !== undefined,
        }
      : { clients: world.between(1, 3), keys: world.pick([1, 3]), thinkMs: world.pick([60, 200, 500]) };
    const leaderless = new LeaderlessLoad(
      {
        world,
        nodes: () => cluster.nodes.filter((node) => !cluster.dead.has(node)),
        members: () => cluster.members,
        map: () => ({ ...cluster.map, shards: leaderlessShards(cluster.map) }),
        buckets,
        trace: (node, what, fields) => this.trace(node, what, fields),
      },
      load,
    );
    const { afterEvent } = world;
    world.afterEvent = (process) => {
      afterEvent(process);
      const node = cluster.nodes.find(({ id }) => id === process);
      if (node !== undefined) leaderless.observe(node);
    };
    return leaderless;
  }

  private trace(node: string, what: string, fields: Readonly<Record<string, unknown>> = {}): void {
    const { world } = this;
    world.note(crc32(node + what));
    this.options.onTrace?.(`${world.nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${what} ${JSON.stringify(fields)}`);
  }

  private order(request: ManagerRequest): void {
    if (!this.isConnected) return;
    this.administrator.raw.manage(request, orderTimeoutMs).catch(() => {});
  }

  private isConnected = false;

  private prepareLoad(): void {
    const order = this.splitLoad?.orderFor(this.cluster.map);
    if (order === undefined || this.isOver) return;
    this.order(order);
    this.world.at(300, () => this.prepareLoad());
  }

  private connect(): void {
    this.administrator.connect().then(
      () => {
        this.isConnected = true;
        this.prepareLoad();
      },
      () => {
        if (!this.isOver) this.world.at(100, () => this.connect());
      },
    );
  }

  async run(): Promise<RunResult> {
    const error = await this.findFailure();
    this.leaderless?.close();
    this.mergingWatchers?.close();
    this.splitLoad?.watches?.close();
    let failure: RunResult['failure'];
    if (error !== undefined) {
      const check = error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error';
      failure = { check, message: messageOf(error) };
      this.options.onTrace?.(`FAILED ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
    }
    const counts = { ok: 0, refused: 0, failed: 0, unknown: 0, proven: 0, aged: 0 };
    for (const workload of this.workloads) {
      for (const name of ['ok', 'refused', 'failed', 'unknown', 'proven', 'aged'] as const)
        counts[name] += workload.counts[name];
    }
    const sum = (name: string): number =>
      this.cluster.nodes.reduce((total, { host }) => total + (host?.status.counters[name] ?? 0), 0);
    return {
      seed: this.seed,
      failure,
      faults: this.faults,
      injected: Object.fromEntries(this.injection.injected),
      operations: counts,
      checked: this.history.length,
      elections: this.elections,
      entriesReadBack: sum('catchUpEntriesRead'),
      snapshots: sum('snapshotsInstalled'),
      configurations: this.cluster.checks.configurations,
      repairs: sum('replicasRebuilt'),
      mapChanges: this.cluster.truth.changes.length,
      splits: this.cluster.checks.splits,
      valueFiles: this.cluster.nodes.reduce((sum, { machine }) => sum + machine.values.counts.removed, 0),
      transactions: this.splitLoad?.transactions?.counts ?? noTransactions,
      leaderless: this.leaderless?.counts ?? { writes: 0, reads: 0 },
      watches: this.splitLoad?.watches?.counts ?? noWatches,
      indexChecks: 0,
      events: this.world.events,
      virtualMs: Math.round(this.world.nowMs),
      digest: this.world.digest,
      history: this.history,
    };
  }

  /** The first failure. A safety violation takes precedence over a failure to recover. */
  private async findFailure(): Promise<unknown> {
    let failure: unknown;
    try {
      await this.underFaults();
      await this.recover();
    } catch (error) {
      failure = error;
    }
    if (failure !== undefined && !(failure instanceof Violation && failure.check === 'liveness')) return failure;
    try {
      assertLinearizable(this.history);
    } catch (error) {
      return error;
    }
    return failure;
  }

  private get history(): OperationRecord[] {
    return this.workloads.flatMap((workload) => workload.history);
  }

  private async underFaults(): Promise<void> {
    const { world, cluster } = this;
    const delays = this.splitLoad === undefined ? [0, 50, 4000] : [0, 50];
    for (const node of cluster.founders) world.at(world.pick(delays) * world.fraction(), () => node.start());
    this.splitLoad?.start();
    for (const workload of this.workloads) workload.start();
    this.leaderless?.start();
    this.mergingWatchers?.start();
    this.connect();
    this.injection.plan(this.faults);
    await world.runUntil(this.faultsEndMs);
  }

  /** Ends the faults and admin commands. The cluster must settle, serve requests, and converge byte for byte. */
  private async recover(): Promise<void> {
    const { world, cluster } = this;
    this.isOver = true;
    this.trace('fault', 'all faults end');
    for (const node of cluster.nodes.filter(({ isOld }) => isOld)) {
      node.install(false);
      if (node.isUp) node.crash(false);
    }
    this.injection.heal();
    const endMs = world.nowMs + recoveryMs;
    await this.until(() => this.workloads.every(({ isConnected }) => isConnected), endMs, 'clients find the cluster');
    await world.runUntil(world.nowMs + 500);
    for (const workload of this.workloads) workload.stop();
    this.leaderless?.clients.stop();
    const transactions = this.splitLoad?.transactions;
    transactions?.stop();
    const isIdle = (): boolean => transactions?.isIdle !== false && this.workloads.every((workload) => workload.isIdle);
    await this.until(isIdle, endMs, 'clients are answered');
    this.orders.makeSpace();
    this.splitLoad?.watches?.stopWriting();
    const { fullNode } = this;
    if (fullNode !== undefined) {
      await this.until(() => fullNode.isBypassed, endMs, 'all replicas are on nodes with free space');
      fullNode.freeSpace();
    }
    await this.until(() => cluster.whatIsLeft() === undefined, endMs, 'the cluster comes to rest');
    await this.splitLoad?.judge();
    let readsLeft = this.workloads.length;
    for (const workload of this.workloads) {
      workload.readAll().then(
        () => {
          readsLeft--;
        },
        (error: unknown) => world.fail(new Violation('liveness', `a client cannot read: ${messageOf(error)}`)),
      );
    }
    await this.until(() => readsLeft === 0 && cluster.whatIsLeft() === undefined, endMs, 'clients read, and rest');
    // Let the applied entries reach the engine. An admin command or a returning node may unsettle the cluster
    // meanwhile.
    do {
      await this.until(() => cluster.whatIsLeft() === undefined, endMs, 'the cluster stays at rest');
      await world.runUntil(world.nowMs + engineDelayMs);
    } while (cluster.whatIsLeft() !== undefined);
    cluster.compareStates();
    cluster.checkLoads();
    await this.leaderless?.judge(endMs);
    await this.mergingWatchers?.judge();
  }

  private async until(condition: () => boolean, endMs: number, what: string): Promise<void> {
    let nextLookMs = 0;
    let isMet = false;
    const look = (): boolean => {
      if (this.world.nowMs >= nextLookMs) {
        nextLookMs = this.world.nowMs + 50;
        isMet = condition();
      }
      return isMet;
    };
    await this.world.runUntil(endMs, look);
    if (condition()) return;
    const left = this.cluster.whatIsLeft() ?? 'the cluster is at rest';
    throw new Violation(
      'liveness',
      `${recoveryMs} ms after the last fault: ${what}; ${left}${this.cluster.describe()}`,
    );
  }
}
