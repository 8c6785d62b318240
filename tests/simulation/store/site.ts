/**
 * One cluster as its clients see it. Its network persists when its disks are rolled back or another cluster takes its
 * name.
 */

import { newestFeatureLevel, supports } from '../../../src/base/index.js';
import type { RingraftClient } from '../../../src/client/core/index.js';
import { connectClient } from '../../../src/client/direct/index.js';
import type { OrderedReads } from '../../../src/node/watch/index.js';
import { levelOf, type ManagerRequest, type MapChange } from '../../../src/protocol/wire/index.js';
import { checkLeases } from '../agreement.js';
import { ClusterOrders } from '../cluster-orders.js';
import { leadersOf } from '../cluster-settings.js';
import type { Fault } from '../faults.js';
import { Injection } from '../injection.js';
import { Life, wallStartMs } from '../life.js';
import { Network } from '../network.js';
import type { ServiceSettings } from '../node-services.js';
import type { KeptIndex } from '../recovery-truth.js';
import { SimCluster } from '../sim-cluster.js';
import type { NodeParts, NodeSettings } from '../sim-node.js';
import type { World } from '../world.js';
import { Disturbances } from './disturbances.js';
import { Eras } from './eras.js';
import type { Effects } from './features.js';
import { clusterName, serve, subjectPrefix } from './node-services.js';
import { recordChanges } from './recorder.js';
import { type BucketTruth, type ForcedRecovery, Timeline, type Version } from './truth.js';
import { boundWork } from './work.js';

/** Machines per cluster. Those that do not bootstrap it may join. */
export const machines = 5;
export const orderTimeoutMs = 3000;
/** A node with a wrong clock estimates the time from its peers' clocks and its own monotonic one, which may drift. */
const outvotedSlackMs = 5000;

export type SiteParts = {
  readonly world: World;
  readonly trace: NodeParts['trace'];
  readonly effects: Effects;
  readonly name: string;
  readonly settings: NodeSettings;
  /** The site whose buckets this one mirrors. */
  readonly source?: Site;
  /** The nodes begin with this feature level. If it is not the newest, they are upgraded during the run. */
  readonly firstLevel: number;
  /** How many machines may lose their data in the whole run. */
  readonly maxLosses: number;
  /** The NATS server has the smallest `max_payload` that a node accepts. */
  readonly hasSmallMessages: boolean;
  /** The numbers of shards and of founding nodes to draw from. */
  readonly shardCounts?: readonly number[];
  readonly founderCounts?: readonly number[];
  readonly services?: ServiceSettings;
};

type Founding = {
  /** The first letter of the node ids. */
  readonly letter?: string;
  /** The values of `kvd --replace-cluster`. */
  readonly replaces?: readonly string[];
  /** The delay before the founding nodes start. */
  readonly afterMs?: number;
};

export class Site {
  readonly world: World;
  readonly name: string;
  readonly trace: SiteParts['trace'];
  readonly effects: Effects;
  readonly source: Site | undefined;
  readonly network: Network;
  readonly eras = new Eras();
  /** The timelines, oldest first. */
  readonly timelines = [new Timeline()];
  /** The timelines that forced recoveries of the current cluster have ended. */
  lostTimelines: Timeline[] = [];
  /** The forced recoveries of this cluster and of earlier ones, whose backups it may restore. */
  readonly recoveries: ForcedRecovery[] = [];
  /** The world time since which locks are suspended, or Infinity if they may be granted. */
  locksHeldSinceMs = Number.POSITIVE_INFINITY;
  /** Keys that some client has tried to delete. */
  readonly deletedKeys = new Set<string>();
  /** The trims that some client has requested, in any bucket. */
  readonly trims: { readonly key: string; readonly below: number }[] = [];
  /** Names of the clients, for partitions. */
  readonly clients: string[] = [];
  readonly injections: Injection[] = [];
  readonly recentBytes: number;
  cluster!: SimCluster;
  /** Whether a promoted mirror may have copied leased keys without their leases. */
  keepsLeasedKeys = false;
  /** The share of their steps that the clients take. */
  loadShare = 1;
  /** The number of operations checked against the oracle. */
  judged = 0;
  /** World time since which the feature level is at least that of release 0.3, which identifies histories. */
  lineageSinceMs = Number.POSITIVE_INFINITY;
  onChange: (bucket: BucketTruth, key: string, version: Version) => void = () => {};
  onMapChange: () => void = () => {};
  /** Called whenever a node has started its services. */
  /** Whether a page of an ordered bucket's listing has only a few versions. */
  hasSmallPages = false;
  /** When a listing last had to go on without its pin. */
  pinLostMs = Number.NEGATIVE_INFINITY;
  onOrderedReads: (life: Life, reads: OrderedReads) => void = () => {};
  private readonly disturbances = new Disturbances();
  private orders!: ClusterOrders;
  private faults: readonly Fault[] = [];
  private faultsBeginMs = 0;
  private losses = 0;

  constructor(private readonly parts: SiteParts) {
    ({ world: this.world, name: this.name, trace: this.trace, effects: this.effects, source: this.source } = parts);
    this.network = new Network(parts.world);
    this.network.hasSingleServer = false;
    if (parts.hasSmallMessages) this.network.maxPayloadBytes = 32 * 1024;
    // NATS delivers at most once, and a plain request without a request id relies on that.
    this.network.mayDouble = (subject) =>
      ![`${subjectPrefix}.`, '$JS.', '$KV.'].some((root) => subject.startsWith(root));
    this.recentBytes = parts.world.pick([1000, 100_000]);
    this.clients.push(this.adminName);
    this.found(parts.firstLevel);
  }

  get adminName(): string {
    return `${this.name}-admin`;
  }

  get settings(): NodeSettings {
    return this.parts.settings;
  }

  /** Whether no fault affects the nodes in this period, which may reach into the future. */
  isUndisturbed(fromMs: number, untilMs = this.world.nowMs): boolean {
    const isDamaged = (): boolean => this.cluster.members.some(({ machine }) => machine.engine.isDamaged);
    return !this.disturbances.overlap(fromMs, untilMs) && !isDamaged();
  }

  get timeline(): Timeline {
    return this.timelines.at(-1) as Timeline;
  }

  private get injection(): Injection {
    return this.injections.at(-1) as Injection;
  }

  private get clockJumps(): number {
    const here = this.injections.reduce((sum, { injected }) => sum + (injected.get('clock-jump') ?? 0), 0);
    return here + (this.source?.clockJumps ?? 0);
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
    return this.injections.some(({ injected }) => injected.has('clock-drift'));
  }

  get beganWithoutLineage(): boolean {
    return !supports(this.parts.firstLevel, 'lineage');
  }

  /** A dead node holds the feature level until it is removed from the map, and the cluster refuses newer features meanwhile. */
  withholds(feature: Parameters<typeof supports>[1]): boolean {
    const { map, dead } = this.cluster;
    return !supports(levelOf(map), feature) && map.nodes.some(({ id }) => [...dead].some((node) => node.id === id));
  }

  get mayClocksJump(): boolean {
    return this.hasClockJumped || this.faults.some(({ kind }) => kind === 'clock-jump');
  }

  private found(level: number, { letter = 'n', replaces = [], afterMs = 0 }: Founding = {}): void {
    const { world, trace, settings, shardCounts = [1, 2, 3] } = this.parts;
    const founders = world.pick(this.parts.founderCounts ?? [3, 3, 4]);
    const cluster = new SimCluster(
      world,
      {
        founders,
        spares: machines - founders,
        shards: world.pick(shardCounts),
        replication: 3,
        settings,
        network: this.network,
        letter: this.source === undefined ? letter : 'm',
        management: { downAfterMs: world.pick([3000, 6000]), maxMoves: world.pick([1, 4]), ...leadersOf(world.seed) },
        gossip: { periodMs: 500, pingTimeoutMs: 100 },
        onStore: (store, node) => {
          if (this.cluster.nodes.includes(node)) recordChanges(this, store, node);
        },
        onServing: (node) => void serve(this, node, this.parts.services).catch((error: unknown) => world.fail(error)),
      },
      trace,
    );
    this.cluster = cluster;
    cluster.onChange = (change) => this.onMap(change);
    this.orders = new ClusterOrders({
      cluster,
      order: (request) => this.order(request),
      faults: () => this.faults,
      maySpare: () => this.losses < this.parts.maxLosses,
    });
    const { forInjection } = this.orders;
    const injection = new Injection({
      world,
      network: this.network,
      nodes: cluster.nodes,
      clients: this.clients,
      trace,
      ...forInjection,
      onCluster: (fault) => {
        const end = forInjection.onCluster?.(fault);
        if (end !== undefined && (fault.kind === 'die' || fault.kind === 'lose-disk')) this.losses++;
        return end;
      },
    });
    this.injections.push(injection);
    cluster.onElection = (node, shardId, term) => {
      checkLeases(cluster.nodes, node, shardId, term);
      injection.onElection(node);
    };
    for (const node of cluster.nodes) {
      boundWork(world, node.id, node.machine.engine);
      node.highestLevel = level;
      node.isRetired = cluster.spares.includes(node);
      node.replaces = replaces;
      world.at(afterMs, () => node.start());
    }
  }

  private onMap({ kind }: MapChange): void {
    const { cluster, effects, world } = this;
    const { map } = cluster;
    this.eras.onMap(map, this.timeline);
    this.onMapChange();
    if (supports(levelOf(map), 'lineage')) this.lineageSinceMs = Math.min(this.lineageSinceMs, world.nowMs);
    // The workloads of the second cluster run only in the mirror.
    if (this.source !== undefined) return;
    if (kind === 'moveBegan') effects.noteForAll('move');
    if (map.replication !== cluster.founding.replication) effects.noteForAll('replication');
    if (map.shards.length > cluster.founding.shards.length) effects.noteForAll('split');
    const isFirstCluster = this.injections.length === 1;
    if (isFirstCluster && levelOf(map) > this.parts.firstLevel) effects.noteForAll('upgrade');
  }

  /** Runs one command on a separate connection, as kvctl does. */
  async asAdministrator<T>(work: (client: RingraftClient, life: Life) => Promise<T>): Promise<T> {
    const life = new Life(this.adminName, this.world, { rate: 1, wallOffsetMs: 0 });
    const bus = this.network.connect(life.name, life);
    const { clock } = life;
    try {
      const options = { cluster: clusterName, clock, random: this.world.fork(), timeoutMs: orderTimeoutMs };
      return await work(await connectClient(bus, options), life);
    } finally {
      life.end();
      void bus.close();
    }
  }

  order(request: ManagerRequest): void {
    this.asAdministrator((client) => client.manage(request, orderTimeoutMs)).catch(() => {});
  }

  /** Schedules the faults, with their times counted from now. */
  beginFaults(faults: readonly Fault[]): void {
    this.faults = faults;
    this.faultsBeginMs = this.world.nowMs;
    this.disturbances.addFaults(faults, this.faultsBeginMs);
    this.injection.plan(faults);
  }

  /** Ends the faults and upgrades every node. */
  endFaults(): void {
    for (const node of this.cluster.nodes.filter(({ isOld }) => isOld)) {
      node.install(false);
      node.crash(false);
      this.disturbances.add(this.world.nowMs, 0);
    }
    this.faults = [];
    this.injection.heal();
  }

  makeSpace(): void {
    this.orders.makeSpace();
  }

  /** Destroys every machine, and starts an empty cluster of another shape under the same name. */
  replaceCluster(founding: Founding = {}): void {
    this.trace(this.name, 'the cluster is founded anew');
    this.cluster.destroy();
    this.cluster.onChange = () => {};
    this.cluster.onMapSaved = () => {};
    this.injection.heal();
    this.timelines.push(new Timeline());
    this.losses = 0;
    this.lostTimelines = [];
    this.found(newestFeatureLevel, founding);
    this.eras.onMap({ ...this.cluster.map, buckets: [] }, this.timeline);
    const passedMs = this.world.nowMs - this.faultsBeginMs;
    const later = this.faults.filter(({ atMs }) => atMs > passedMs);
    this.injection.plan(later.map((fault) => ({ ...fault, atMs: fault.atMs - passedMs })));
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
    const knowsLevel = cluster.members.every(({ lastMap }) => lastMap?.lineage !== undefined);
    const isSound = this.orders.isSpare && cluster.nodes.every(({ machine }) => !machine.engine.isDamaged);
    if (!knowsLevel || !isSound || cluster.members.length < 3) return false;
    this.losses = Number.POSITIVE_INFINITY;
    return true;
  }

  /** Called when the first survivor enters the next generation. `enter` updates the cluster's own checkers. */
  onRecovery(enter: () => KeptIndex): void {
    const lost = this.timeline;
    const kept = lost.fork();
    this.timelines.push(kept);
    kept.cut(enter());
    this.lostTimelines.push(lost);
    this.recoveries.push({ atMs: this.world.nowMs, kept });
    this.locksHeldSinceMs = Math.min(this.locksHeldSinceMs, this.world.nowMs);
  }

  /**
   * Returns a function that rolls all disks back unless the cluster was replaced meanwhile, or undefined if a disk is
   * currently damaged or empty.
   */
  takeImages(): (() => boolean) | undefined {
    const { cluster } = this;
    if (!this.orders.isSpare || cluster.nodes.some(({ machine }) => machine.engine.isDamaged)) return undefined;
    this.trace(this.name, 'images of all disks are taken');
    const putBack = cluster.takeImages();
    const past = this.timeline.fork();
    return () => {
      if (cluster !== this.cluster) return false;
      this.trace(this.name, 'all disks are rolled back');
      this.timelines.push(past.fork());
      putBack();
      this.eras.onMap(cluster.map, this.timeline);
      return true;
    };
  }
}
