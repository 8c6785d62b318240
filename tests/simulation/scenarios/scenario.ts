/**
 * A scripted scenario in the deterministic simulation: a cluster, clients, and faults at exact moments. The checks of
 * `checks.ts` run after every event. At the end all faults are healed: the cluster must recover, its replicas must hold
 * the same bytes, and the history must be linearizable.
 *
 * `scenario(options, body)` builds one test. It runs the script under a few seeds, and prints a failing seed with the
 * last trace lines.
 */
import type { ExecutionContext } from 'ava';
import { nodeId, type ShardId } from '../../../src/base/index.js';
import { foundingMap } from '../../../src/node/cluster/index.js';
import type { RaftGroup } from '../../../src/node/multiraft/groups/group.js';
import type { HostLimits } from '../../../src/node/multiraft/groups/options.js';
import { arcIndexAt, initHash, ringHash } from '../../../src/protocol/ring/index.js';
import type { ClusterMap } from '../../../src/protocol/wire/index.js';
import type { RaftOptions } from '../../../src/raft/index.js';
import type { OperationRecord } from '../../harness/checker/index.js';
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
import { RaftChecks, Violation } from '../checkers/raft-checks.js';
import { SimClientWorkload, type WorkloadOptions } from '../workloads/client-workload.js';
import { bucketsWith, withBuckets } from '../workloads/leaderless-buckets.js';
import { Network } from '../world/network.js';
import { noDiskFaults } from '../world/sim-disk.js';
import { SimNode, type SimNodeSettings } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import { TrafficMonitor } from '../world/traffic.js';
import { SimWorld } from '../world/world.js';
import { ScenarioClient, scenarioBucket } from './scenario-client.js';
import { scenarioSeeds } from './scenario-seeds.js';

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
  /** The feature level. Default: the first. */
  readonly level?: number;
  /** Only a manager assigns identities. Without them, bare hosts issue the watch tokens of release 0.2. */
  readonly hasIdentities?: boolean;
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
const maxReportedLines = 40;

export class Scenario {
  readonly world: SimWorld;
  readonly network: Network;
  readonly traffic: TrafficMonitor;
  readonly checks: RaftChecks;
  readonly map: ClusterMap;
  readonly nodes: readonly SimNode[];
  readonly shards: number;
  /** The trace, one line per event. */
  readonly traceLines: string[] = [];
  /** The default client. A scenario may create more. */
  readonly client: ScenarioClient;
  private readonly clients: ScenarioClient[] = [];
  private readonly workloads: SimClientWorkload[] = [];
  private lastStamp = 0;
  private readonly logTriggers: { readonly text: string; readonly action: (node: SimNode) => void }[] = [];

  constructor(
    readonly seed: number,
    private readonly options: ScenarioOptions,
  ) {
    const world = new SimWorld(seed);
    this.world = world;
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
    const mapWithLevel = options.level === undefined ? map : { ...map, level: options.level };
    this.map = options.hasIdentities === true ? withIdentities(mapWithLevel) : mapWithLevel;
    const settings: SimNodeSettings = {
      raft: { ...defaultRaftSettings, ...options.raft },
      limits: { ...defaultHostLimits, ...options.limits },
      segmentBytes: options.segmentBytes ?? 256 * 1024,
      cacheBytes: options.cacheBytes ?? 100_000,
      cpu: options.cpu,
    };
    const trace = (node: string, event: string, fields: Readonly<Record<string, unknown>> = {}): void =>
      this.trace(node, event, fields);
    const deps = { world, network: this.network, checks: this.checks, map: this.map, settings, trace };
    this.nodes = ids.map((id) => new SimNode(id, deps));
    world.afterEvent = (processName) => {
      const node = this.nodes.find(({ id }) => id === processName);
      if (node?.host !== undefined) this.checks.observe(node.id, node.host);
    };
    this.client = this.newClient('c1');
  }

  private trace(name: string, event: string, fields: Readonly<Record<string, unknown>>): void {
    this.traceLines.push(
      `${this.world.nowMs.toFixed(2).padStart(9)} ${name.padEnd(5)} ${event} ${JSON.stringify(fields)}`,
    );
    const node = this.nodes.find(({ id }) => id === name);
    for (const trigger of [...this.logTriggers]) {
      if (!event.includes(trigger.text) || node === undefined) continue;
      this.logTriggers.splice(this.logTriggers.indexOf(trigger), 1);
      this.world.schedule(0, () => trigger.action(node));
    }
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

  runFor(ms: number): Promise<void> {
    return this.world.runUntil(this.world.nowMs + ms);
  }

  /** Runs until the condition holds; returns the milliseconds that took. */
  async until(condition: () => boolean, maxMs: number, description: string): Promise<number> {
    const startMs = this.world.nowMs;
    await this.world.runUntil(startMs + maxMs, condition);
    if (condition()) return this.world.nowMs - startMs;
    throw new Violation('liveness', `not within ${maxMs} ms: ${description}; ${describeNodes(this.nodes)}`);
  }

  /** Runs until the promise is settled. */
  async wait<T>(promise: Promise<T>, maxMs = 60_000): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => {
      isSettled = true;
    };
    promise.then(onSettled, onSettled);
    await this.until(() => isSettled, maxMs, 'an operation is answered');
    return promise;
  }

  /** Writes and waits; returns the milliseconds that took. */
  async put(key: string, value: string): Promise<number> {
    const startMs = this.world.nowMs;
    await this.wait(this.client.put(key, value));
    return this.world.nowMs - startMs;
  }

  get(key: string, consistency?: 'linearizable' | 'lease'): Promise<string | null> {
    return this.wait(this.client.get(key, consistency));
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
    const { world, network } = this;
    const nextStamp = (): number => this.lastStamp++;
    const { timeoutMs = 10_000 } = this.options;
    const hostOption = hostNode === undefined ? {} : { hostNode };
    const clientNumber = this.clients.length + 1;
    const client = new ScenarioClient({ world, network, name, clientNumber, timeoutMs, nextStamp, ...hostOption });
    this.clients.push(client);
    return client;
  }

  /** Runs random operations until `finish`. */
  startWorkload(options: Partial<WorkloadOptions> = {}): SimClientWorkload {
    const clientNumber = 100 + this.workloads.length;
    const process = new SimProcess(`w${clientNumber}`, this.world, { rate: 1, wallOffsetMs: 0 });
    const bus = this.network.connect(process.name, process);
    const defaults = {
      cluster: 'sim',
      bucket: scenarioBucket,
      keys: 6,
      concurrency: 2,
      thinkMs: 20,
      leaseShare: 0.3,
      quorumShare: 0.2,
      singleReplicaShare: 0.1,
      largeShare: 0.1,
    };
    const fullOptions = { ...defaults, timeoutMs: 3000, ...options };
    const workload = new SimClientWorkload(clientNumber, this.world, process, bus, fullOptions, () => this.lastStamp++);
    this.workloads.push(workload);
    workload.start();
    return workload;
  }

  private get processNames(): readonly string[] {
    const workloads = this.workloads.map((_, index) => `w${100 + index}`);
    return [...this.nodes.map(({ id }) => id as string), ...this.clients.map(({ name }) => name), ...workloads];
  }

  /** Partitions the two sides. The NATS servers notice after the delay, or never. */
  partition(side: readonly string[], otherSide: readonly string[], noticedAfterMs = Number.POSITIVE_INFINITY): void {
    this.trace('fault', `cut ${side.join(' ')} from ${otherSide.join(' ')}`, { noticedAfterMs });
    for (const a of side) {
      for (const b of otherSide) {
        this.network.cutLink(a, b, noticedAfterMs);
        this.network.cutLink(b, a, noticedAfterMs);
      }
    }
  }

  /** Partitions these processes from all others. */
  isolate(side: readonly string[], noticedAfterMs?: number): void {
    const otherNames = this.processNames.filter((name) => !side.includes(name));
    this.partition(side, otherNames, noticedAfterMs);
  }

  healPartitions(): void {
    this.trace('fault', 'all links mended', {});
    this.network.healAllLinks();
  }

  /** Hangs the node's log writes for that long. */
  hangDisk(node: SimNode, forMs: number): void {
    this.trace('fault', `the disk of ${node.id} hangs`, { forMs });
    node.machine.faults.hangsUntilMs = this.world.nowMs + forMs;
  }

  /** How often this text was logged. */
  logCount(text: string): number {
    return this.traceLines.filter((line) => line.includes(text)).length;
  }

  /** The first time that a node logs this text, runs the action on that node as a separate event. */
  whenLogged(text: string, action: (node: SimNode) => void): void {
    this.logTriggers.push({ text, action });
  }

  get history(): readonly OperationRecord[] {
    return [...this.clients.flatMap(({ history }) => history), ...this.workloads.flatMap(({ history }) => history)];
  }

  /** Heals all faults, and checks recovery, convergence and linearizability. */
  async finish(): Promise<void> {
    this.trace('fault', 'all faults end', {});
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
    const restore = (): void => {
      restoreMembership(this.nodes);
      this.world.schedule(200, restore);
    };
    restore();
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
export const scenario =
  (options: ScenarioOptions, body: (t: ExecutionContext, s: Scenario) => Promise<void>) =>
  async (t: ExecutionContext): Promise<void> => {
    await initHash();
    for (const seed of scenarioSeeds(options.seeds ?? defaultSeeds)) {
      const s = new Scenario(seed, options);
      try {
        await s.start();
        await body(t, s);
        await s.finish();
      } catch (error) {
        t.log(`seed ${seed}; the last of what happened:\n${s.traceLines.slice(-maxReportedLines).join('\n')}`);
        throw error;
      }
    }
    t.pass();
  };
