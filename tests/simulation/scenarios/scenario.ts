/**
 * A scripted scenario in the deterministic simulation: a cluster, clients, and faults at exact moments. The checks of
 * `raft-checks.ts` run after every event. At the end all faults are healed: the cluster must recover, its replicas must hold
 * the same bytes, and the history must be linearizable.
 *
 * `scenario(options, body)` builds one test. It runs the script under a few seeds, and prints a failing seed with the
 * last trace lines.
 */
import type { ExecutionContext } from 'ava';
import { newestFeatureLevel, nodeId, type ShardId } from '../../../src/base/index.js';
import { foundingMap } from '../../../src/node/cluster/index.js';
import type { RaftGroup } from '../../../src/node/multiraft/groups/group.js';
import type { HostLimits } from '../../../src/node/multiraft/groups/options.js';
import { arcIndexAt, ringHash } from '../../../src/protocol/ring/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import type { RaftOptions } from '../../../src/raft/index.js';
import type { OperationRecord } from '../../../src/tools/linearizability/index.js';
import {
  defaultClusterSettings,
  defaultRaftTimings,
  withIdentities,
  withoutSystem,
} from '../../support/builders/maps.js';
import {
  assertLinearizable,
  compareStates,
  describeNodes,
  engineDelayMs,
  hasConverged,
  restoreMembership,
} from '../checkers/convergence.js';
import { RaftChecks } from '../checkers/raft-checks.js';
import { bucketsWith, withBuckets } from '../workloads/leaderless-buckets.js';
import { Network } from '../world/network.js';
import { noDiskFaults } from '../world/sim-disk.js';
import { SimNode, type SimNodeSettings } from '../world/sim-node.js';
import { TrafficMonitor } from '../world/traffic.js';
import { BaseScenario, scenarioTest } from './base-scenario.js';
import { ScenarioClient, scenarioBucket } from './scenario-client.js';

export type ScenarioOptions = {
  readonly nodes?: number;
  readonly shards?: number;
  readonly raft?: Partial<Omit<RaftOptions, 'replicaId'>>;
  readonly limits?: Partial<HostLimits>;
  readonly segmentBytes?: number;
  readonly cacheBytes?: number;
  /** Replicas per shard. Default: one on every node. */
  readonly replicas?: number;
  /** Adds leaderless buckets, named after their merge kinds. */
  readonly isLeaderless?: boolean;
  readonly cpu?: SimNodeSettings['cpu'];
  /** The feature level. Default: the newest. */
  readonly level?: number;
  /** The timeout of each operation, including its retries. */
  readonly timeoutMs?: number;
  readonly seeds?: readonly number[];
};

/** A node's default settings, except for the sizes. */
export const defaultRaftSettings: SimNodeSettings['raft'] = {
  electionTimeoutMs: 1000,
  heartbeatIntervalMs: 50,
  voteHoldMs: 200,
  leaseMs: 150,
  maxAppendBytes: 40_000,
  maxInflightAppends: 64,
  maxUncommittedBytes: 1_000_000,
  quiesceAfterMs: 1e9,
};

export const defaultHostLimits: HostLimits = {
  maxKeyBytes: 4096,
  maxValueBytes: 32_768,
  maxInflightOperations: 1000,
  maxPendingWriteBytes: 4_000_000,
  retainedLogBytes: 1_000_000,
  trailingLogBytes: 0,
  restoringLogBytes: 10_000_000,
  trimEveryBytes: 10_000_000,
  packEveryBytes: 1_000_000,
  diskStallMs: 2000,
};

/** The maximum time for a cluster to recover after the faults end. */
const maxRecoveryMs = 30_000;

export class Scenario extends BaseScenario {
  readonly network: Network;
  readonly traffic: TrafficMonitor;
  readonly checks: RaftChecks;
  readonly map: ClusterMap;
  readonly nodes: readonly SimNode[];
  readonly shards: number;
  readonly client: ScenarioClient;
  private readonly clients: ScenarioClient[] = [];

  constructor(
    seed: number,
    private readonly options: ScenarioOptions,
  ) {
    super(seed, { keys: 6, thinkMs: 20, timeoutMs: 3000 });
    const { world, trace } = this;
    this.network = new Network(world);
    this.traffic = new TrafficMonitor(this.network);
    this.checks = new RaftChecks(
      (value) => world.addToDigest(value),
      () => {},
    );
    const { nodes = 3, shards = 1, replicas = nodes } = options;
    this.shards = shards;
    const ids = Array.from({ length: nodes }, (_, index) => nodeId(`n${index + 1}`));
    const initialMap = withoutSystem(
      foundingMap({
        cluster: 'sim',
        shards,
        replication: replicas,
        nodes: ids.map((id) => ({ id, zone: 'z', weight: 1 })),
        buckets: [{ name: scenarioBucket, id: 1 }],
        management: defaultClusterSettings,
        raft: defaultRaftTimings,
      }),
    );
    const map = options.isLeaderless === true ? withBuckets(initialMap, bucketsWith(2, 2)) : initialMap;
    this.map = withIdentities({ ...map, level: options.level ?? newestFeatureLevel });
    const settings: SimNodeSettings = {
      raft: { ...defaultRaftSettings, ...options.raft },
      limits: { ...defaultHostLimits, ...options.limits },
      segmentBytes: options.segmentBytes ?? 256 * 1024,
      cacheBytes: options.cacheBytes ?? 100_000,
      cpu: options.cpu,
    };
    const deps = { world, network: this.network, checks: this.checks, map: this.map, settings, trace };
    this.nodes = ids.map((id) => new SimNode(id, deps));
    world.afterEvent = (processName) => {
      const node = this.nodes.find(({ id }) => id === processName);
      if (node?.host !== undefined) this.checks.observe(node.id, node.host);
    };
    this.client = this.newClient('c1');
  }

  protected get machines(): readonly SimNode[] {
    return this.nodes;
  }

  protected describe(): string {
    return describeNodes(this.nodes);
  }

  /** Waits until every node runs, every shard has its preferred leader, and the client is connected. */
  async start(): Promise<void> {
    for (const node of this.nodes) node.start();
    await this.until(() => this.shardIds.every((shardId) => this.isSettled(shardId)), 10_000, 'the first leaders');
    await this.wait(this.client.connect());
  }

  private isSettled(shardId: ShardId): boolean {
    const leader = this.leaderOf(shardId);
    return leader !== undefined && leader.id === this.map.shards.find(({ id }) => id === shardId)?.replicas[0]?.nodeId;
  }

  get shardIds(): readonly ShardId[] {
    return this.map.shards.map(({ id }) => id);
  }

  /** The shard of a single-shard scenario. */
  get shard(): ShardId {
    return this.shardIds[0] as ShardId;
  }

  /** A key of that shard; different for every `number`. */
  keyOf(shardId: ShardId, ordinal = 0): string {
    const starts = this.map.shards.map(({ arcStart }) => arcStart);
    for (let index = 0, matchCount = 0; ; index++) {
      const key = `key-${index}`;
      if (this.map.shards[arcIndexAt(starts, ringHash(Buffer.from(key)))]?.id !== shardId) continue;
      if (matchCount++ === ordinal) return key;
    }
  }

  groupOf(node: SimNode, shardId: ShardId): RaftGroup | undefined {
    for (const group of node.host?.replicas() ?? []) if (group.shardId === shardId) return group;
    return undefined;
  }

  /** This node's replica, which must exist. */
  group(node: SimNode, shardId: ShardId): RaftGroup {
    const group = this.groupOf(node, shardId);
    if (group === undefined) throw new Error(`${node.id} holds no replica of shard ${shardId}`);
    return group;
  }

  /** The leader of the latest term, once all entries of earlier terms are decided and it may commit. */
  leaderOf(shardId: ShardId): SimNode | undefined {
    let leader: SimNode | undefined;
    let term = 0;
    for (const node of this.nodes) {
      const raft = this.groupOf(node, shardId)?.raft;
      if (raft === undefined || !raft.isLeader || raft.currentTerm <= term) continue;
      term = raft.currentTerm;
      leader = raft.term(raft.commitIndex) === term ? node : undefined;
    }
    return leader;
  }

  leader(shardId: ShardId = this.shard): SimNode {
    const leader = this.leaderOf(shardId);
    if (leader === undefined) throw new Error(`nobody leads shard ${shardId}`);
    return leader;
  }

  /** The other nodes, in the order of their names. */
  followers(shardId: ShardId = this.shard): readonly SimNode[] {
    const leader = this.leader(shardId);
    return this.nodes.filter((node) => node !== leader);
  }

  follower(shardId: ShardId = this.shard): SimNode {
    return this.followers(shardId)[0] as SimNode;
  }

  /** Fills a shard: `count` values of `bytes` each, one after another, so that each has an entry of its own. */
  async fill(count: number, bytes: number, name = 'filler', shardId: ShardId = this.shard): Promise<void> {
    for (let n = 0; n < count; n++) {
      await this.put(this.keyOf(shardId, n + 10), `${name}-${n}-`.padEnd(bytes, 'x'));
    }
  }

  /** Creates an in-process client on this node, like the one behind the public API. */
  async clientIn(hostNode: SimNode): Promise<ScenarioClient> {
    const client = this.newClient(hostNode.id, hostNode);
    await this.wait(client.connect());
    return client;
  }

  newClient(name: string, hostNode?: SimNode): ScenarioClient {
    const { world, network, nextStamp } = this;
    const { timeoutMs = 10_000 } = this.options;
    const hostOption = hostNode === undefined ? {} : { hostNode };
    const clientNumber = this.clients.length + 1;
    const client = new ScenarioClient({ world, network, name, clientNumber, timeoutMs, nextStamp, ...hostOption });
    this.clients.push(client);
    return client;
  }

  private get processNames(): readonly string[] {
    return [
      ...this.nodes.map(({ id }) => id as string),
      ...this.clients.map(({ name }) => name),
      ...this.workloadNames,
    ];
  }

  /** Partitions the two sides. The NATS servers notice after the delay, or never. */
  partition(side: readonly string[], otherSide: readonly string[], noticedAfterMs = Number.POSITIVE_INFINITY): void {
    this.trace('fault', `cut ${side.join(' ')} from ${otherSide.join(' ')}`, { noticedAfterMs });
    this.cutLinks(side, otherSide, noticedAfterMs);
  }

  /** Partitions these processes from all others. */
  isolate(side: readonly string[], noticedAfterMs?: number): void {
    const otherNames = this.processNames.filter((name) => !side.includes(name));
    this.partition(side, otherNames, noticedAfterMs);
  }

  /** Hangs the node's log writes for that long. */
  hangDisk(node: SimNode, forMs: number): void {
    this.trace('fault', `the disk of ${node.id} hangs`, { forMs });
    node.machine.faults.hangsUntilMs = this.world.nowMs + forMs;
  }

  get history(): readonly OperationRecord[] {
    return [...this.clients.flatMap(({ history }) => history), ...this.workloads.flatMap(({ history }) => history)];
  }

  async finish(): Promise<void> {
    this.trace('fault', 'all faults end');
    this.traffic.rules.clear();
    this.logTriggers.length = 0;
    this.network.healAllLinks();
    Object.assign(this.network.faults, { loss: 0, duplication: 0, reorder: 0, jitterMs: 0 });
    for (const node of this.nodes) {
      Object.assign(node.machine.faults, noDiskFaults);
      node.process?.resume();
      node.start();
    }
    for (const workload of this.workloads) workload.stop();
    restoreMembership(this.world, this.nodes);
    const isSettled = (): boolean => this.workloads.every(({ isIdle }) => isIdle) && hasConverged(this.nodes);
    await this.until(isSettled, maxRecoveryMs, 'the cluster comes back and agrees');
    const keys = new Set(this.history.map(({ key }) => key));
    for (const key of keys) await this.get(key);
    await this.until(isSettled, maxRecoveryMs, 'the cluster agrees');
    // Let the applied entries reach the engine.
    await this.runFor(engineDelayMs);
    if (this.options.replicas === undefined) compareStates(this.nodes);
    assertLinearizable(this.history);
  }
}

const defaultSeeds = [1, 2, 3];

/** Builds a test that runs the scenario, with its final checks, under each seed that `scenarioSeeds` selects. */
export const scenario = (options: ScenarioOptions, body: (t: ExecutionContext, s: Scenario) => Promise<void>) =>
  scenarioTest(
    options.seeds ?? defaultSeeds,
    (seed) => new Scenario(seed, options),
    async (t, s) => {
      await s.start();
      await body(t, s);
    },
  );
