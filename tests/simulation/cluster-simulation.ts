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
import { assertLinearizable, checkLeases, engineDelayMs } from './checkers/convergence.js';
import { Violation } from './checkers/raft-checks.js';
import { drawNodeSettings, leadersSettingOf } from './cluster-settings.js';
import type { SimRunOptions, SimRunResult } from './run.js';
import { ScenarioClient } from './scenarios/scenario-client.js';
import { SimClientWorkload } from './workloads/client-workload.js';
import { bucketRequestsOf, drawBuckets } from './workloads/leaderless-buckets.js';
import { LeaderlessLoad } from './workloads/leaderless-load.js';
import { LeaderlessWatchers } from './workloads/leaderless-watchers.js';
import { SplitLoad, splitBucketsOf, splitWorkloadOf, withSplits } from './workloads/split-load.js';
import { zeroTransactionCounts } from './workloads/transaction-load.js';
import { zeroWatchCounts } from './workloads/watch-load.js';
import { ClusterFaultInjector } from './world/faults/cluster-fault-injector.js';
import { drawClusterFaults } from './world/faults/cluster-faults.js';
import { FaultInjector } from './world/faults/fault-injector.js';
import { clusterFaultKinds, type FaultKind, faultKinds, type SimFault } from './world/faults/faults.js';
import { FullNode } from './world/faults/full-node.js';
import { clusterBucket, SimCluster } from './world/sim-cluster.js';
import { SimProcess } from './world/sim-process.js';
import { WatchServices } from './world/watch-services.js';
import { SimWorld } from './world/world.js';

/** Group membership changes only through the cluster map here. */
export const defaultClusterKinds: readonly FaultKind[] = [
  ...faultKinds.filter((kind) => kind !== 'membership'),
  ...clusterFaultKinds,
];

const maxRecoveryMs = 120_000;
const commandTimeoutMs = 3000;

export async function runClusterSeed(seed: number, options: SimRunOptions = {}): Promise<SimRunResult> {
  await initHash();
  return new ClusterSimulation(seed, options).run();
}

class ClusterSimulation {
  private readonly world: SimWorld;
  private readonly cluster: SimCluster;
  private readonly workloads: SimClientWorkload[] = [];
  private readonly leaderless: LeaderlessLoad | undefined;
  private readonly watchServices: WatchServices | undefined;
  private readonly leaderlessWatchers: LeaderlessWatchers | undefined;
  private readonly splitLoad: SplitLoad | undefined;
  private readonly administrator: ScenarioClient;
  private readonly clusterFaults: ClusterFaultInjector;
  private readonly injector: FaultInjector;
  private readonly faults: readonly SimFault[];
  private readonly faultsEndMs: number;
  private readonly fullNode: FullNode | undefined;
  private elections = 0;
  private lastStamp = 0;
  private isRecovering = false;

  constructor(
    private readonly seed: number,
    private readonly options: SimRunOptions,
  ) {
    const world = new SimWorld(seed);
    this.world = world;
    const trace: ClusterSimulation['trace'] = (node, event, fields) => this.trace(node, event, fields);
    const settings = drawNodeSettings(world, options.hasValueFiles);
    const founders = world.pick([3, 3, 4, 5]);
    const splitWorkload = options.hasSplits === true ? splitWorkloadOf(seed) : undefined;
    const buckets = options.isLeaderless === true || splitWorkload === 'leaderless' ? drawBuckets(world) : [];
    const cluster = new SimCluster(
      world,
      {
        founders,
        spares: world.between(1, 3),
        shards: world.pick(splitWorkload === undefined ? [2, 3, 5] : [1, 2, 3]),
        replication: 3,
        settings,
        management: {
          downAfterMs: world.pick([1500, 3000, 6000]),
          maxMoves: world.pick([1, 2, 4]),
          ...leadersSettingOf(seed),
        },
        gossip: { periodMs: world.pick([250, 500]), pingTimeoutMs: 100 },
        buckets: [...bucketRequestsOf(buckets), ...splitBucketsOf(splitWorkload)],
        onServing: (node) => this.splitLoad?.startOn(node),
      },
      trace,
    );
    this.cluster = cluster;
    for (const node of cluster.spares) node.isRetired = true;
    cluster.onElection = (node, shardId, term) => {
      this.elections++;
      checkLeases(cluster.nodes, node, shardId, term);
      this.injector.onElection(node);
    };
    const clients = Array.from({ length: world.between(1, 2) }, (_, index) => `c${index + 1}`);
    // The critical phase of a split lasts only milliseconds.
    this.faultsEndMs = world.pick(splitWorkload === undefined ? [5000, 10_000, 20_000] : [4000, 6000]);
    const thinkMs = world.pick(splitWorkload === undefined ? [60, 200, 500] : [15, 60, 200]);
    const nextStamp = (): number => this.lastStamp++;
    clients.forEach((name, index) => {
      const process = new SimProcess(name, world, { rate: 1, wallOffsetMs: 0 });
      const bus = cluster.network.connect(name, process);
      const keys = world.pick([3, 8]);
      const defaults = { cluster: 'sim', bucket: clusterBucket.name, keys, concurrency: world.between(1, 3), thinkMs };
      const workloadOptions = {
        ...defaults,
        leaseShare: world.pick([0, 0.3, 1]),
        quorumShare: world.pick([0, 0.3]),
        singleReplicaShare: world.pick([0, 0.2]),
        largeShare: world.pick([0.1, 0.7]),
        timeoutMs: world.pick([1000, 3000]),
      };
      this.workloads.push(new SimClientWorkload(index + 1, world, process, bus, workloadOptions, nextStamp));
    });
    this.administrator = new ScenarioClient({
      world,
      network: cluster.network,
      name: 'admin',
      clientNumber: 99,
      timeoutMs: commandTimeoutMs,
      nextStamp,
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
    if (buckets.length > 0 && splitWorkload !== undefined && world.chance(0.5)) {
      this.watchServices = new WatchServices(world);
      this.leaderlessWatchers = new LeaderlessWatchers({ world, watchServices: this.watchServices, buckets, trace });
    }
    if (buckets.length > 0) this.leaderless = this.createLeaderlessLoad(buckets);
    if (splitWorkload !== undefined)
      this.splitLoad = new SplitLoad(splitWorkload, world, cluster, trace, this.watchServices);
    const kinds = options.kinds ?? defaultClusterKinds;
    const plan = { untilMs: this.faultsEndMs, nodes: cluster.nodes.length, isDense: options.isDense === true };
    // Nodes of the first release have neither leaderless buckets nor splits.
    const needsNewRelease = buckets.length > 0 || splitWorkload !== undefined;
    const otherFaults = drawClusterFaults(world, {
      ...plan,
      kinds: needsNewRelease ? kinds.filter((kind) => kind !== 'update') : kinds,
    });
    const drawnFaults = splitWorkload === undefined ? otherFaults : withSplits(world, otherFaults, plan);
    this.faults = options.faults ?? drawnFaults;
    const lastSpare = cluster.spares.at(-1);
    if (seed % 4 === 3 && buckets.length === 0 && kinds.includes('full-disk') && lastSpare !== undefined) {
      this.fullNode = new FullNode(cluster, lastSpare);
      world.schedule(this.faultsEndMs / 4, () => this.fullNode?.join());
    }
    world.applyVariant(options.variant);
    if (this.faults.some(({ kind }) => kind === 'update')) {
      // All nodes start with the old version, or all except the first few.
      cluster.nodes.forEach((node, index) => void node.installVersion(index >= seed % 4));
    }
  }

  private createLeaderlessLoad(buckets: readonly MapBucket[]): LeaderlessLoad {
    const { world, cluster } = this;
    // A split takes milliseconds, and needs keys in both halves.
    const loadOptions = this.options.hasSplits
      ? {
          clients: world.between(2, 4),
          keys: world.pick([3, 6]),
          thinkMs: world.pick([10, 40]),
          hasNoTtls: this.watchServices !== undefined,
        }
      : { clients: world.between(1, 3), keys: world.pick([1, 3]), thinkMs: world.pick([60, 200, 500]) };
    const leaderless = new LeaderlessLoad(
      {
        world,
        nodes: () => cluster.nodes.filter((node) => !cluster.deadNodes.has(node)),
        members: () => cluster.members,
        map: () => ({ ...cluster.map, shards: leaderlessShards(cluster.map) }),
        buckets,
        trace: (node, event, fields) => this.trace(node, event, fields),
      },
      loadOptions,
    );
    const { afterEvent } = world;
    world.afterEvent = (processName) => {
      afterEvent(processName);
      const node = cluster.nodes.find(({ id }) => id === processName);
      if (node !== undefined) leaderless.observe(node);
    };
    return leaderless;
  }

  private trace(node: string, event: string, fields: Readonly<Record<string, unknown>> = {}): void {
    const { world } = this;
    world.addToDigest(crc32(node + event));
    this.options.onTrace?.(
      `${world.nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${event} ${JSON.stringify(fields)}`,
    );
  }

  private sendCommand(request: ManagerRequest): void {
    if (!this.isConnected) return;
    this.administrator.raw.manage(request, commandTimeoutMs).catch(() => {});
  }

  private isConnected = false;

  private prepareLoad(): void {
    const command = this.splitLoad?.nextCommand(this.cluster.map);
    if (command === undefined || this.isRecovering) return;
    this.sendCommand(command);
    this.world.schedule(300, () => this.prepareLoad());
  }

  private connect(): void {
    this.administrator.connect().then(
      () => {
        this.isConnected = true;
        this.prepareLoad();
      },
      () => {
        if (!this.isRecovering) this.world.schedule(100, () => this.connect());
      },
    );
  }

  async run(): Promise<SimRunResult> {
    const error = await this.findFailure();
    this.leaderless?.close();
    this.leaderlessWatchers?.close();
    this.splitLoad?.watches?.close();
    let failure: SimRunResult['failure'];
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
    const counterTotal = (name: string): number =>
      this.cluster.nodes.reduce((total, { host }) => total + (host?.status.counters[name] ?? 0), 0);
    return {
      seed: this.seed,
      failure,
      faults: this.faults,
      injected: Object.fromEntries(this.injector.injectedCounts),
      operations: counts,
      checked: this.history.length,
      elections: this.elections,
      entriesReadBack: counterTotal('catchUpEntriesRead'),
      snapshots: counterTotal('snapshotsInstalled'),
      configurations: this.cluster.checks.configurationCount,
      repairs: counterTotal('replicasRebuilt'),
      mapChanges: this.cluster.clusterChecks.changes.length,
      splits: this.cluster.checks.splitCount,
      valueFiles: this.cluster.nodes.reduce((sum, { machine }) => sum + machine.valueDisk.counts.removed, 0),
      transactions: this.splitLoad?.transactions?.counts ?? zeroTransactionCounts,
      leaderless: this.leaderless?.counts ?? { writes: 0, reads: 0 },
      watches: this.splitLoad?.watches?.counts ?? zeroWatchCounts,
      indexChecks: 0,
      events: this.world.eventCount,
      virtualMs: Math.round(this.world.nowMs),
      digest: this.world.digest,
      history: this.history,
    };
  }

  /** The first failure. A safety violation takes precedence over a failure to recover. */
  private async findFailure(): Promise<unknown> {
    let failure: unknown;
    try {
      await this.runFaultPhase();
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

  private async runFaultPhase(): Promise<void> {
    const { world, cluster } = this;
    const delays = this.splitLoad === undefined ? [0, 50, 4000] : [0, 50];
    for (const node of cluster.founders) world.schedule(world.pick(delays) * world.fraction(), () => node.start());
    this.splitLoad?.start();
    for (const workload of this.workloads) workload.start();
    this.leaderless?.start();
    this.leaderlessWatchers?.start();
    this.connect();
    this.injector.schedule(this.faults);
    await world.runUntil(this.faultsEndMs);
  }

  /** Ends the faults and admin commands. The cluster must settle, serve requests, and converge byte for byte. */
  private async recover(): Promise<void> {
    const { world, cluster } = this;
    this.isRecovering = true;
    this.trace('fault', 'all faults end');
    for (const node of cluster.nodes.filter(({ isOld }) => isOld)) {
      node.installVersion(false);
      if (node.isUp) node.crash(false);
    }
    this.injector.heal();
    const endMs = world.nowMs + maxRecoveryMs;
    await this.until(() => this.workloads.every(({ isConnected }) => isConnected), endMs, 'clients find the cluster');
    await world.runUntil(world.nowMs + 500);
    for (const workload of this.workloads) workload.stop();
    this.leaderless?.clients.stop();
    const transactions = this.splitLoad?.transactions;
    transactions?.stop();
    const isIdle = (): boolean => transactions?.isIdle !== false && this.workloads.every((workload) => workload.isIdle);
    await this.until(isIdle, endMs, 'clients are answered');
    this.clusterFaults.unblockSettling();
    this.splitLoad?.watches?.stopWriting();
    const { fullNode } = this;
    if (fullNode !== undefined) {
      await this.until(() => fullNode.isBypassed, endMs, 'all replicas are on nodes with free space');
      fullNode.freeSpace();
    }
    await this.until(() => cluster.unsettledReason() === undefined, endMs, 'the cluster comes to rest');
    await this.splitLoad?.checkFinalState();
    let pendingReads = this.workloads.length;
    for (const workload of this.workloads) {
      workload.readAll().then(
        () => {
          pendingReads--;
        },
        (error: unknown) => world.fail(new Violation('liveness', `a client cannot read: ${messageOf(error)}`)),
      );
    }
    await this.until(
      () => pendingReads === 0 && cluster.unsettledReason() === undefined,
      endMs,
      'clients read, and rest',
    );
    // Let the applied entries reach the engine. An admin command or a returning node may unsettle the cluster
    // meanwhile.
    do {
      await this.until(() => cluster.unsettledReason() === undefined, endMs, 'the cluster stays at rest');
      await world.runUntil(world.nowMs + engineDelayMs);
    } while (cluster.unsettledReason() !== undefined);
    cluster.compareStates();
    cluster.checkLoads();
    await this.leaderless?.checkFinalState(endMs);
    await this.leaderlessWatchers?.checkFinalState();
  }

  private async until(condition: () => boolean, endMs: number, description: string): Promise<void> {
    let nextCheckMs = 0;
    let isMet = false;
    const check = (): boolean => {
      if (this.world.nowMs >= nextCheckMs) {
        nextCheckMs = this.world.nowMs + 50;
        isMet = condition();
      }
      return isMet;
    };
    await this.world.runUntil(endMs, check);
    if (condition()) return;
    const unsettledReason = this.cluster.unsettledReason() ?? 'the cluster is at rest';
    throw new Violation(
      'liveness',
      `${maxRecoveryMs} ms after the last fault: ${description}; ${unsettledReason}${this.cluster.describe()}`,
    );
  }
}
