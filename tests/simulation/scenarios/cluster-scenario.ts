/**
 * A scripted scenario for a self-managed cluster; `scenario.ts` is the equivalent for bare hosts. Nodes bootstrap,
 * join, leave, crash and return while clients work. The checks of `checks.ts` and `cluster-checks.ts` run after every
 * event. At the end all faults are healed: the cluster must settle and converge, and the history must be linearizable.
 */
import type { ExecutionContext } from 'ava';
import type { ShardId } from '../../../src/base/index.js';
import { initHash } from '../../../src/protocol/ring/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterSettings,
  isMoving,
  type ManagerAnswer,
  type ManagerRequest,
  type MapChange,
} from '../../../src/protocol/wire/index.js';
import type { OperationRecord } from '../../harness/checker/index.js';
import { assertLinearizable, engineDelayMs } from '../checkers/convergence.js';
import { Violation } from '../checkers/raft-checks.js';
import { SimClientWorkload, type WorkloadOptions } from '../workloads/client-workload.js';
import { SimCluster, type SimClusterOptions } from '../world/sim-cluster.js';
import type { SimNode, SimNodeSettings } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import { SimWorld } from '../world/world.js';
import { defaultHostLimits, defaultRaftSettings } from './scenario.js';
import { ScenarioClient, scenarioBucket } from './scenario-client.js';
import { scenarioSeeds } from './scenario-seeds.js';

export type ClusterScenarioOptions = Pick<SimClusterOptions, 'locationOf'> & {
  readonly founders?: number;
  readonly spares?: number;
  readonly shards?: number;
  readonly replication?: number;
  readonly management?: Partial<ClusterSettings>;
  readonly limits?: Partial<SimNodeSettings['limits']>;
  readonly seeds?: readonly number[];
};

/** The maximum time for a cluster to settle after the faults end. */
const maxRecoveryMs = 60_000;
const maxReportedLines = 60;

export class ClusterScenario {
  readonly world: SimWorld;
  readonly cluster: SimCluster;
  readonly traceLines: string[] = [];
  readonly client: ScenarioClient;
  readonly workloads: SimClientWorkload[] = [];
  private readonly options: SimClusterOptions;
  private readonly otherClusters: SimCluster[] = [];
  private lastStamp = 0;
  private readonly logTriggers: { readonly text: string; readonly action: (node: SimNode) => void }[] = [];
  private readonly changeTriggers: {
    readonly matches: (change: MapChange, map: ClusterMap) => boolean;
    readonly action: () => void;
  }[] = [];

  constructor(
    readonly seed: number,
    {
      founders = 3,
      spares = 0,
      shards = 4,
      replication = 3,
      management = {},
      limits = {},
      ...otherOptions
    }: ClusterScenarioOptions,
  ) {
    const world = new SimWorld(seed);
    this.world = world;
    const settings = {
      raft: defaultRaftSettings,
      limits: { ...defaultHostLimits, ...limits },
      segmentBytes: 256 * 1024,
      cacheBytes: 100_000,
    };
    const options = { founders, spares, shards, replication, settings, ...otherOptions };
    this.options = { ...options, management: { downAfterMs: 4000, ...management } };
    this.cluster = new SimCluster(world, this.options, (...line) => this.trace(...line));
    this.cluster.onChange = (change, map) => {
      for (const trigger of [...this.changeTriggers]) {
        if (!trigger.matches(change, map)) continue;
        this.changeTriggers.splice(this.changeTriggers.indexOf(trigger), 1);
        world.schedule(0, trigger.action);
      }
    };
    this.client = this.newClient(1);
  }

  /** A client that is not connected yet. Only the history of `client` is checked. */
  newClient(clientNumber: number): ScenarioClient {
    const nextStamp = (): number => this.lastStamp++;
    const { world, network } = this.cluster;
    return new ScenarioClient({ world, network, name: `c${clientNumber}`, clientNumber, timeoutMs: 20_000, nextStamp });
  }

  /** Another cluster of the same name on the same network, with its own checkers. Its nodes are not started. */
  addCluster(machinePrefix: string, options: Partial<SimClusterOptions> = {}): SimCluster {
    const fullOptions = { ...this.options, ...options, machinePrefix, network: this.cluster.network };
    const cluster = new SimCluster(this.world, fullOptions, (...line) => this.trace(...line));
    this.otherClusters.push(cluster);
    return cluster;
  }

  private get machines(): readonly SimNode[] {
    return [this.cluster, ...this.otherClusters].flatMap(({ nodes, duplicates }) => [...nodes, ...duplicates]);
  }

  trace(name: string, event: string, fields: Readonly<Record<string, unknown>> = {}): void {
    this.traceLines.push(
      `${this.world.nowMs.toFixed(2).padStart(9)} ${name.padEnd(5)} ${event} ${JSON.stringify(fields)}`,
    );
    const node = this.machines.find((machine) => machine.name === name);
    for (const trigger of [...this.logTriggers]) {
      if (!event.includes(trigger.text) || node === undefined) continue;
      this.logTriggers.splice(this.logTriggers.indexOf(trigger), 1);
      this.world.schedule(0, () => trigger.action(node));
    }
  }

  /** The first time that a node logs this text, runs the action on that node as a separate event. */
  whenLogged(text: string, action: (node: SimNode) => void): void {
    this.logTriggers.push({ text, action });
  }

  /** Runs the action at the first map change of this kind. */
  whenChanged(kind: MapChange['kind'], action: () => void): void {
    this.changeTriggers.push({ matches: (change) => change.kind === kind, action });
  }

  logCount(text: string): number {
    return this.traceLines.filter((line) => line.includes(text)).length;
  }

  changesOf(kind: MapChange['kind']): readonly MapChange[] {
    return this.cluster.clusterChecks.changes.filter((change) => change.kind === kind);
  }

  get map(): ClusterMap {
    return this.cluster.map;
  }

  node(id: string): SimNode {
    return this.cluster.node(id);
  }

  /** Waits until the cluster is bootstrapped and settled, and the client is connected. */
  async start(): Promise<void> {
    for (const node of this.cluster.founders) node.start();
    await this.untilSettled('the cluster is founded', 20_000);
    await this.wait(this.client.connect());
  }

  runFor(ms: number): Promise<void> {
    return this.world.runUntil(this.world.nowMs + ms);
  }

  async until(condition: () => boolean, maxMs: number, description: string): Promise<number> {
    const startMs = this.world.nowMs;
    await this.world.runUntil(startMs + maxMs, condition);
    if (condition()) return this.world.nowMs - startMs;
    const unsettledReason = this.cluster.unsettledReason() ?? 'the cluster is at rest';
    throw new Violation(
      'liveness',
      `not within ${maxMs} ms: ${description}; ${unsettledReason}${this.cluster.describe()}`,
    );
  }

  async wait<T>(promise: Promise<T>, maxMs = 60_000): Promise<T> {
    let isSettled = false;
    const onSettled = (): void => {
      isSettled = true;
    };
    promise.then(onSettled, onSettled);
    await this.until(() => isSettled, maxMs, 'an operation is answered');
    return promise;
  }

  /** Waits until the cluster has no work left and `extraCondition` holds. */
  untilSettled(
    description: string,
    maxMs = maxRecoveryMs,
    extraCondition: () => boolean = () => true,
  ): Promise<number> {
    let nextCheckMs = 0;
    let isSettled = false;
    const check = (): boolean => {
      if (this.world.nowMs < nextCheckMs) return isSettled;
      nextCheckMs = this.world.nowMs + 20;
      isSettled = extraCondition() && this.cluster.unsettledReason() === undefined;
      return isSettled;
    };
    return this.until(check, maxMs, description);
  }

  /** Sends a request to the manager and waits for the response. */
  manage(request: ManagerRequest, timeoutMs = 20_000): Promise<ManagerAnswer> {
    return this.wait(this.client.raw.manage(request, timeoutMs));
  }

  /** Sends an admin command without waiting for the response. */
  sendCommand(request: ManagerRequest): void {
    this.client.raw.manage(request, 20_000).catch(() => {});
  }

  async put(key: string, value: string): Promise<void> {
    await this.wait(this.client.put(key, value));
  }

  get(key: string): Promise<string | null> {
    return this.wait(this.client.get(key));
  }

  /** Writes some data to every shard. */
  async fill(count = 40, bytes = 100): Promise<void> {
    for (let n = 0; n < count; n++) await this.put(`data-${n}`, `${n}-`.padEnd(bytes, 'x'));
  }

  async expectFilled(t: ExecutionContext, count = 40, bytes = 100): Promise<void> {
    for (let n = 0; n < count; n++) t.is(await this.get(`data-${n}`), `${n}-`.padEnd(bytes, 'x'));
  }

  startWorkload(options: Partial<WorkloadOptions> = {}): SimClientWorkload {
    const clientNumber = 100 + this.workloads.length;
    const process = new SimProcess(`w${clientNumber}`, this.world, { rate: 1, wallOffsetMs: 0 });
    const bus = this.cluster.network.connect(process.name, process);
    const defaults = { cluster: 'sim', bucket: scenarioBucket, keys: 12, concurrency: 2, thinkMs: 30 };
    const fullOptions = {
      ...defaults,
      leaseShare: 0.3,
      quorumShare: 0.2,
      singleReplicaShare: 0.1,
      largeShare: 0.1,
      timeoutMs: 5000,
      ...options,
    };
    const workload = new SimClientWorkload(clientNumber, this.world, process, bus, fullOptions, () => this.lastStamp++);
    this.workloads.push(workload);
    workload.start();
    return workload;
  }

  /** Partitions these processes from all others. */
  isolate(isolatedNames: readonly string[], noticedAfterMs = Number.POSITIVE_INFINITY): void {
    this.trace('fault', `${isolatedNames} cut off`);
    const processNames = [
      'c1',
      ...this.workloads.map((_, index) => `w${100 + index}`),
      ...this.machines.map(({ name }) => name),
    ];
    for (const isolated of isolatedNames) {
      for (const other of processNames) {
        if (isolatedNames.includes(other)) continue;
        this.cluster.network.cutLink(isolated, other, noticedAfterMs);
        this.cluster.network.cutLink(other, isolated, noticedAfterMs);
      }
    }
  }

  healPartitions(): void {
    this.trace('fault', 'all links mended');
    this.cluster.network.healAllLinks();
  }

  movingShards(): readonly ShardId[] {
    return allShards(this.map)
      .filter(isMoving)
      .map(({ id }) => id);
  }

  private get history(): readonly OperationRecord[] {
    return [...this.client.history, ...this.workloads.flatMap(({ history }) => history)];
  }

  /**
   * Heals all faults, restarts the nodes that are not permanently dead, and checks that the cluster settles and
   * converges.
   */
  async finish(): Promise<void> {
    this.trace('fault', 'all faults end');
    this.logTriggers.length = 0;
    const { cluster, world } = this;
    cluster.network.intercept = () => true;
    cluster.network.healAllLinks();
    for (const node of cluster.members) {
      node.process?.resume();
      node.start();
    }
    for (const workload of this.workloads) workload.stop();
    await this.until(() => this.workloads.every(({ isIdle }) => isIdle), maxRecoveryMs, 'clients are answered');
    await this.untilSettled('the cluster comes to rest');
    for (const key of new Set(this.history.map((record) => record.key))) await this.get(key);
    await this.untilSettled('the cluster agrees');
    // Let the applied entries reach the engine.
    await world.runUntil(world.nowMs + engineDelayMs);
    cluster.compareStates();
    assertLinearizable(this.history);
  }
}

const defaultSeeds = [1, 2];

/** Builds a test that runs the scenario, with its final checks, under each seed that `scenarioSeeds` selects. */
export const clusterScenario =
  (options: ClusterScenarioOptions, body: (t: ExecutionContext, s: ClusterScenario) => Promise<void>) =>
  async (t: ExecutionContext): Promise<void> => {
    await initHash();
    for (const seed of scenarioSeeds(options.seeds ?? defaultSeeds)) {
      const s = new ClusterScenario(seed, options);
      try {
        await body(t, s);
        await s.finish();
      } catch (error) {
        t.log(`seed ${seed}; the last of what happened:\n${s.traceLines.slice(-maxReportedLines).join('\n')}`);
        throw error;
      }
    }
    t.pass();
  };
