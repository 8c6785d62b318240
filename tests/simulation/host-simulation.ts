/**
 * The simulation of bare hosts, which is the default: real nodes without a manager, on a fixed cluster map. Faults are
 * injected under load and then healed, and the cluster must recover and converge.
 */
import { isRingraftError, lowestServedLevel, type NodeId, newestFeatureLevel, nodeId } from '../../src/base/index.js';
import { foundingMap } from '../../src/node/cluster/index.js';
import type { ClusterMap, MapBucket } from '../../src/protocol/wire/index.js';
import { defaultClusterSettings, defaultRaftTimings, withIdentities, withoutSystem } from '../support/builders/maps.js';
import { CatchUpCheck } from './checkers/catch-up-check.js';
import {
  checkLeases,
  compareStates,
  describeNodes,
  engineDelayMs,
  hasAllVoters,
  hasConverged,
  restoreMembership,
  runUntilMet,
} from './checkers/convergence.js';
import { type IndexChecker, indexedNodeDeps } from './checkers/index-checker.js';
import { RaftChecks } from './checkers/raft-checks.js';
import { ReadIndexProbe } from './checkers/read-index-probe.js';
import { countRaftWork, type SimContext, type Simulation } from './driver.js';
import { drawHostSettings, tinySessionLimits } from './node-settings.js';
import type { SimRunCounts } from './run.js';
import { HotKeyLoad } from './workloads/hot-key-load.js';
import { drawBuckets, markShared, withBuckets } from './workloads/leaderless-buckets.js';
import { LeaderlessLoad } from './workloads/leaderless-load.js';
import { LeaderlessWatchers } from './workloads/leaderless-watchers.js';
import { bankBucket, TransactionLoad } from './workloads/transaction-load.js';
import { WatchLoad, watchedBucket } from './workloads/watch-load.js';
import { WorkloadSet } from './workloads/workload.js';
import { FaultInjector } from './world/faults/fault-injector.js';
import { drawFaults, faultKinds, type SimFault } from './world/faults/faults.js';
import { Network } from './world/network.js';
import { SimNode } from './world/sim-node.js';
import { WatchServices } from './world/watch-services.js';

const bucket = { name: 'default', id: 1 };
/** The maximum time for the cluster to recover and converge after the faults end. */
const maxRecoveryMs = 30_000;

type HostLayout = {
  readonly map: ClusterMap;
  readonly leaderlessBuckets: readonly MapBucket[];
};

function drawLayout({ world, options }: SimContext, ids: readonly NodeId[], replication: number): HostLayout {
  const { isLeaderless, isWatched, hasTransactions, sharedSince } = options;
  const shards = world.pick(hasTransactions ? [2, 2, 3, 4] : [1, 1, 2, 3]);
  const leaderlessBuckets = isLeaderless ? drawBuckets(world) : [];
  const initialMap = withoutSystem(
    foundingMap({
      cluster: 'sim',
      shards,
      replication: isLeaderless ? 3 : replication,
      nodes: ids.map((id) => ({ id, zone: 'z', weight: 1 })),
      buckets: [bucket],
      management: defaultClusterSettings,
      raft: defaultRaftTimings,
    }),
  );
  const initialBuckets = sharedSince === undefined ? leaderlessBuckets : markShared(leaderlessBuckets, sharedSince);
  const map = isLeaderless ? withBuckets(initialMap, initialBuckets) : initialMap;
  const extraBuckets = [...(isWatched ? [watchedBucket] : []), ...(hasTransactions ? [bankBucket] : [])];
  const level = world.pick([lowestServedLevel, newestFeatureLevel]);
  return { map: withIdentities({ ...withBuckets(map, extraBuckets), level }), leaderlessBuckets };
}

export class HostSimulation implements Simulation {
  readonly faults: readonly SimFault[];
  readonly workloads: WorkloadSet;
  private readonly network: Network;
  private readonly catchUpCheck = new CatchUpCheck();
  private readonly checks: RaftChecks;
  private readonly probe: ReadIndexProbe;
  private readonly nodes: readonly SimNode[];
  private readonly hotKeys: HotKeyLoad;
  private readonly leaderless: LeaderlessLoad | undefined;
  private indexChecker: IndexChecker | undefined;
  private readonly injector: FaultInjector;
  private readonly faultsEndMs: number;
  /** Nodes whose replicas may still have to be replaced. */
  private readonly nodesMissingData = new Set<SimNode>();

  constructor(private readonly context: SimContext) {
    const { world, options, trace } = context;
    this.network = new Network(world);
    this.network.replaysSnapshots = true;
    this.checks = new RaftChecks(
      (value) => world.addToDigest(value),
      (node, shardId, term) => {
        checkLeases(this.nodes, node, shardId, term);
        this.injector.onElection(node);
        this.probe.onElection(shardId);
      },
    );
    const { isLeaderless } = options;
    const replication = world.chance(0.8) ? 3 : 5;
    const ids = Array.from({ length: isLeaderless ? 5 : replication }, (_, index) => nodeId(`n${index + 1}`));
    this.probe = new ReadIndexProbe(this.network, this.checks, ids);
    const layout = drawLayout(context, ids, replication);
    this.nodes = this.createNodes(ids, layout);
    const clients = Array.from({ length: isLeaderless ? 1 : world.between(1, 3) }, (_, index) => `c${index + 1}`);
    this.faultsEndMs = world.pick([2000, 4000, 6000]);
    this.hotKeys = this.createHotKeyLoad(clients);
    this.leaderless = isLeaderless ? this.createLeaderlessLoad(layout) : undefined;
    this.workloads = this.createWorkloads(layout);
    this.injector = new FaultInjector({
      world,
      network: this.network,
      nodes: this.nodes,
      clients,
      trace,
      canLoseData: (node) => this.canLoseAnotherNode && this.leaderless?.canLoseNode(node) !== false,
      onDataLost: (node) => void this.nodesMissingData.add(node),
      changeMembership: (fault) => this.changeMembership(fault),
    });
    const { kinds = faultKinds, isDense = false } = options;
    const drawnFaults = drawFaults(world, {
      untilMs: this.faultsEndMs,
      maxFaults: isDense ? 16 : world.pick([2, 6, 16]),
      isDense,
      nodes: ids.length,
      // Swarm testing: a few kinds of fault often find bugs that many kinds hide.
      kinds: isDense || world.chance(0.5) ? kinds : kinds.filter(() => world.chance(0.3)),
    });
    this.faults = options.faults ?? drawnFaults;
    world.applyVariant(options.variant);
    world.afterEvent = (processName) => this.afterEvent(processName);
  }

  private createNodes(ids: readonly NodeId[], { map }: HostLayout): SimNode[] {
    const { world, options, trace } = this.context;
    const settings = {
      ...drawHostSettings(world),
      ...(options.isWatched ? { changeBytes: world.pick([2000, 20_000, 1_000_000]) } : {}),
      ...(world.chance(0.5) ? { sessions: tinySessionLimits } : {}),
    };
    const indexDeps = options.isIndexed ? indexedNodeDeps(world, map, bucket.name) : undefined;
    this.indexChecker = indexDeps?.indexChecker;
    const risesUnderLoad = map.level === lowestServedLevel && world.chance(0.5);
    const deps = {
      world,
      network: this.network,
      checks: this.checks,
      map,
      settings,
      trace,
      onServing: (node: SimNode) => this.workloads.startOn(node),
      laterMaps: risesUnderLoad
        ? [{ map: { ...map, epoch: map.epoch + 1, level: newestFeatureLevel }, fromMs: 1500 }]
        : [],
      ...indexDeps,
    };
    return ids.map((id) => new SimNode(id, deps));
  }

  private createHotKeyLoad(clients: readonly string[]): HotKeyLoad {
    const { world, options } = this.context;
    const load = new HotKeyLoad(this.network, bucket.name, options.hasResidents);
    const commonOptions = {
      thinkMs: world.pick([30, 80, 200]),
      leaseShare: world.pick([0, 0.3, 1]),
      quorumShare: world.pick([0, 0.3, 1]),
      singleReplicaShare: world.pick([0, 0.2]),
      largeShare: world.pick([0.1, 0.7]),
      isJson: options.isIndexed === true,
    };
    for (const name of clients) {
      load.addClient(name, () => ({
        ...commonOptions,
        keys: world.pick([1, 3, 8]),
        concurrency: world.between(1, 3),
        timeoutMs: world.pick([300, 1000, 3000]),
      }));
    }
    return load;
  }

  private createLeaderlessLoad({ map, leaderlessBuckets: buckets }: HostLayout): LeaderlessLoad {
    const { world, options, trace } = this.context;
    const loadOptions = {
      clients: world.between(1, 4),
      keys: world.pick([1, 2, 4]),
      thinkMs: world.pick([10, 40, 120]),
      hasNoTtls: options.isWatched === true,
    };
    return new LeaderlessLoad({ world, nodes: () => this.nodes, map: () => map, buckets, trace }, loadOptions);
  }

  private createWorkloads({ map, leaderlessBuckets: buckets }: HostLayout): WorkloadSet {
    const { world, options, trace } = this.context;
    const { network, hotKeys, leaderless } = this;
    const watchServices = options.isWatched ? new WatchServices(world) : undefined;
    const leaderlessWatchers =
      watchServices && leaderless && new LeaderlessWatchers({ world, watchServices, buckets, trace });
    const watches =
      watchServices && !leaderless
        ? new WatchLoad({ world, network, watchServices, map: () => map, trace })
        : undefined;
    const transactions = options.hasTransactions
      ? new TransactionLoad({ world, network, nodes: () => this.nodes })
      : undefined;
    return new WorkloadSet([hotKeys, watchServices, leaderless, watches, transactions, leaderlessWatchers]);
  }

  private afterEvent(processName: string | undefined): void {
    const node = this.nodes.find(({ id }) => id === processName);
    if (node?.host === undefined) return;
    this.checks.observe(node.id, node.host);
    this.catchUpCheck.observe(node.id, node.host, node.diskSpace, this.checks, this.context.world.nowMs);
    this.workloads.observe(node);
  }

  get counts(): Partial<SimRunCounts> {
    return {
      ...countRaftWork(this.nodes, [this.checks]),
      injected: Object.fromEntries(this.injector.injectedCounts),
      indexChecks: this.indexChecker?.counts.entries ?? 0,
    };
  }

  /**
   * Whether every node has a voter of every shard and no membership is changing, so that one node may lose its replicas
   * or become a learner. A second loss could cost a shard its majority permanently.
   */
  private get canLoseAnotherNode(): boolean {
    // A partitioned node may not know yet that it is a learner, but its peers do.
    const hasLearners = ({ host }: SimNode): boolean =>
      [...(host?.replicas() ?? [])].some(({ raft }) => raft.configuration.learners.length > 0);
    if (this.nodes.some(hasLearners)) return false;
    for (const lostNode of this.nodesMissingData) if (hasAllVoters(lostNode)) this.nodesMissingData.delete(lostNode);
    return this.nodesMissingData.size === 0 && this.nodes.every((node) => hasAllVoters(node));
  }

  private changeMembership({ nodes, strength }: SimFault): boolean {
    const groups = this.nodes.flatMap((node) => [...(node.host?.replicas() ?? [])].map((group) => ({ node, group })));
    if (strength < 0.5) {
      // A replica is discarded and returns under a new id.
      const node = this.nodes[nodes[0] as number] as SimNode;
      const nodeGroups = groups.filter((candidate) => candidate.node === node);
      if (nodeGroups.length === 0 || node.process?.isPaused !== false || !this.canLoseAnotherNode) return false;
      const { group } = nodeGroups[Math.floor(strength * 2 * nodeGroups.length)] as (typeof nodeGroups)[number];
      this.nodesMissingData.add(node);
      node.process?.run(() => {
        try {
          node.host?.rebuildReplica(group.shardId, 'asked for');
        } catch (error) {
          // Refused: by the time a paused node runs again, the membership may be changing.
          if (!isRingraftError(error)) throw error;
        }
      });
      return true;
    }
    // A voter becomes a learner, or a learner a voter.
    const ledGroups = groups.filter(({ node, group }) => group.raft.isLeader && node.process?.isPaused === false);
    if (ledGroups.length === 0) return false;
    const { node, group } = ledGroups[
      Math.floor((strength - 0.5) * 2 * ledGroups.length)
    ] as (typeof ledGroups)[number];
    const { voters, learners } = group.raft.configuration;
    const learner = learners[0];
    const target =
      learner === undefined
        ? { voters: voters.slice(1), learners: voters.slice(0, 1) }
        : { voters: [...voters, learner], learners: learners.slice(1) };
    if (learner === undefined && !this.canLoseAnotherNode) return false;
    if (learner !== undefined && group.voterOn(group.nodes.get(learner) ?? node.id) !== 0) return false;
    let hasStarted = false;
    node.process?.run(() => {
      hasStarted = typeof group.raft.proposeConfiguration(target) !== 'string';
      if (hasStarted) node.host?.markGroupForTurn(group);
    });
    return hasStarted;
  }

  async run(): Promise<void> {
    for (const node of this.nodes) node.start();
    this.workloads.start();
    this.injector.schedule(this.faults);
    await this.context.world.runUntil(this.faultsEndMs);
    await this.recover();
  }

  /** Ends the faults. The cluster must recover, serve requests, and converge byte for byte. */
  private async recover(): Promise<void> {
    const { world, trace } = this.context;
    const { nodes, workloads } = this;
    trace('fault', 'all faults end');
    this.injector.heal();
    const endMs = world.nowMs + maxRecoveryMs;
    await world.runUntil(world.nowMs + 500);
    workloads.stop();
    await world.runUntil(endMs, () => workloads.isIdle);
    await workloads.check();
    const hasRead = this.hotKeys.startFinalReads();
    restoreMembership(world, nodes);
    await runUntilMet(
      world,
      endMs,
      () => hasRead() && hasConverged(nodes),
      () => `not converged ${maxRecoveryMs} ms after the last fault: ${describeNodes(nodes)}`,
    );
    // Let the applied entries reach the engine. An abandoned write may still arrive; then wait again until it
    // completes.
    let previousState: string;
    do {
      previousState = describeNodes(nodes);
      await world.runUntil(world.nowMs + engineDelayMs);
    } while ((!hasConverged(nodes) || describeNodes(nodes) !== previousState) && world.nowMs < endMs);
    // With leaderless buckets, not every node has a replica of every shard.
    if (this.leaderless === undefined) compareStates(nodes);
    await workloads.checkAtRest(endMs);
    if (this.leaderless === undefined) return;
    await world.runUntil(world.nowMs + engineDelayMs);
    this.leaderless.checkLeftovers();
  }
}
