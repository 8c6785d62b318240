/**
 * One seeded run of the deterministic simulation: real nodes in a simulated world, clients, faults, and all checks.
 * Faults are injected under load and then healed, and the cluster must recover and converge.
 */
import { crc32 } from 'node:zlib';
import { isRingraftError, messageOf, newestFeatureLevel, nodeId } from '../../src/base/index.js';
import { foundingMap } from '../../src/node/cluster/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import type { OperationRecord } from '../harness/checker/index.js';
import { defaultClusterSettings, defaultRaftTimings, withIdentities, withoutSystem } from '../support/builders/maps.js';
import { CatchUpCheck } from './checkers/catch-up-check.js';
import {
  assertLinearizable,
  checkLeases,
  compareStates,
  describeNodes,
  engineDelayMs,
  hasAllVoters,
  hasConverged,
  restoreMembership,
} from './checkers/convergence.js';
import { type IndexChecker, indexedNodeDeps } from './checkers/index-checker.js';
import { RaftChecks, Violation } from './checkers/raft-checks.js';
import { ReadIndexProbe } from './checkers/read-index-probe.js';
import type { SimRunOptions, SimRunResult } from './run.js';
import { SimClientWorkload } from './workloads/client-workload.js';
import { drawBuckets, markShared, withBuckets } from './workloads/leaderless-buckets.js';
import { LeaderlessLoad } from './workloads/leaderless-load.js';
import { LeaderlessWatchers } from './workloads/leaderless-watchers.js';
import { bankBucket, TransactionLoad, zeroTransactionCounts } from './workloads/transaction-load.js';
import { WatchLoad, watchedBucket, zeroWatchCounts } from './workloads/watch-load.js';
import { FaultInjector } from './world/faults/fault-injector.js';
import { drawFaults, faultKinds, type SimFault } from './world/faults/faults.js';
import { Network } from './world/network.js';
import { retentionLimits, snapshotDelayMsOf, trimLimits } from './world/retention.js';
import { SimNode } from './world/sim-node.js';
import { SimProcess } from './world/sim-process.js';
import { WatchServices } from './world/watch-services.js';
import { SimWorld } from './world/world.js';

const bucket = { name: 'default', id: 1 };
/** Clocks may drift by 10 % either way. Every lease is shorter than the vote hold by more than that. */
export const timingChoices = [
  { electionTimeoutMs: 1000, heartbeatIntervalMs: 50, voteHoldMs: 150, leaseMs: 110 },
  { electionTimeoutMs: 400, heartbeatIntervalMs: 90, voteHoldMs: 200, leaseMs: 150 },
  { electionTimeoutMs: 600, heartbeatIntervalMs: 250, voteHoldMs: 600, leaseMs: 450 },
] as const;
/** The maximum time for the cluster to recover and converge after the faults end. */
const maxRecoveryMs = 30_000;

export async function runHostSeed(seed: number, options: SimRunOptions = {}): Promise<SimRunResult> {
  await initHash();
  return new HostSimulation(seed, options).run();
}

class HostSimulation {
  private readonly world: SimWorld;
  private readonly network: Network;
  private readonly catchUpCheck = new CatchUpCheck();
  private readonly checks: RaftChecks;
  private readonly probe: ReadIndexProbe;
  private readonly nodes: readonly SimNode[];
  private readonly workloads: SimClientWorkload[] = [];
  /** The in-process workload of each node incarnation. */
  private readonly inProcessWorkloads: SimClientWorkload[] = [];
  private readonly leaderless: LeaderlessLoad | undefined;
  private readonly watches: WatchLoad | undefined;
  private readonly leaderlessWatchers: LeaderlessWatchers | undefined;
  private readonly watchServices: WatchServices | undefined;
  private readonly indexChecker: IndexChecker | undefined;
  private readonly transactions: TransactionLoad | undefined;
  private isLoadRunning = true;
  private readonly injector: FaultInjector;
  private readonly faults: readonly SimFault[];
  private readonly faultsEndMs: number;
  private lastStamp = 0;

  constructor(
    private readonly seed: number,
    private readonly options: SimRunOptions,
  ) {
    const world = new SimWorld(seed);
    this.world = world;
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
    const replication = world.chance(0.8) ? 3 : 5;
    const isLeaderless = options.isLeaderless === true;
    const ids = Array.from({ length: isLeaderless ? 5 : replication }, (_, index) => nodeId(`n${index + 1}`));
    this.probe = new ReadIndexProbe(this.network, this.checks, ids);
    const hasTransactions = options.hasTransactions === true;
    const shards = world.pick(hasTransactions ? [2, 2, 3, 4] : [1, 1, 2, 3]);
    const buckets = isLeaderless ? drawBuckets(world) : [];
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
    const { sharedSince: since } = options;
    const initialBuckets = since === undefined ? buckets : markShared(buckets, since);
    const map = isLeaderless ? withBuckets(initialMap, initialBuckets) : initialMap;
    // The feature level stays that of the first release, rises at the start, or rises under load.
    const drawnRiseAtMs = world.pick([Number.POSITIVE_INFINITY, 0, 0, 1500]);
    const levelRisesAtMs = isLeaderless ? Number.POSITIVE_INFINITY : drawnRiseAtMs;
    const settings = {
      raft: {
        ...world.pick(timingChoices),
        maxAppendBytes: world.pick([300, 4000, 40_000]),
        maxInflightAppends: world.pick([1, 4, 64]),
        maxUncommittedBytes: 200_000,
        quiesceAfterMs: world.pick([100, 500, 1e9]),
      },
      limits: {
        maxKeyBytes: 4096,
        maxValueBytes: 8192,
        maxInflightOperations: 1000,
        maxPendingWriteBytes: 1_000_000,
        ...retentionLimits(world.pick([0, 1000, 20_000])),
        ...trimLimits(world.pick([2000, 20_000, 200_000])),
        diskStallMs: world.pick([300, 2000]),
      },
      snapshotDelayMs: snapshotDelayMsOf(world.seed),
      segmentBytes: world.pick([16 * 1024, 64 * 1024]),
      cacheBytes: world.pick([2000, 100_000]),
      // Under the first release's rules a full session table forgets clients, so it is tiny only if the level rises at
      // once.
      ...(options.isWatched === true ? { changeBytes: world.pick([2000, 20_000, 1_000_000]) } : {}),
      ...(levelRisesAtMs === 0 ? { sessions: { maxSessions: 1, maxOutcomes: 4096, idleMs: 3_600_000 } } : {}),
    };
    const trace = (node: string, event: string, fields: Readonly<Record<string, unknown>> = {}): void =>
      this.trace(node, event, fields);
    const isWatched = options.isWatched === true;
    // In-process clients are there to exercise follower reads.
    const needsNewestLevel = isWatched || hasTransactions || options.hasResidents === true;
    const skipsLevelRise = levelRisesAtMs === 0 || needsNewestLevel || options.isIndexed === true;
    const extraBuckets = [...(isWatched ? [watchedBucket] : []), ...(hasTransactions ? [bankBucket] : [])];
    const newestMap = withIdentities({ ...map, level: newestFeatureLevel, buckets: [...map.buckets, ...extraBuckets] });
    const startMap = needsNewestLevel ? newestMap : skipsLevelRise ? { ...map, level: 2 } : map;
    const riseOption = skipsLevelRise ? {} : { levelRisesAtMs };
    const onServing = (node: SimNode): void => {
      if (options.hasResidents === true && this.isLoadRunning) this.startInProcessWorkload(node);
      this.watchServices?.startOn(node);
      this.transactions?.startOn(node);
    };
    const indexDeps = options.isIndexed === true ? indexedNodeDeps(world, startMap, bucket.name) : undefined;
    this.indexChecker = indexDeps?.indexChecker;
    const deps = {
      world,
      network: this.network,
      checks: this.checks,
      map: startMap,
      settings,
      trace,
      onServing,
      ...riseOption,
      ...indexDeps,
    };
    this.nodes = ids.map((id) => new SimNode(id, deps));
    const clients = Array.from({ length: isLeaderless ? 1 : world.between(1, 3) }, (_, index) => `c${index + 1}`);
    this.faultsEndMs = world.pick([2000, 4000, 6000]);
    const thinkMs = world.pick([30, 80, 200]);
    const leaseShare = world.pick([0, 0.3, 1]);
    const quorumShare = world.pick([0, 0.3, 1]);
    const singleReplicaShare = world.pick([0, 0.2]);
    const largeShare = world.pick([0.1, 0.7]);
    clients.forEach((name, index) => {
      const process = new SimProcess(name, world, { rate: 1, wallOffsetMs: 0 });
      const workload = new SimClientWorkload(
        index + 1,
        world,
        process,
        this.network.connect(name, process),
        {
          cluster: 'sim',
          bucket: bucket.name,
          keys: world.pick([1, 3, 8]),
          concurrency: world.between(1, 3),
          thinkMs,
          leaseShare,
          quorumShare,
          singleReplicaShare,
          largeShare,
          isJson: options.isIndexed === true,
          timeoutMs: world.pick([300, 1000, 3000]),
        },
        () => this.lastStamp++,
      );
      this.workloads.push(workload);
    });
    if (isLeaderless) {
      const nodes = (): readonly SimNode[] => this.nodes;
      const loadOptions = {
        clients: world.between(1, 4),
        keys: world.pick([1, 2, 4]),
        thinkMs: world.pick([10, 40, 120]),
        hasNoTtls: isWatched,
      };
      this.leaderless = new LeaderlessLoad({ world, nodes, map: () => map, buckets, trace }, loadOptions);
    }
    if (isWatched) {
      const watchServices = new WatchServices(world);
      this.watchServices = watchServices;
      if (isLeaderless) this.leaderlessWatchers = new LeaderlessWatchers({ world, watchServices, buckets, trace });
      else this.watches = new WatchLoad({ world, network: this.network, watchServices, map: () => startMap, trace });
    }
    if (hasTransactions) {
      this.transactions = new TransactionLoad({ world, network: this.network, nodes: () => this.nodes });
    }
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

  private startInProcessWorkload({ process, endpoint, host }: SimNode): void {
    if (process === undefined || endpoint === undefined || host === undefined) return;
    const defaults = { cluster: 'sim', bucket: bucket.name, keys: 3, concurrency: 2, thinkMs: 60, timeoutMs: 1000 };
    const shares = { leaseShare: 0.3, quorumShare: 0.2, singleReplicaShare: 0.1, largeShare: 0.2 };
    const options = { ...defaults, ...shares, localChannel: host.localChannel };
    const clientNumber = 100 + this.inProcessWorkloads.length;
    const workload = new SimClientWorkload(
      clientNumber,
      this.world,
      process,
      endpoint,
      options,
      () => this.lastStamp++,
    );
    this.inProcessWorkloads.push(workload);
    workload.start();
  }

  private get allWorkloads(): readonly SimClientWorkload[] {
    return [...this.workloads, ...this.inProcessWorkloads];
  }

  private afterEvent(processName: string | undefined): void {
    if (processName === undefined) return;
    const node = this.nodes.find(({ id }) => id === processName);
    if (node?.host === undefined) return;
    this.checks.observe(processName, node.host);
    this.catchUpCheck.observe(processName, node.host, node.diskSpace, this.checks, this.world.nowMs);
    this.leaderless?.observe(node);
    this.watches?.observe(node);
  }

  private trace(node: string, event: string, fields: Readonly<Record<string, unknown>>): void {
    this.world.addToDigest(crc32(node + event));
    this.options.onTrace?.(
      `${this.world.nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${event} ${JSON.stringify(fields)}`,
    );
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

  async run(): Promise<SimRunResult> {
    let failure: SimRunResult['failure'];
    const error = await this.findFailure();
    this.leaderless?.close();
    this.watches?.close();
    this.leaderlessWatchers?.close();
    if (error !== undefined) {
      const check = error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error';
      failure = { check, message: messageOf(error) };
      this.options.onTrace?.(`FAILED ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
    }
    const counts = { ok: 0, refused: 0, failed: 0, unknown: 0, proven: 0, aged: 0 };
    for (const workload of this.allWorkloads) {
      for (const name of ['ok', 'refused', 'failed', 'unknown', 'proven', 'aged'] as const)
        counts[name] += workload.counts[name];
    }
    return {
      seed: this.seed,
      failure,
      faults: this.faults,
      injected: Object.fromEntries(this.injector.injectedCounts),
      operations: counts,
      checked: this.history.length,
      elections: this.checks.electionCount,
      snapshots: this.counterTotal('snapshotsInstalled'),
      entriesReadBack: this.counterTotal('catchUpEntriesRead'),
      configurations: this.checks.configurationCount,
      repairs: this.nodes.reduce((sum, node) => sum + (node.host?.status.counters.replicasRebuilt ?? 0), 0),
      mapChanges: 0,
      splits: 0,
      valueFiles: 0,
      leaderless: this.leaderless?.counts ?? { writes: 0, reads: 0 },
      watches: this.watches?.counts ?? zeroWatchCounts,
      indexChecks: this.indexChecker?.counts.entries ?? 0,
      transactions: this.transactions?.counts ?? zeroTransactionCounts,
      events: this.world.eventCount,
      virtualMs: Math.round(this.world.nowMs),
      digest: this.world.digest,
      history: this.history,
    };
  }

  private get history(): OperationRecord[] {
    return this.allWorkloads.flatMap((workload) => workload.history);
  }

  private counterTotal(name: string): number {
    return this.nodes.reduce((sum, node) => sum + (node.host?.status.counters[name] ?? 0), 0);
  }

  /** Nodes whose replicas may still have to be replaced. */
  private readonly nodesMissingData = new Set<SimNode>();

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
      if (hasStarted) node.host?.wake(group);
    });
    return hasStarted;
  }

  private async runFaultPhase(): Promise<void> {
    for (const node of this.nodes) node.start();
    for (const workload of this.workloads) workload.start();
    this.leaderless?.start();
    this.watches?.start();
    this.transactions?.start();
    this.leaderlessWatchers?.start();
    this.injector.schedule(this.faults);
    await this.world.runUntil(this.faultsEndMs);
  }

  /** Ends the faults. The cluster must recover, serve requests, and converge byte for byte. */
  private async recover(): Promise<void> {
    const { world } = this;
    this.trace('fault', 'all faults end', {});
    this.injector.heal();
    const endMs = world.nowMs + maxRecoveryMs;
    await world.runUntil(world.nowMs + 500);
    this.isLoadRunning = false;
    for (const workload of this.allWorkloads) workload.stop();
    this.leaderless?.clients.stop();
    this.transactions?.stop();
    const isIdle = (): boolean => this.transactions?.isIdle !== false;
    await world.runUntil(endMs, () => isIdle() && this.allWorkloads.every((workload) => workload.isIdle));
    await this.watches?.checkFinalState();
    await this.transactions?.checkFinalState();
    let pendingReads = this.workloads.length;
    for (const workload of this.workloads) {
      workload.readAll().then(
        () => {
          pendingReads--;
        },
        (error: unknown) => world.fail(new Violation('liveness', `a client cannot read: ${messageOf(error)}`)),
      );
    }
    const isSettled = (): boolean => pendingReads === 0 && hasConverged(this.nodes);
    const restore = (): void => {
      restoreMembership(this.nodes);
      world.schedule(200, restore);
    };
    restore();
    await world.runUntil(endMs, isSettled);
    if (!isSettled())
      throw new Violation(
        'liveness',
        `not converged ${maxRecoveryMs} ms after the last fault: ${describeNodes(this.nodes)}`,
      );
    // Let the applied entries reach the engine. An abandoned write may still arrive; then wait again until it
    // completes.
    let previousState: string;
    do {
      previousState = describeNodes(this.nodes);
      await world.runUntil(world.nowMs + engineDelayMs);
    } while ((!hasConverged(this.nodes) || describeNodes(this.nodes) !== previousState) && world.nowMs < endMs);
    if (this.leaderless === undefined) {
      compareStates(this.nodes);
      return;
    }
    await this.leaderless.checkFinalState(endMs);
    await this.leaderlessWatchers?.checkFinalState();
    await world.runUntil(world.nowMs + engineDelayMs);
    this.leaderless.checkLeftovers();
  }
}
