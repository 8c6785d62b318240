/**
 * A scripted scenario for a self-managed cluster; `scenario.ts` is the equivalent for bare hosts. Nodes bootstrap,
 * join, leave, crash and return while clients work. The checks of `raft-checks.ts` and `cluster-checks.ts` run after every
 * event. At the end all faults are healed: the cluster must settle and converge, and the history must be linearizable.
 */
import type { ExecutionContext } from 'ava';
import type { ShardId } from '../../../src/base/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterSettings,
  isMoving,
  type ManagerAnswer,
  type ManagerRequest,
  type MapChange,
} from '../../../src/protocol/wire/index.js';
import type { OperationRecord } from '../../../src/tools/linearizability/index.js';
import { assertLinearizable, engineDelayMs } from '../checkers/convergence.js';
import type { Network } from '../world/network.js';
import { SharedNetwork, type SharedServers } from '../world/servers/shared-network.js';
import { SimCluster, type SimClusterOptions } from '../world/sim-cluster.js';
import type { SimNode, SimNodeSettings } from '../world/sim-node.js';
import { BaseScenario, scenarioTest } from './base-scenario.js';
import { defaultHostLimits, defaultRaftSettings } from './scenario.js';
import { ScenarioClient } from './scenario-client.js';

export type ClusterScenarioOptions = Pick<SimClusterOptions, 'locationOf'> & {
  readonly founders?: number;
  readonly spares?: number;
  readonly shards?: number;
  readonly replication?: number;
  readonly management?: Partial<ClusterSettings>;
  readonly limits?: Partial<SimNodeSettings['limits']>;
  readonly raft?: Partial<SimNodeSettings['raft']>;
  readonly cpu?: SimNodeSettings['cpu'];
  readonly storage?: Pick<SimNodeSettings, 'sessions' | 'snapshotDelayMs'>;
  /** By default each process has its own nats-server. */
  readonly servers?: SharedServers;
  readonly seeds?: readonly number[];
};

/** The maximum time for a cluster to settle after the faults end. */
const maxRecoveryMs = 60_000;

export class ClusterScenario extends BaseScenario {
  readonly cluster: SimCluster;
  readonly client: ScenarioClient;
  private readonly options: SimClusterOptions;
  private readonly otherClusters: SimCluster[] = [];
  private readonly changeTriggers: {
    readonly matches: (change: MapChange, map: ClusterMap) => boolean;
    readonly action: () => void;
  }[] = [];

  constructor(
    seed: number,
    {
      founders = 3,
      spares = 0,
      shards = 4,
      replication = 3,
      management = {},
      limits = {},
      raft = {},
      cpu,
      storage,
      servers,
      ...otherOptions
    }: ClusterScenarioOptions,
  ) {
    super(seed, { keys: 12, thinkMs: 30, timeoutMs: 5000 });
    const { world } = this;
    const settings = {
      raft: { ...defaultRaftSettings, ...raft },
      limits: { ...defaultHostLimits, ...limits },
      segmentBytes: 256 * 1024,
      cacheBytes: 100_000,
      cpu,
      ...storage,
    };
    const options = { founders, spares, shards, replication, settings, ...otherOptions };
    this.options = {
      ...options,
      ...(servers && { network: new SharedNetwork(world, servers) }),
      management: { downAfterMs: 4000, ...management },
    };
    this.cluster = new SimCluster(world, this.options, this.trace);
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
    const { world, network, nextStamp } = this;
    return new ScenarioClient({ world, network, name: `c${clientNumber}`, clientNumber, timeoutMs: 20_000, nextStamp });
  }

  /** Another cluster of the same name on the same network, with its own checkers. Its nodes are not started. */
  addCluster(machinePrefix: string, options: Partial<SimClusterOptions> = {}): SimCluster {
    const fullOptions = { ...this.options, ...options, machinePrefix, network: this.cluster.network };
    const cluster = new SimCluster(this.world, fullOptions, this.trace);
    this.otherClusters.push(cluster);
    return cluster;
  }

  get network(): Network {
    return this.cluster.network;
  }

  protected describe(): string {
    return this.cluster.describeWithReason();
  }

  protected get machines(): readonly SimNode[] {
    return [this.cluster, ...this.otherClusters].flatMap(({ nodes, duplicates }) => [...nodes, ...duplicates]);
  }

  /** Runs the action at the first map change of this kind. */
  whenChanged(kind: MapChange['kind'], action: () => void): void {
    this.changeTriggers.push({ matches: (change) => change.kind === kind, action });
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

  /** Waits until the cluster has no work left and `extraCondition` holds. */
  untilSettled(
    description: string,
    maxMs = maxRecoveryMs,
    extraCondition: () => boolean = () => true,
  ): Promise<number> {
    const isSettled = (): boolean => extraCondition() && this.cluster.unsettledReason() === undefined;
    return this.until(this.world.throttle(20, isSettled), maxMs, description);
  }

  /** Sends a request to the manager and waits for the response. */
  manage(request: ManagerRequest, timeoutMs = 20_000): Promise<ManagerAnswer> {
    return this.wait(this.client.raw.admin.manage(request, timeoutMs));
  }

  /** Sends an admin command without waiting for the response. */
  sendCommand(request: ManagerRequest): void {
    this.client.raw.admin.manage(request, 20_000).catch(() => {});
  }

  /** Writes some data to every shard. */
  async fill(count = 40, bytes = 100): Promise<void> {
    for (let n = 0; n < count; n++) await this.put(`data-${n}`, `${n}-`.padEnd(bytes, 'x'));
  }

  async expectFilled(t: ExecutionContext, count = 40, bytes = 100): Promise<void> {
    for (let n = 0; n < count; n++) t.is(await this.get(`data-${n}`), `${n}-`.padEnd(bytes, 'x'));
  }

  /** Partitions these processes from all others. */
  isolate(isolatedNames: readonly string[], noticedAfterMs = Number.POSITIVE_INFINITY): void {
    this.trace('fault', `${isolatedNames} cut off`);
    const processNames = ['c1', ...this.workloadNames, ...this.machines.map(({ name }) => name)];
    const otherNames = processNames.filter((name) => !isolatedNames.includes(name));
    this.cutLinks(isolatedNames, otherNames, noticedAfterMs);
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
    // Let the applied entries reach the engine. The manager may change the map meanwhile, such as by ending a check.
    let restingEpoch: number;
    do {
      await this.untilSettled('the cluster agrees');
      restingEpoch = this.map.epoch;
      await world.runUntil(world.nowMs + engineDelayMs);
    } while (this.map.epoch !== restingEpoch);
    cluster.compareStates();
    assertLinearizable(this.history);
  }
}

const defaultSeeds = [1, 2];

/** Builds a test that runs the scenario, with its final checks, under each seed that `scenarioSeeds` selects. */
export const clusterScenario = (
  options: ClusterScenarioOptions,
  body: (t: ExecutionContext, s: ClusterScenario) => Promise<void>,
) => scenarioTest(options.seeds ?? defaultSeeds, (seed) => new ClusterScenario(seed, options), body);
