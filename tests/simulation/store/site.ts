/**
 * One cluster as its clients see it. Its network persists when its disks are rolled back or another cluster takes its
 * name.
 */

import { newestFeatureLevel } from '../../../src/base/index.js';
import { connectClient, type RoutedClient } from '../../../src/client/direct/index.js';
import type { OrderedReads } from '../../../src/node/watch/index.js';
import { featureLevelOf, type ManagerRequest, type MapChange } from '../../../src/protocol/wire/index.js';
import { checkLeases } from '../checkers/convergence.js';
import type { KeptIndex } from '../checkers/forced-recovery.js';
import { leadersSettingOf } from '../node-settings.js';
import { ClusterFaultInjector } from '../world/faults/cluster-fault-injector.js';
import { FaultInjector } from '../world/faults/fault-injector.js';
import type { SimFault } from '../world/faults/faults.js';
import { Network } from '../world/network.js';
import type { ServiceSettings } from '../world/node-services.js';
import { SimCluster } from '../world/sim-cluster.js';
import type { SimNodeDeps, SimNodeSettings } from '../world/sim-node.js';
import { SimProcess, wallStartMs } from '../world/sim-process.js';
import type { SimWorld } from '../world/world.js';
import { limitRecordsPerTurn } from './checkers/turn-limit.js';
import { Disturbances } from './disturbances.js';
import type { FeatureEffects } from './features.js';
import { clusterName, startSiteServices, subjectPrefix } from './node-services.js';
import { BucketEras } from './oracle/eras.js';
import { type BucketOracle, type ForcedRecovery, type OracleVersion, Timeline } from './oracle/oracle.js';
import { recordChanges } from './oracle/recorder.js';

/** Machines per cluster. Those that do not bootstrap it may join. */
export const machinesPerSite = 5;
export const commandTimeoutMs = 3000;
/** A node with a wrong clock estimates the time from its peers' clocks and its own monotonic one, which may drift. */
const outvotedSlackMs = 5000;

export type SimSiteDeps = {
  readonly world: SimWorld;
  readonly trace: SimNodeDeps['trace'];
  readonly effects: FeatureEffects;
  readonly name: string;
  readonly settings: SimNodeSettings;
  /** The site whose buckets this one mirrors. */
  readonly source?: SimSite;
  /** The cluster is founded at this feature level. If it is not the newest, a setting holds it until the upgrade. */
  readonly firstLevel: number;
  /** How many machines may lose their data in the whole run. */
  readonly maxLosses: number;
  /** The NATS server has the smallest `max_payload` that a node accepts. */
  readonly hasSmallMessages: boolean;
  /** The numbers of shards and of founding nodes to draw from. */
  readonly shardCounts?: readonly number[];
  readonly founderCounts?: readonly number[];
  readonly services?: ServiceSettings;
  /** By default each process has its own nats-server. */
  readonly network?: Network | undefined;
};

type BootstrapOptions = {
  /** The first letter of the node ids. */
  readonly nodePrefix?: string;
  /** The values of `kvd --replace-cluster`. */
  readonly replaces?: readonly string[];
  /** The delay before the founding nodes start. */
  readonly afterMs?: number;
};

export class SimSite {
  readonly world: SimWorld;
  readonly name: string;
  readonly trace: SimSiteDeps['trace'];
  readonly effects: FeatureEffects;
  readonly source: SimSite | undefined;
  readonly network: Network;
  readonly eras = new BucketEras();
  /** The timelines, oldest first. */
  readonly timelines = [new Timeline()];
  /** The timelines that forced recoveries of the current cluster have ended. */
  lostTimelines: Timeline[] = [];
  /** The forced recoveries of this cluster and of earlier ones, whose backups it may restore. */
  readonly recoveries: ForcedRecovery[] = [];
  /** The world time since which locks are suspended, or Infinity if they may be granted. */
  locksSuspendedSinceMs = Number.POSITIVE_INFINITY;
  /** Keys that some client has tried to delete. */
  readonly deletedKeys = new Set<string>();
  /** The restores of a prefix that the operator has started. `lastingKeys` are in the backup, and never expire. */
  readonly prefixRestores: {
    readonly bucket: string;
    readonly prefix: string;
    readonly lastingKeys: ReadonlySet<string>;
  }[] = [];
  /** The trims that some client has requested, in any bucket. */
  readonly trims: { readonly key: string; readonly below: number }[] = [];
  /** Names of the clients, for partitions. */
  readonly clients: string[] = [];
  readonly injectors: FaultInjector[] = [];
  readonly recentBytes: number;
  cluster!: SimCluster;
  /** Whether a promoted mirror may have copied leased keys without their leases. */
  keepsLeasedKeys = false;
  /** The share of their steps that the clients take. */
  loadShare = 1;
  /** The number of operations checked against the oracle. */
  checkedCount = 0;
  onChange: (bucket: BucketOracle, key: string, version: OracleVersion) => void = () => {};
  onMapChange: () => void = () => {};
  /** Whether a page of an ordered bucket's listing has only a few versions. */
  hasSmallPages = false;
  /** When a listing last had to go on without its pin. */
  pinLostAtMs = Number.NEGATIVE_INFINITY;
  /** Called whenever a node has started its services. */
  onOrderedReads: (process: SimProcess, reads: OrderedReads) => void = () => {};
  private readonly disturbances = new Disturbances();
  private clusterFaults!: ClusterFaultInjector;
  private faults: readonly SimFault[] = [];
  private faultsBeginMs = 0;
  private lossCount = 0;

  constructor(private readonly deps: SimSiteDeps) {
    ({ world: this.world, name: this.name, trace: this.trace, effects: this.effects, source: this.source } = deps);
    this.network = deps.network ?? new Network(deps.world);
    this.network.hasSingleServer = false;
    if (deps.hasSmallMessages) this.network.maxPayloadBytes = 32 * 1024;
    // NATS delivers at most once, and a plain request without a request id relies on that.
    this.network.mayDuplicate = (subject) =>
      ![`${subjectPrefix}.`, '$JS.', '$KV.'].some((root) => subject.startsWith(root));
    this.recentBytes = deps.world.pick([1000, 100_000]);
    this.clients.push(this.adminName);
    this.bootstrap(deps.firstLevel);
  }

  get adminName(): string {
    return `${this.name}-admin`;
  }

  get settings(): SimNodeSettings {
    return this.deps.settings;
  }

  /** Whether no fault affects the nodes in this period, which may reach into the future. */
  isUndisturbed(fromMs: number, untilMs = this.world.nowMs): boolean {
    const isDamaged = (): boolean => this.cluster.members.some(({ machine }) => machine.engine.isDamaged);
    return !this.disturbances.overlaps(fromMs, untilMs) && !isDamaged();
  }

  get timeline(): Timeline {
    return this.timelines.at(-1) as Timeline;
  }

  private get injector(): FaultInjector {
    return this.injectors.at(-1) as FaultInjector;
  }

  private get clockJumps(): number {
    const ownJumps = this.injectors.reduce(
      (sum, { injectedCounts }) => sum + (injectedCounts.get('clock-jump') ?? 0),
      0,
    );
    return ownJumps + (this.source?.clockJumps ?? 0);
  }

  get hasClockJumped(): boolean {
    return this.clockJumps > 0;
  }

  /** A key whose TTL ends by this wall time may be hidden or removed. One wrong clock is outvoted; two may be a majority. */
  get expiredUpToMs(): number {
    const { clockJumps } = this;
    return clockJumps > 1 ? Number.POSITIVE_INFINITY : wallStartMs + this.world.nowMs + clockJumps * outvotedSlackMs;
  }

  get hasClockDrifted(): boolean {
    return this.injectors.some(({ injectedCounts }) => injectedCounts.has('clock-drift'));
  }

  get mayClocksJump(): boolean {
    return this.hasClockJumped || this.faults.some(({ kind }) => kind === 'clock-jump');
  }

  private bootstrap(level: number, { nodePrefix = 'n', replaces = [], afterMs = 0 }: BootstrapOptions = {}): void {
    const { world, trace, settings, shardCounts = [1, 2, 3] } = this.deps;
    const founders = world.pick(this.deps.founderCounts ?? [3, 3, 4]);
    const cluster = new SimCluster(
      world,
      {
        founders,
        spares: machinesPerSite - founders,
        shards: world.pick(shardCounts),
        replication: 3,
        settings,
        network: this.network,
        nodePrefix: this.source === undefined ? nodePrefix : 'm',
        management: {
          downAfterMs: world.pick([3000, 6000]),
          maxMoves: world.pick([1, 4]),
          ...leadersSettingOf(world.seed),
          ...(level < newestFeatureLevel && { level }),
        },
        gossip: { periodMs: 500, pingTimeoutMs: 100 },
        onStore: (store, node) => {
          if (this.cluster.nodes.includes(node)) recordChanges(this, store, node);
        },
        onServing: (node) =>
          void startSiteServices(this, node, this.deps.services).catch((error: unknown) => world.fail(error)),
      },
      trace,
    );
    this.cluster = cluster;
    cluster.onChange = (change) => this.onMap(change);
    this.clusterFaults = new ClusterFaultInjector({
      cluster,
      sendCommand: (request) => this.sendCommand(request),
      faults: () => this.faults,
      canLoseNode: () => this.lossCount < this.deps.maxLosses,
    });
    const { injectorHooks } = this.clusterFaults;
    const injector = new FaultInjector({
      world,
      network: this.network,
      nodes: cluster.nodes,
      clients: this.clients,
      trace,
      ...injectorHooks,
      injectClusterFault: (fault) => {
        const endFault = injectorHooks.injectClusterFault?.(fault);
        if (endFault !== undefined && (fault.kind === 'die' || fault.kind === 'lose-disk')) this.lossCount++;
        return endFault;
      },
    });
    this.injectors.push(injector);
    cluster.onElection = (node, shardId, term) => {
      checkLeases(cluster.nodes, node, shardId, term);
      injector.onElection(node);
    };
    for (const node of cluster.nodes) {
      limitRecordsPerTurn(world, node.id, node.machine.engine);
      node.isRetired = cluster.spares.includes(node);
      node.replacedClusters = replaces;
      world.schedule(afterMs, () => node.start());
    }
  }

  private onMap({ kind }: MapChange): void {
    const { cluster, effects } = this;
    const { map } = cluster;
    this.eras.onMap(map, this.timeline);
    this.onMapChange();
    // The workloads of the second cluster run only in the mirror.
    if (this.source !== undefined) return;
    if (kind === 'moveBegan') effects.recordClusterWide('move');
    if (map.replication !== cluster.initialMap.replication) effects.recordClusterWide('replication');
    if (map.shards.length > cluster.initialMap.shards.length) effects.recordClusterWide('split');
    const isFirstCluster = this.injectors.length === 1;
    if (isFirstCluster && featureLevelOf(map) > this.deps.firstLevel) effects.recordClusterWide('upgrade');
  }

  /** Runs one command on a separate connection, as kvctl does. */
  async asAdministrator<T>(work: (client: RoutedClient, process: SimProcess) => Promise<T>): Promise<T> {
    const process = new SimProcess(this.adminName, this.world, { rate: 1, wallOffsetMs: 0 });
    const bus = this.network.connect(process.name, process);
    const { clock } = process;
    try {
      const options = { cluster: clusterName, clock, random: this.world.fork(), timeoutMs: commandTimeoutMs };
      return await work(await connectClient(bus, options), process);
    } finally {
      process.end();
      void bus.close();
    }
  }

  sendCommand(request: ManagerRequest): void {
    this.asAdministrator((client) => client.admin.manage(request, commandTimeoutMs)).catch(() => {});
  }

  /** Schedules the faults, with their times counted from now. */
  beginFaults(faults: readonly SimFault[]): void {
    this.faults = faults;
    this.faultsBeginMs = this.world.nowMs;
    this.disturbances.addFaults(faults, this.faultsBeginMs);
    this.injector.schedule(faults);
  }

  endFaults(): void {
    this.faults = [];
    this.injector.heal();
  }

  unblockSettling(): void {
    this.clusterFaults.unblockSettling();
  }

  /** Destroys every machine, and starts an empty cluster of another shape under the same name. */
  replaceCluster(bootstrapOptions: BootstrapOptions = {}): void {
    this.trace(this.name, 'the cluster is founded anew');
    this.cluster.destroy();
    this.cluster.onChange = () => {};
    this.cluster.onMapSaved = () => {};
    this.injector.heal();
    this.timelines.push(new Timeline());
    this.lossCount = 0;
    this.lostTimelines = [];
    this.bootstrap(newestFeatureLevel, bootstrapOptions);
    this.eras.onMap({ ...this.cluster.map, buckets: [] }, this.timeline);
    const elapsedMs = this.world.nowMs - this.faultsBeginMs;
    const remainingFaults = this.faults.filter(({ atMs }) => atMs > elapsedMs);
    this.injector.schedule(remainingFaults.map((fault) => ({ ...fault, atMs: fault.atMs - elapsedMs })));
  }

  get hasFaults(): boolean {
    return this.faults.length > 0;
  }

  /**
   * Returns false if a disk is currently damaged or empty. Otherwise stops such faults, since a survivor may hold the
   * only replica.
   */
  beginDisaster(): boolean {
    const { cluster } = this;
    const hasMaps = cluster.members.every(({ lastMap }) => lastMap?.lineage !== undefined);
    const isIntact =
      this.clusterFaults.canLoseAnotherNode && cluster.nodes.every(({ machine }) => !machine.engine.isDamaged);
    if (!hasMaps || !isIntact || cluster.members.length < 3) return false;
    this.lossCount = Number.POSITIVE_INFINITY;
    return true;
  }

  /** Called when the first survivor enters the next generation. `enter` updates the cluster's own checkers. */
  onRecovery(enter: () => KeptIndex): void {
    const lostTimeline = this.timeline;
    const keptTimeline = lostTimeline.fork();
    this.timelines.push(keptTimeline);
    keptTimeline.truncate(enter());
    this.lostTimelines.push(lostTimeline);
    this.recoveries.push({ atMs: this.world.nowMs, keptTimeline });
    this.locksSuspendedSinceMs = Math.min(this.locksSuspendedSinceMs, this.world.nowMs);
  }

  /**
   * Returns a function that rolls all disks back unless the cluster was replaced meanwhile, or undefined if a disk is
   * currently damaged or empty.
   */
  takeImages(): (() => boolean) | undefined {
    const { cluster } = this;
    if (!this.clusterFaults.canLoseAnotherNode || cluster.nodes.some(({ machine }) => machine.engine.isDamaged))
      return undefined;
    this.trace(this.name, 'images of all disks are taken');
    const restoreImages = cluster.takeImages();
    const savedTimeline = this.timeline.fork();
    return () => {
      if (cluster !== this.cluster) return false;
      this.trace(this.name, 'all disks are rolled back');
      this.timelines.push(savedTimeline.fork());
      restoreImages();
      this.eras.onMap(cluster.map, this.timeline);
      return true;
    };
  }
}
