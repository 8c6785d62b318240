/**
 * Decides which requests a node subscribes to (docs/internals/architecture.md, "Who receives a request"). Every node
 * serves whatever reaches it, so the nodes need no consensus: too many subscribers cost only speed.
 *
 * Invariants:
 * 1. A node leaves a queue group only while it hears a reliable node that covers for it. In any doubt it subscribes.
 * 2. Before it leaves, it stops being reliable and names its cover, and the cover responds to that. So nodes never rely on
 *    each other in a cycle, and a cover knows the nodes that rely on it.
 * 3. A stopping node keeps its subscriptions until no live node relies on it, for at most `maxHandOverMs`.
 * 4. The subscriptions of the leaf link and the client lane overlap by a tick, in which other servers learn of the new ones.
 */
import { type Clock, type Logger, type NodeId, supports, type Timer } from '../../base/index.js';
import type { Bus, LeafPort, RouteWatch, WatchRoutes } from '../../protocol/transport/index.js';
import {
  allowsOneReceiver,
  type ClusterMap,
  leadingNodeOf,
  levelOf,
  maxBucketsOfEveryNode,
  type NodeStatus,
  type StandbyObstacle,
} from '../../protocol/wire/index.js';
import { bucketsOfEveryNode, type ClusterView, lacksMajority } from './cluster-view.js';
import { ConnectionProbes } from './connection-probes.js';
import { isReliable, type Presence, type Role } from './presence.js';
import { QueueSubscriptions } from './queue-subscriptions.js';
import type { Reception } from './reception.js';
import { maxWeight, weightsFor } from './weights.js';

export type NodeReceptionParts = ClusterView & {
  readonly bus: Bus;
  readonly leaf: LeafPort | undefined;
  readonly watchRoutes?: WatchRoutes | undefined;
  readonly clock: Clock;
  /** Schedules the periodic work. The default is `clock`. */
  readonly ticks?: Pick<Clock, 'after'>;
  readonly logger: Logger;
  readonly cluster: string;
  readonly nodeId: NodeId;
};

const tickMs = 250;
/** The first of these ticks may follow at once. */
const overlapTicks = 2;
const holdTicks = 8;
const maxHandOverMs = 1000;

export class NodeReception implements Reception {
  outvotingWeight = 1;
  isCutOff = false;
  private readonly subscriptions: QueueSubscriptions;
  private readonly probes: ConnectionProbes;
  private own: Presence;
  private map: ClusterMap | undefined;
  private others: readonly NodeId[] = [];
  private buckets: readonly string[] = [];
  /** This node's part of the weight that all live nodes need together. */
  private share = 1;
  /** These two fall when NATS refuses subscriptions for their number. */
  private allowedWeight = maxWeight;
  private allowedBuckets = maxBucketsOfEveryNode;
  /** The first version of `own` that names the current cover. */
  private reliesSinceVersion = 0;
  private ticks = 0;
  private holdsUntilTick = 0;
  private isAwaitingServer = false;
  /** The ticks from which the leaf link's subscriptions count, and at which they end. */
  private leafTicks = { from: 0, until: 0 };
  /** Watches the routes of the server of the cover, or of the connection that would be the cover. */
  private routes:
    | { readonly key: string; readonly subject?: string; readonly watch?: RouteWatch | undefined }
    | undefined;
  /** Undefined before the start and after the hand-over. */
  private timer: Timer | undefined;
  /** Set while the node is stopping. */
  private onReleased: (() => void) | undefined;
  private handingOver: Promise<void> | undefined;

  constructor(private readonly parts: NodeReceptionParts) {
    this.subscriptions = new QueueSubscriptions(parts.bus, parts.leaf);
    this.probes = new ConnectionProbes({
      ...parts,
      own: () => this.own,
      onChange: () => this.decide(),
      onResponse: (subject) => {
        if (subject === this.routes?.subject) this.routes.watch?.onMessage();
      },
    });
    this.own = {
      node: parts.nodeId,
      connection: this.newConnection(),
      version: 1,
      role: 'leaving',
      weight: 1,
      subjects: 0,
    };
  }

  readonly subscribe: Reception['subscribe'] = (reach, subject, queue, handler, subjectsOf) =>
    this.subscriptions.add({ reach, subject, queue, handler, subjectsOf });

  /** Call it after the services have subscribed. */
  start(): void {
    const { bus, leaf } = this.parts;
    leaf?.onStandbyLost(() => this.decide());
    bus.onConnectionChange((lane, isConnected) => {
      if (lane !== 'client' || this.timer === undefined) return;
      if (isConnected) this.decide();
      else this.onDisconnect();
    });
    bus.onError((lane, { fields }) => {
      if (lane === 'client' && fields.limit === 'max_subscriptions') this.onSubscriptionLimit();
    });
    this.probes.listen();
    this.tick();
  }

  /** Resolves when the services may drain their subscriptions. Idempotent. */
  handOver(): Promise<void> {
    this.handingOver ??= new Promise((resolve) => {
      const release = (): void => {
        limit.cancel();
        this.timer?.cancel();
        this.timer = undefined;
        this.update({ role: 'stopped', reliesOn: undefined });
        this.watchRoutesOf(undefined);
        this.probes.stop();
        resolve();
      };
      const limit = this.parts.clock.after(maxHandOverMs, release);
      this.onReleased = release;
      this.decide();
    });
    return this.handingOver;
  }

  get status(): Pick<NodeStatus, 'reception'> {
    if (!this.isActive) return {};
    const { role, weight } = this.own;
    const isRefused = role === 'standby' && this.subscriptions.isLeafRefused;
    const hasLeft = (role === 'standby' && !isRefused) || role === 'withdrawn';
    const obstacle = isRefused ? 'leafRefused' : this.obstacle;
    const leafProblem = obstacle === 'leafNotBehind' ? this.parts.leaf?.standbyProblem : undefined;
    const outvoted = [...new Set(this.probes.silent.map(({ node }) => node))].sort();
    return {
      reception: {
        role: hasLeft ? role : 'receiver',
        ...(!hasLeft && obstacle && { obstacle }),
        ...(leafProblem && { leafProblem }),
        ...(weight > 1 && outvoted.length > 0 && { outvoted }),
      },
    };
  }

  private get isActive(): boolean {
    return supports(levelOf(this.parts.map()), 'receivers');
  }

  private newConnection(): string {
    return this.parts.bus.newInbox().split('.').at(-1) as string;
  }

  private onDisconnect(): void {
    this.own = { ...this.own, connection: this.newConnection() };
    this.probes.listen();
    this.endOutvoting();
    this.subscriptions.dropWeights();
    this.decide();
  }

  private onSubscriptionLimit(): void {
    if (this.timer === undefined) return;
    if (this.outvotingWeight > 1) this.allowedWeight = Math.max(1, this.own.weight >> 1);
    else if (this.subscriptions.holdsBuckets) this.allowedBuckets = this.buckets.length - 1;
    else return;
    this.outvotingWeight = Math.min(this.outvotingWeight, this.allowedWeight);
    this.decide();
    this.subscriptions.renew();
  }

  private tick(): void {
    const { bus, clock, ticks = clock, nodeId } = this.parts;
    this.timer = ticks.after(tickMs, () => this.tick());
    if (!this.isActive) return;
    this.ticks++;
    const map = this.parts.map();
    if (map !== this.map) {
      this.map = map;
      this.others = map.nodes.map(({ id }) => id).filter((id) => id !== nodeId);
      this.buckets = bucketsOfEveryNode(map);
    }
    this.isCutOff = lacksMajority(this.parts);
    // While the own server is slow or the lane has a backlog, silence proves nothing, and more subscriptions add load.
    const isServerReady = bus.isConnected('client') && !this.isAwaitingServer;
    if (isServerReady) {
      this.probes.tick(this.others);
      this.weigh();
    } else this.probes.sendHeartbeat(this.others);
    this.decide();
    if (!isServerReady || this.timer === undefined) return;
    this.subscriptions.approach(this.own.weight);
    this.isAwaitingServer = true;
    const onResponse = (): void => {
      this.isAwaitingServer = false;
    };
    bus.flush('client').then(onResponse, onResponse);
  }

  /** Weights only rise, until no connection has been silent for `holdTicks`. */
  private weigh(): void {
    const { own, isCutOff, probes } = this;
    const { live } = probes;
    // Starved nodes stall in turn. If each were outvoted with its full weight at once, all would reach the maximum.
    const silent = probes.silent.map((each) => (probes.isLongSilent(each) ? each : { ...each, weight: 1 }));
    const { total, share } = weightsFor({ own, isCutOff, live, silent });
    if (total === 1) {
      if (isCutOff || this.ticks >= this.holdsUntilTick) this.endOutvoting();
      return;
    }
    if (this.ticks > this.holdsUntilTick) {
      const nodes = silent.map(({ node }) => node);
      this.parts.logger.info(
        { nodes },
        'NATS still sends requests to connections that do not respond: adding subscriptions to draw the requests to this node',
      );
    }
    this.holdsUntilTick = this.ticks + holdTicks;
    this.outvotingWeight = Math.min(Math.max(total, this.outvotingWeight), this.allowedWeight);
    this.share = Math.max(share, this.share);
  }

  private endOutvoting(): void {
    this.outvotingWeight = 1;
    this.share = 1;
    this.allowedWeight = maxWeight;
  }

  /** The node that should receive alone. */
  private get receiverNode(): NodeId | undefined {
    const map = this.parts.map();
    return allowsOneReceiver(map) ? leadingNodeOf(map) : undefined;
  }

  private get receiver(): Presence | undefined {
    const { receiverNode } = this;
    return receiverNode && this.probes.live.find(({ node, role }) => node === receiverNode && role === 'leading');
  }

  /** What keeps this node from standing by, if it should. */
  private get obstacle(): StandbyObstacle | undefined {
    const { leaf, nodeId, hasStrays } = this.parts;
    const { receiverNode, buckets } = this;
    if (receiverNode === undefined || receiverNode === nodeId) return undefined;
    if (leaf === undefined) return 'noLeafLink';
    if (buckets.length > maxBucketsOfEveryNode) return 'tooManyBuckets';
    if (buckets.length > this.allowedBuckets) return 'subscriptionLimit';
    // The strays would get the share that this node gives up.
    if (hasStrays()) return 'strays';
    const server = this.receiver?.server;
    if (server === undefined) return 'receiverUnheard';
    if (!leaf.standsBehind(server)) return 'leafNotBehind';
    return this.routes?.watch?.hasCutRoute() ? 'routeCut' : undefined;
  }

  /** The connection to which this node can leave requests. */
  private findCover(): Presence | undefined {
    const candidate = this.findCandidate();
    this.watchRoutesOf(candidate);
    return this.routes?.watch?.hasCutRoute() ? undefined : candidate;
  }

  private watchRoutesOf(cover: Presence | undefined): void {
    const { bus, watchRoutes } = this.parts;
    const server = bus.serverOf?.('client');
    const key = `${this.own.connection} ${server} ${cover?.connection} ${cover?.server}`;
    if (key === this.routes?.key) return;
    this.routes?.watch?.close();
    this.routes = { key };
    // At the cover's own server, this node reaches no other clients than the cover does.
    if (cover?.server === undefined || cover.server === server) return;
    const subject = this.probes.inboxOf(cover.connection);
    this.routes = { key, subject, watch: watchRoutes?.(subject, cover.server) };
  }

  private findCandidate(): Presence | undefined {
    if (!this.isCutOff) {
      const { receiver } = this;
      if (receiver?.server !== undefined) this.parts.leaf?.follow(receiver.server);
      const { obstacle } = this;
      return obstacle === undefined || obstacle === 'routeCut' ? receiver : undefined;
    }
    if (this.buckets.length > this.allowedBuckets) return undefined;
    const able = this.probes.live.filter((each) => isReliable(each) && each.subjects === this.subscriptions.checksum);
    return able.find(({ connection }) => connection === this.own.reliesOn) ?? able[0];
  }

  private roleWith(cover: Presence | undefined): Role {
    const { nodeId, map, leaderOf } = this.parts;
    if (cover !== undefined) {
      if (!this.probes.hasSeen(cover, this.reliesSinceVersion)) return 'leaving';
      if (this.isCutOff) return 'withdrawn';
      return this.ticks >= this.leafTicks.from ? 'standby' : 'leaving';
    }
    if (this.isCutOff || this.onReleased !== undefined) return 'leaving';
    return this.receiverNode === nodeId && map().shards.some(({ id }) => leaderOf(id) === nodeId)
      ? 'leading'
      : 'member';
  }

  private decide(): void {
    if (this.timer === undefined) return;
    const { subscriptions, own, ticks, leafTicks, buckets } = this;
    const weight = Math.min(this.share, this.outvotingWeight);
    const cover = this.findCover();
    const reliesOn = cover?.connection;
    if (reliesOn !== own.reliesOn) this.reliesSinceVersion = own.version + 1;
    if (cover !== undefined && !this.isCutOff) {
      if (ticks >= leafTicks.until || reliesOn !== own.reliesOn) leafTicks.from = ticks + overlapTicks;
      leafTicks.until = ticks + overlapTicks;
    }
    const role = this.roleWith(cover);
    subscriptions.apply({ role, buckets, usesLeaf: ticks < leafTicks.until });
    this.update({
      role,
      weight,
      reliesOn,
      server: this.parts.bus.serverOf?.('client'),
      subjects: subscriptions.checksum,
    });
    if (this.onReleased && !this.probes.live.some((each) => each.reliesOn === own.connection)) this.onReleased();
  }

  /** Announces a change. It follows the subscriptions on their connection, so the server already has them. */
  private update(change: Partial<Presence>): void {
    const { own, probes } = this;
    if (Object.entries(change).every(([field, value]) => own[field as keyof Presence] === value)) return;
    this.own = { ...own, ...change, version: own.version + 1 };
    // A node that the map no longer lists may still rely on this one.
    probes.announce(new Set([...this.others, ...probes.live.map(({ node }) => node)]));
  }
}
