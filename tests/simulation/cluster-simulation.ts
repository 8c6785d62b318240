/**
 * The simulation of a self-managed cluster. Under load, nodes join, leave, crash and return, admin commands move
 * shards, and all faults of `host-simulation.ts` occur. Then the faults are healed: the cluster must settle and converge,
 * and the history must be linearizable.
 */
import { lowestServedLevel } from '../../src/base/index.js';
import { leaderlessShards, type ManagerRequest, type MapBucket } from '../../src/protocol/wire/index.js';
import { checkLeases, engineDelayMs, runUntilMet } from './checkers/convergence.js';
import { countClusterWork, type SimContext, type Simulation } from './driver.js';
import { drawNodeSettings, leadersSettingOf, tinySessionLimits } from './node-settings.js';
import type { SimRunCounts } from './run.js';
import { ScenarioClient } from './scenarios/scenario-client.js';
import { HotKeyLoad } from './workloads/hot-key-load.js';
import { bucketRequestsOf, drawBuckets } from './workloads/leaderless-buckets.js';
import { LeaderlessLoad } from './workloads/leaderless-load.js';
import { LeaderlessWatchers } from './workloads/leaderless-watchers.js';
import {
  nextIndexCommand,
  type SplitWorkloadKind,
  splitBucketsOf,
  splitWorkloadOf,
  withSplits,
} from './workloads/split-load.js';
import { TransactionLoad } from './workloads/transaction-load.js';
import { WatchLoad } from './workloads/watch-load.js';
import { WorkloadSet } from './workloads/workload.js';
import { ClusterFaultInjector } from './world/faults/cluster-fault-injector.js';
import { drawClusterFaults } from './world/faults/cluster-faults.js';
import { FaultInjector } from './world/faults/fault-injector.js';
import { clusterFaultKinds, type FaultKind, faultKinds, type SimFault } from './world/faults/faults.js';
import { FullNode } from './world/faults/full-node.js';
import { clusterBucket, SimCluster } from './world/sim-cluster.js';
import type { SimNodeSettings } from './world/sim-node.js';
import { WatchServices } from './world/watch-services.js';

/** Group membership changes only through the cluster map here. */
export const defaultClusterKinds: readonly FaultKind[] = [
  ...faultKinds.filter((kind) => kind !== 'membership'),
  ...clusterFaultKinds,
];

/** Whether the cluster is held at the level of the previous release, until the fault `update` or the end of the faults. */
export const holdsLevel = (seed: number): boolean => seed % 5 < 2;

const maxRecoveryMs = 120_000;
const commandTimeoutMs = 3000;

export class ClusterSimulation implements Simulation {
  readonly faults: readonly SimFault[];
  readonly workloads: WorkloadSet;
  /** Undefined in a run without splits. */
  private readonly splitWorkload: SplitWorkloadKind | undefined;
  private readonly leaderlessBuckets: readonly MapBucket[];
  private readonly cluster: SimCluster;
  private readonly hotKeys: HotKeyLoad;
  private leaderless: LeaderlessLoad | undefined;
  private watches: WatchLoad | undefined;
  private readonly administrator: ScenarioClient;
  private readonly clusterFaults: ClusterFaultInjector;
  private readonly injector: FaultInjector;
  private readonly faultsEndMs: number;
  private fullNode: FullNode | undefined;
  private isConnected = false;
  private isRecovering = false;

  constructor(private readonly context: SimContext) {
    const { world, options, trace } = context;
    const settings = {
      ...drawNodeSettings(world, options.hasValueFiles),
      ...(options.hasSplits && world.seed % 2 === 0 ? { sessions: tinySessionLimits } : {}),
    };
    const founders = world.pick([3, 3, 4, 5]);
    this.splitWorkload = options.hasSplits ? splitWorkloadOf(world.seed) : undefined;
    this.leaderlessBuckets = options.isLeaderless || this.splitWorkload === 'leaderless' ? drawBuckets(world) : [];
    const cluster = this.createCluster(founders, settings);
    this.cluster = cluster;
    const clients = Array.from({ length: world.between(1, 2) }, (_, index) => `c${index + 1}`);
    // The critical phase of a split lasts only milliseconds.
    this.faultsEndMs = world.pick(options.hasSplits ? [4000, 6000] : [5000, 10_000, 20_000]);
    this.hotKeys = this.createHotKeyLoad(clients);
    this.administrator = new ScenarioClient({
      world,
      network: cluster.network,
      name: 'admin',
      clientNumber: 99,
      timeoutMs: commandTimeoutMs,
      nextStamp: this.hotKeys.nextStamp,
    });
    this.clusterFaults = new ClusterFaultInjector({
      cluster,
      sendCommand: (request) => this.sendCommand(request),
      faults: () => this.faults,
      canLoseNode: (node) => this.leaderless?.canLoseNode(node) !== false,
    });
    this.injector = new FaultInjector({
      world,
      network: cluster.network,
      nodes: cluster.nodes,
      clients: [...clients, 'admin'],
      trace,
      ...this.clusterFaults.injectorHooks,
    });
    this.workloads = this.createWorkloads();
    const { afterEvent } = world;
    world.afterEvent = (processName) => {
      afterEvent(processName);
      const node = cluster.nodes.find(({ id }) => id === processName);
      if (node !== undefined) this.workloads.observe(node);
    };
    const drawnFaults = this.drawFaults();
    this.faults = options.faults ?? drawnFaults;
    world.applyVariant(options.variant);
  }

  private createCluster(founders: number, settings: SimNodeSettings): SimCluster {
    const { world, options, trace } = this.context;
    const cluster = new SimCluster(
      world,
      {
        founders,
        spares: world.between(1, 3),
        shards: world.pick(options.hasSplits ? [1, 2, 3] : [2, 3, 5]),
        replication: 3,
        settings,
        management: {
          downAfterMs: world.pick([1500, 3000, 6000]),
          maxMoves: world.pick([1, 2, 4]),
          ...leadersSettingOf(world.seed),
          ...(holdsLevel(world.seed) && { level: lowestServedLevel }),
        },
        gossip: { periodMs: world.pick([250, 500]), pingTimeoutMs: 100 },
        buckets: [...bucketRequestsOf(this.leaderlessBuckets), ...splitBucketsOf(this.splitWorkload)],
        onServing: (node) => this.workloads.startOn(node),
      },
      trace,
    );
    for (const node of cluster.spares) node.isRetired = true;
    cluster.onElection = (node, shardId, term) => {
      checkLeases(cluster.nodes, node, shardId, term);
      this.injector.onElection(node);
    };
    return cluster;
  }

  private createHotKeyLoad(clients: readonly string[]): HotKeyLoad {
    const { world, options } = this.context;
    const load = new HotKeyLoad(this.cluster.network, clusterBucket.name);
    const thinkMs = world.pick(options.hasSplits ? [15, 60, 200] : [60, 200, 500]);
    for (const name of clients) {
      load.addClient(name, () => ({
        thinkMs,
        keys: world.pick([3, 8]),
        concurrency: world.between(1, 3),
        leaseShare: world.pick([0, 0.3, 1]),
        quorumShare: world.pick([0, 0.3]),
        singleReplicaShare: world.pick([0, 0.2]),
        largeShare: world.pick([0.1, 0.7]),
        timeoutMs: world.pick([1000, 3000]),
      }));
    }
    return load;
  }

  private createWorkloads(): WorkloadSet {
    const { world, trace } = this.context;
    const { cluster, splitWorkload, leaderlessBuckets: buckets } = this;
    const { network } = cluster;
    const isLeaderlessWatched = buckets.length > 0 && splitWorkload !== undefined && world.chance(0.5);
    let watchServices = isLeaderlessWatched ? new WatchServices(world) : undefined;
    const leaderlessWatchers = watchServices && new LeaderlessWatchers({ world, watchServices, buckets, trace });
    if (buckets.length > 0) this.leaderless = this.createLeaderlessLoad(isLeaderlessWatched);
    const transactions =
      splitWorkload === 'transactions'
        ? new TransactionLoad({ world, network, nodes: () => cluster.members })
        : undefined;
    if (splitWorkload === 'watchers') {
      // A node can have only one watch service.
      watchServices ??= new WatchServices(world);
      this.watches = new WatchLoad({ world, network, watchServices, map: () => cluster.map, trace });
    }
    const { watches, hotKeys, leaderless } = this;
    return new WorkloadSet([watchServices, watches, transactions, hotKeys, leaderless, leaderlessWatchers]);
  }

  private createLeaderlessLoad(isWatched: boolean): LeaderlessLoad {
    const { world, options, trace } = this.context;
    const { cluster } = this;
    // A split takes milliseconds, and needs keys in both halves.
    const loadOptions = options.hasSplits
      ? { clients: world.between(2, 4), keys: world.pick([3, 6]), thinkMs: world.pick([10, 40]), hasNoTtls: isWatched }
      : { clients: world.between(1, 3), keys: world.pick([1, 3]), thinkMs: world.pick([60, 200, 500]) };
    return new LeaderlessLoad(
      {
        world,
        nodes: () => cluster.nodes.filter((node) => !cluster.deadNodes.has(node)),
        members: () => cluster.members,
        map: () => ({ ...cluster.map, shards: leaderlessShards(cluster.map) }),
        buckets: this.leaderlessBuckets,
        trace,
      },
      loadOptions,
    );
  }

  /** In some seeds this also schedules the join of a node whose disk stays full. */
  private drawFaults(): readonly SimFault[] {
    const { world, options } = this.context;
    const { cluster } = this;
    const kinds = options.kinds ?? defaultClusterKinds;
    const plan = { untilMs: this.faultsEndMs, nodes: cluster.nodes.length, isDense: options.isDense === true };
    const isLeaderless = this.leaderlessBuckets.length > 0;
    const otherFaults = drawClusterFaults(world, { ...plan, kinds });
    const faults = options.hasSplits ? withSplits(world, otherFaults, plan) : otherFaults;
    const lastSpare = cluster.spares.at(-1);
    if (world.seed % 4 === 3 && !isLeaderless && kinds.includes('full-disk') && lastSpare !== undefined) {
      this.fullNode = new FullNode(cluster, lastSpare);
      world.schedule(this.faultsEndMs / 4, () => this.fullNode?.join());
    }
    return faults;
  }

  private sendCommand(request: ManagerRequest): void {
    if (!this.isConnected) return;
    this.administrator.raw.admin.manage(request, commandTimeoutMs).catch(() => {});
  }

  private createUniqueIndex(): void {
    const command = nextIndexCommand(this.cluster.map);
    if (command === undefined || this.isRecovering) return;
    this.sendCommand(command);
    this.context.world.schedule(300, () => this.createUniqueIndex());
  }

  private connect(): void {
    this.administrator.connect().then(
      () => {
        this.isConnected = true;
        if (this.splitWorkload === 'transactions') this.createUniqueIndex();
      },
      () => {
        if (!this.isRecovering) this.context.world.schedule(100, () => this.connect());
      },
    );
  }

  get counts(): Partial<SimRunCounts> {
    return { ...countClusterWork([this.cluster]), injected: Object.fromEntries(this.injector.injectedCounts) };
  }

  async run(): Promise<void> {
    const { world, options } = this.context;
    const delays = options.hasSplits ? [0, 50] : [0, 50, 4000];
    for (const node of this.cluster.founders) world.schedule(world.pick(delays) * world.fraction(), () => node.start());
    this.workloads.start();
    this.connect();
    this.injector.schedule(this.faults);
    await world.runUntil(this.faultsEndMs);
    await this.recover();
  }

  /** Ends the faults and admin commands. The cluster must settle, serve requests, and converge byte for byte. */
  private async recover(): Promise<void> {
    const { world, trace } = this.context;
    const { cluster, workloads, hotKeys, fullNode } = this;
    this.isRecovering = true;
    trace('fault', 'all faults end');
    this.injector.heal();
    const endMs = world.nowMs + maxRecoveryMs;
    const until = (condition: () => boolean, description: string): Promise<void> => {
      const describe = (): string =>
        `${maxRecoveryMs} ms after the last fault: ${description}; ${cluster.describeWithReason()}`;
      return runUntilMet(world, endMs, condition, describe, 50);
    };
    const isSettled = (): boolean => cluster.unsettledReason() === undefined;
    await until(() => hotKeys.isConnected, 'clients find the cluster');
    await world.runUntil(world.nowMs + 500);
    workloads.stop();
    await until(() => workloads.isIdle, 'clients are answered');
    this.clusterFaults.unblockSettling();
    this.watches?.stopWriting();
    if (fullNode !== undefined) {
      await until(() => fullNode.isBypassed, 'all replicas are on nodes with free space');
      fullNode.freeSpace();
    }
    await until(isSettled, 'the cluster comes to rest');
    await workloads.check();
    const hasRead = hotKeys.startFinalReads();
    await until(() => hasRead() && isSettled(), 'clients read, and rest');
    // Let the applied entries reach the engine. An admin command or a returning node may unsettle the cluster
    // meanwhile.
    let restingEpoch: number;
    do {
      await until(isSettled, 'the cluster stays at rest');
      restingEpoch = cluster.map.epoch;
      await world.runUntil(world.nowMs + engineDelayMs);
    } while (!isSettled() || cluster.map.epoch !== restingEpoch);
    cluster.compareStates();
    cluster.checkLoads();
    await workloads.checkAtRest(endMs);
  }
}
