/**
 * One seeded run of the deterministic simulation: real nodes in a simulated world, clients, faults, and all checks.
 * Faults are injected under load and then healed, and the cluster must recover and converge.
 */
import { crc32 } from 'node:zlib';
import { isRingraftError, messageOf, newestFeatureLevel, nodeId } from '../../src/base/index.js';
import { foundingMap } from '../../src/node/cluster/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import type { OperationRecord } from '../harness/checker/index.js';
import { usualSettings, usualTimings, withIdentities, withoutSystem } from '../support/maps.js';
import {
  assertLinearizable,
  checkLeases,
  compareStates,
  describeNodes,
  engineDelayMs,
  hasConverged,
  isWhole,
  restoreMembership,
} from './agreement.js';
import { CatchUpCheck } from './catch-up-check.js';
import { Checks, Violation } from './checks.js';
import { drawFaults, type Fault, faultKinds } from './faults.js';
import { type IndexJudge, indexedParts } from './index-judge.js';
import { Injection } from './injection.js';
import { drawBuckets, sharedSince, withBuckets } from './leaderless-buckets.js';
import { LeaderlessLoad } from './leaderless-load.js';
import { LeaderlessWatchers } from './leaderless-watchers.js';
import { Life } from './life.js';
import { Network } from './network.js';
import { ReadIndexProbe } from './read-index-probe.js';
import { retention, snapshotDelayMsOf, trimming } from './retention.js';
import type { RunOptions, RunResult } from './run.js';
import { ServingWatches } from './serving-watches.js';
import { SimNode } from './sim-node.js';
import { bankBucket, noTransactions, TransactionLoad } from './transaction-load.js';
import { noWatches, WatchLoad, watchedBucket } from './watch-load.js';
import { Workload } from './workload.js';
import { World } from './world.js';

const bucket = { name: 'default', id: 1 };
/** Clocks may drift by 10 % either way. Every lease is shorter than the vote hold by more than that. */
export const drawnTimings = [
  { electionTimeoutMs: 1000, heartbeatIntervalMs: 50, voteHoldMs: 150, leaseMs: 110 },
  { electionTimeoutMs: 400, heartbeatIntervalMs: 90, voteHoldMs: 200, leaseMs: 150 },
  { electionTimeoutMs: 600, heartbeatIntervalMs: 250, voteHoldMs: 600, leaseMs: 450 },
] as const;
/** The maximum time for the cluster to recover and converge after the faults end. */
const recoveryMs = 30_000;

export async function runSeed(seed: number, options: RunOptions = {}): Promise<RunResult> {
  await initHash();
  return new Simulation(seed, options).run();
}

class Simulation {
  private readonly world: World;
  private readonly network: Network;
  private readonly catchUps = new CatchUpCheck();
  private readonly checks: Checks;
  private readonly probe: ReadIndexProbe;
  private readonly nodes: readonly SimNode[];
  private readonly workloads: Workload[] = [];
  /** The in-process workload of each node incarnation. */
  private readonly residents: Workload[] = [];
  private readonly leaderless: LeaderlessLoad | undefined;
  private readonly watches: WatchLoad | undefined;
  private readonly mergingWatchers: LeaderlessWatchers | undefined;
  private readonly serving: ServingWatches | undefined;
  private readonly indexes: IndexJudge | undefined;
  private readonly transactions: TransactionLoad | undefined;
  private isAsking = true;
  private readonly injection: Injection;
  private readonly faults: readonly Fault[];
  private readonly faultsEndMs: number;
  private stamp = 0;

  constructor(
    private readonly seed: number,
    private readonly options: RunOptions,
  ) {
    const world = new World(seed);
    this.world = world;
    this.network = new Network(world);
    this.network.replaysSnapshots = true;
    this.checks = new Checks(
      (value) => world.note(value),
      (node, shardId, term) => {
        checkLeases(this.nodes, node, shardId, term);
        this.injection.onElection(node);
        this.probe.onElection(shardId);
      },
    );
    const replication = world.chance(0.8) ? 3 : 5;
    const isLeaderless = options.isLeaderless === true;
    const ids = Array.from({ length: isLeaderless ? 5 : replication }, (_, at) => nodeId(`n${at + 1}`));
    this.probe = new ReadIndexProbe(this.network, this.checks, ids);
    const hasTransactions = options.hasTransactions === true;
    const shards = world.pick(hasTransactions ? [2, 2, 3, 4] : [1, 1, 2, 3]);
    const buckets = isLeaderless ? drawBuckets(world) : [];
    const founding = withoutSystem(
      foundingMap({
        cluster: 'sim',
        shards,
        replication: isLeaderless ? 3 : replication,
        nodes: ids.map((id) => ({ id, zone: 'z', weight: 1 })),
        buckets: [bucket],
        management: usualSettings,
        raft: usualTimings,
      }),
    );
    const { sharedSince: since } = options;
    const asFounded = since === undefined ? buckets : sharedSince(buckets, since);
    const map = isLeaderless ? withBuckets(founding, asFounded) : founding;
    // The feature level stays that of the first release, rises at the start, or rises under load.
    const drawnRise = world.pick([Number.POSITIVE_INFINITY, 0, 0, 1500]);
    const levelRisesAtMs = isLeaderless ? Number.POSITIVE_INFINITY : drawnRise;
    const settings = {
      raft: {
        ...world.pick(drawnTimings),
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
        ...retention(world.pick([0, 1000, 20_000])),
        ...trimming(world.pick([2000, 20_000, 200_000])),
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
    const trace = (node: string, what: string, fields: Readonly<Record<string, unknown>> = {}): void =>
      this.trace(node, what, fields);
    const isWatched = options.isWatched === true;
    // In-process clients are there to exercise follower reads.
    const isNewest = isWatched || hasTransactions || options.hasResidents === true;
    const isNew = levelRisesAtMs === 0 || isNewest || options.isIndexed === true;
    const more = [...(isWatched ? [watchedBucket] : []), ...(hasTransactions ? [bankBucket] : [])];
    const newest = withIdentities({ ...map, level: newestFeatureLevel, buckets: [...map.buckets, ...more] });
    const begun = isNewest ? newest : isNew ? { ...map, level: 2 } : map;
    const rises = isNew ? {} : { levelRisesAtMs };
    const onServing = (node: SimNode): void => {
      if (options.hasResidents === true && this.isAsking) this.moveIn(node);
      this.serving?.moveIn(node);
      this.transactions?.moveIn(node);
    };
    const indexed = options.isIndexed === true ? indexedParts(world, begun, bucket.name) : undefined;
    this.indexes = indexed?.indexes;
    const parts = {
      world,
      network: this.network,
      checks: this.checks,
      map: begun,
      settings,
      trace,
      onServing,
      ...rises,
      ...indexed,
    };
    this.nodes = ids.map((id) => new SimNode(id, parts));
    const clients = Array.from({ length: isLeaderless ? 1 : world.between(1, 3) }, (_, at) => `c${at + 1}`);
    this.faultsEndMs = world.pick([2000, 4000, 6000]);
    const thinkMs = world.pick([30, 80, 200]);
    const leaseShare = world.pick([0, 0.3, 1]);
    const quorumShare = world.pick([0, 0.3, 1]);
    const oneShare = world.pick([0, 0.2]);
    const largeShare = world.pick([0.1, 0.7]);
    clients.forEach((name, at) => {
      const life = new Life(name, world, { rate: 1, wallOffsetMs: 0 });
      const workload = new Workload(
        at + 1,
        world,
        life,
        this.network.connect(name, life),
        {
          cluster: 'sim',
          bucket: bucket.name,
          keys: world.pick([1, 3, 8]),
          concurrency: world.between(1, 3),
          thinkMs,
          leaseShare,
          quorumShare,
          oneShare,
          largeShare,
          isJson: options.isIndexed === true,
          timeoutMs: world.pick([300, 1000, 3000]),
        },
        () => this.stamp++,
      );
      this.workloads.push(workload);
    });
    if (isLeaderless) {
      const nodes = (): readonly SimNode[] => this.nodes;
      const load = {
        clients: world.between(1, 4),
        keys: world.pick([1, 2, 4]),
        thinkMs: world.pick([10, 40, 120]),
        areLasting: isWatched,
      };
      this.leaderless = new LeaderlessLoad({ world, nodes, map: () => map, buckets, trace }, load);
    }
    if (isWatched) {
      const serving = new ServingWatches(world);
      this.serving = serving;
      if (isLeaderless) this.mergingWatchers = new LeaderlessWatchers({ world, serving, buckets, trace });
      else this.watches = new WatchLoad({ world, network: this.network, serving, map: () => begun, trace });
    }
    if (hasTransactions) {
      this.transactions = new TransactionLoad({ world, network: this.network, nodes: () => this.nodes });
    }
    this.injection = new Injection({
      world,
      network: this.network,
      nodes: this.nodes,
      clients,
      trace,
      mayLose: (node) => this.isSpare && this.leaderless?.maySpare(node) !== false,
      onLost: (node) => void this.lost.add(node),
      changeMembership: (fault) => this.changeMembership(fault),
    });
    const { kinds = faultKinds, isDense = false } = options;
    const drawn = drawFaults(world, {
      untilMs: this.faultsEndMs,
      most: isDense ? 16 : world.pick([2, 6, 16]),
      isDense,
      nodes: ids.length,
      // Swarm testing: a few kinds of fault often find bugs that many kinds hide.
      kinds: isDense || world.chance(0.5) ? kinds : kinds.filter(() => world.chance(0.3)),
    });
    this.faults = options.faults ?? drawn;
    world.vary(options.variant);
    world.afterEvent = (process) => this.afterEvent(process);
  }

  private moveIn({ life, endpoint, host }: SimNode): void {
    if (life === undefined || endpoint === undefined || host === undefined) return;
    const usual = { cluster: 'sim', bucket: bucket.name, keys: 3, concurrency: 2, thinkMs: 60, timeoutMs: 1000 };
    const shares = { leaseShare: 0.3, quorumShare: 0.2, oneShare: 0.1, largeShare: 0.2 };
    const options = { ...usual, ...shares, door: host.door };
    const number = 100 + this.residents.length;
    const resident = new Workload(number, this.world, life, endpoint, options, () => this.stamp++);
    this.residents.push(resident);
    resident.start();
  }

  private get everyWorkload(): readonly Workload[] {
    return [...this.workloads, ...this.residents];
  }

  private afterEvent(process: string | undefined): void {
    if (process === undefined) return;
    const node = this.nodes.find(({ id }) => id === process);
    if (node?.host === undefined) return;
    this.checks.observe(process, node.host);
    this.catchUps.observe(process, node.host, node.diskSpace, this.checks, this.world.nowMs);
    this.leaderless?.observe(node);
    this.watches?.observe(node);
  }

  private trace(node: string, what: string, fields: Readonly<Record<string, unknown>>): void {
    this.world.note(crc32(node + what));
    this.options.onTrace?.(
      `${this.world.nowMs.toFixed(2).padStart(9)} ${node.padEnd(5)} ${what} ${JSON.stringify(fields)}`,
    );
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

  async run(): Promise<RunResult> {
    let failure: RunResult['failure'];
    const error = await this.findFailure();
    this.leaderless?.close();
    this.watches?.close();
    this.mergingWatchers?.close();
    if (error !== undefined) {
      const check = error instanceof Violation ? error.check : error instanceof Error ? error.name : 'error';
      failure = { check, message: messageOf(error) };
      this.options.onTrace?.(`FAILED ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
    }
    const counts = { ok: 0, refused: 0, failed: 0, unknown: 0, proven: 0, aged: 0 };
    for (const workload of this.everyWorkload) {
      for (const name of ['ok', 'refused', 'failed', 'unknown', 'proven', 'aged'] as const)
        counts[name] += workload.counts[name];
    }
    return {
      seed: this.seed,
      failure,
      faults: this.faults,
      injected: Object.fromEntries(this.injection.injected),
      operations: counts,
      checked: this.history.length,
      elections: this.checks.elections,
      snapshots: this.counted('snapshotsInstalled'),
      entriesReadBack: this.counted('catchUpEntriesRead'),
      configurations: this.checks.configurations,
      repairs: this.nodes.reduce((sum, node) => sum + (node.host?.status.counters.replicasRebuilt ?? 0), 0),
      mapChanges: 0,
      splits: 0,
      valueFiles: 0,
      leaderless: this.leaderless?.counts ?? { writes: 0, reads: 0 },
      watches: this.watches?.counts ?? noWatches,
      indexChecks: this.indexes?.counts.entries ?? 0,
      transactions: this.transactions?.counts ?? noTransactions,
      events: this.world.events,
      virtualMs: Math.round(this.world.nowMs),
      digest: this.world.digest,
      history: this.history,
    };
  }

  private get history(): OperationRecord[] {
    return this.everyWorkload.flatMap((workload) => workload.history);
  }

  private counted(name: string): number {
    return this.nodes.reduce((sum, node) => sum + (node.host?.status.counters[name] ?? 0), 0);
  }

  /** Nodes whose replicas may still have to be replaced. */
  private readonly lost = new Set<SimNode>();

  /**
   * Whether every node has a voter of every shard and no membership is changing, so that one node may lose its replicas
   * or become a learner. A second loss could cost a shard its majority permanently.
   */
  private get isSpare(): boolean {
    // A partitioned node may not know yet that it is a learner, but its peers do.
    const hasLearners = ({ host }: SimNode): boolean =>
      [...(host?.replicas() ?? [])].some(({ raft }) => raft.configuration.learners.length > 0);
    if (this.nodes.some(hasLearners)) return false;
    for (const other of this.lost) if (isWhole(other)) this.lost.delete(other);
    return this.lost.size === 0 && this.nodes.every((node) => isWhole(node));
  }

  private changeMembership({ nodes, strength }: Fault): boolean {
    const groups = this.nodes.flatMap((node) => [...(node.host?.replicas() ?? [])].map((group) => ({ node, group })));
    if (strength < 0.5) {
      // A replica is discarded and returns under a new id.
      const node = this.nodes[nodes[0] as number] as SimNode;
      const mine = groups.filter((one) => one.node === node);
      if (mine.length === 0 || node.life?.isPaused !== false || !this.isSpare) return false;
      const { group } = mine[Math.floor(strength * 2 * mine.length)] as (typeof mine)[number];
      this.lost.add(node);
      node.life?.run(() => {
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
    const led = groups.filter(({ node, group }) => group.raft.isLeader && node.life?.isPaused === false);
    if (led.length === 0) return false;
    const { node, group } = led[Math.floor((strength - 0.5) * 2 * led.length)] as (typeof led)[number];
    const { voters, learners } = group.raft.configuration;
    const learner = learners[0];
    const target =
      learner === undefined
        ? { voters: voters.slice(1), learners: voters.slice(0, 1) }
        : { voters: [...voters, learner], learners: learners.slice(1) };
    if (learner === undefined && !this.isSpare) return false;
    if (learner !== undefined && group.voterOn(group.nodes.get(learner) ?? node.id) !== 0) return false;
    let begun = false;
    node.life?.run(() => {
      begun = typeof group.raft.proposeConfiguration(target) !== 'string';
      if (begun) node.host?.wake(group);
    });
    return begun;
  }

  private async underFaults(): Promise<void> {
    for (const node of this.nodes) node.start();
    for (const workload of this.workloads) workload.start();
    this.leaderless?.start();
    this.watches?.start();
    this.transactions?.start();
    this.mergingWatchers?.start();
    this.injection.plan(this.faults);
    await this.world.runUntil(this.faultsEndMs);
  }

  /** Ends the faults. The cluster must recover, serve requests, and converge byte for byte. */
  private async recover(): Promise<void> {
    const { world } = this;
    this.trace('fault', 'all faults end', {});
    this.injection.heal();
    const endMs = world.nowMs + recoveryMs;
    await world.runUntil(world.nowMs + 500);
    this.isAsking = false;
    for (const workload of this.everyWorkload) workload.stop();
    this.leaderless?.clients.stop();
    this.transactions?.stop();
    const isIdle = (): boolean => this.transactions?.isIdle !== false;
    await world.runUntil(endMs, () => isIdle() && this.everyWorkload.every((workload) => workload.isIdle));
    await this.watches?.judge();
    await this.transactions?.judge();
    let readsLeft = this.workloads.length;
    for (const workload of this.workloads) {
      workload.readAll().then(
        () => {
          readsLeft--;
        },
        (error: unknown) => world.fail(new Violation('liveness', `a client cannot read: ${messageOf(error)}`)),
      );
    }
    const isSettled = (): boolean => readsLeft === 0 && hasConverged(this.nodes);
    const restore = (): void => {
      restoreMembership(this.nodes);
      world.at(200, restore);
    };
    restore();
    await world.runUntil(endMs, isSettled);
    if (!isSettled())
      throw new Violation(
        'liveness',
        `not converged ${recoveryMs} ms after the last fault: ${describeNodes(this.nodes)}`,
      );
    // Let the applied entries reach the engine. An abandoned write may still arrive; then wait again until it
    // completes.
    let compared: string;
    do {
      compared = describeNodes(this.nodes);
      await world.runUntil(world.nowMs + engineDelayMs);
    } while ((!hasConverged(this.nodes) || describeNodes(this.nodes) !== compared) && world.nowMs < endMs);
    if (this.leaderless === undefined) {
      compareStates(this.nodes);
      return;
    }
    await this.leaderless.judge(endMs);
    await this.mergingWatchers?.judge();
    await world.runUntil(world.nowMs + engineDelayMs);
    this.leaderless.judgeRemains();
  }
}
