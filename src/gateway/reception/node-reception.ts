/**
 * Decides which requests a node subscribes to (docs/internals/cluster.md, "Who receives a request"). Every node
 * serves whatever reaches it, so the nodes need no consensus: too many subscribers cost only speed.
 *
 * Invariants:
 * 1. A node leaves a queue group only while it hears a reliable node that covers for it. In any doubt it subscribes.
 * 2. Before it leaves, it stops being reliable and names its cover, and the cover responds to that. So nodes never rely on
 *    each other in a cycle, and a cover knows the nodes that rely on it.
 * 3. A stopping node keeps its subscriptions until no live node relies on it, for at most `maxHandOverMs`.
 * 4. The subscriptions of the leaf link and the client lane overlap by a tick, in which other servers learn of the new ones.
 */
import type { Clock, NodeId, ShardId, Timer } from '../../base/index.js';
import type { BusRuntime, LeafPort } from '../../protocol/transport/index.js';
import {
  allowsOneReceiver,
  type ClusterMap,
  leadingNodeOf,
  maxAnyNodeBuckets,
  type NodeStatus,
  type StandbyObstacle,
  type UnservedApi,
} from '../../protocol/wire/index.js';
import { ConnectionProbes } from './connection-probes.js';
import { LastingNodes } from './lasting-nodes.js';
import { NodeNumbering } from './node-sets.js';
import { type ConnectionPresence, canCoverForOthers, type ReceptionRole, reachesMore } from './presence.js';
import { QueueSubscriptions } from './queue-subscriptions.js';
import type { Reception } from './reception.js';
import { refusedSubscriptionsOf } from './refusals.js';
import { maxWeight, weightsFor } from './weights.js';

/** What a node knows of its cluster. */
type ReceptionClusterView = {
  readonly map: () => ClusterMap;
  /** Whether the node's Raft messages arrive. True for this node. */
  readonly hasRecentContact: (node: NodeId) => boolean;
  readonly leaderOf: (shard: ShardId) => NodeId | undefined;
  /** Whether nodes of another cluster are in the queue groups too. */
  readonly hasStrays: () => boolean;
};

/** Whether most shards have no majority among the nodes that this one hears. */
export function lacksMajority({
  map,
  hasRecentContact,
}: Pick<ReceptionClusterView, 'map' | 'hasRecentContact'>): boolean {
  const { nodes, shards } = map();
  if (nodes.every(({ id }) => hasRecentContact(id))) return false;
  const reachableShards = shards.filter(
    ({ replicas }) => 2 * replicas.filter(({ nodeId }) => hasRecentContact(nodeId)).length > replicas.length,
  );
  return 2 * reachableShards.length < shards.length;
}

/** The buckets that a node serves without a leader. */
const bucketsServedEverywhere = ({ buckets }: ClusterMap): readonly string[] =>
  buckets
    .filter(({ mode, isRemoved }) => !isRemoved && (mode === 'available' || mode === 'leaderless'))
    .map(({ name }) => name);

export type NodeReceptionDeps = ReceptionClusterView &
  Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
    readonly leaf: LeafPort | undefined;
    /** What the node's own tests of the nats-servers show. */
    readonly paths?:
      | { readonly mayHaveStaleSubscriptions: boolean; hasBrokenRoute(server: string): boolean }
      | undefined;
    /** Schedules the periodic work. The default is `clock`. */
    readonly timers?: Pick<Clock, 'after'>;
    readonly cluster: string;
    readonly nodeId: NodeId;
  };

const noBuckets: readonly string[] = [];
const tickIntervalMs = 250;
/** The first of these ticks may follow at once. */
const leafOverlapTicks = 2;
const weightHoldTicks = 8;
const maxUntestedReachTicks = 4;
const maxHandOverMs = 1000;
/** A connection gets its lasting subscriptions within this time. A later refusal is likely that of a passing one. */
const lastingSubscriptionsMs = 5000;

export class NodeReception implements Reception {
  outvotingWeight = 1;
  private readonly subscriptions: QueueSubscriptions;
  private readonly probes: ConnectionProbes;
  private ownPresence: ConnectionPresence;
  private map: ClusterMap | undefined;
  private otherNodes: readonly NodeId[] = [];
  private numbering = new NodeNumbering([]);
  private anyNodeBuckets: readonly string[] = [];
  /** This node's part of the weight that all live nodes need together. */
  private weightShare = 1;
  /** These two fall when NATS refuses subscriptions for their number. */
  private maxAllowedWeight = maxWeight;
  private maxAllowedBuckets = maxAnyNodeBuckets;
  /** NATS has refused the connection a subscription that the node cannot do without. It does not say which. */
  private isOverSubscriptionLimit = false;
  private subscribedAtMs = 0;
  private refusals: readonly UnservedApi[] = [];
  /** The first version of `ownPresence` that names the current cover. */
  private reliesSinceVersion = 0;
  private tickCount = 0;
  private holdWeightUntilTick = 0;
  private isAwaitingServerFlush = false;
  /** The ticks from which the leaf link's subscriptions count, and at which they end. */
  private leafTickRange = { from: 0, until: 0 };
  private lacksMajority = false;
  private reachTestedAtTick = 0;
  /** The nodes that only others reach, and those that reach fewer nodes than this one. */
  private readonly cutOffFrom = new LastingNodes();
  private readonly outreachedPeers = new LastingNodes();
  /** Undefined before the start and after the hand-over. */
  private tickTimer: Timer | undefined;
  /** Set while the node is stopping. */
  private finishHandOver: (() => void) | undefined;
  private handOverDone: Promise<void> | undefined;

  constructor(private readonly deps: NodeReceptionDeps) {
    this.subscriptions = new QueueSubscriptions(deps.bus, deps.leaf);
    this.probes = new ConnectionProbes({
      ...deps,
      ownPresence: () => this.ownPresence,
      onChange: () => this.reconcile(),
    });
    this.ownPresence = {
      node: deps.nodeId,
      connection: this.newConnectionId(),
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
    const { bus, leaf, clock } = this.deps;
    this.subscribedAtMs = clock.nowMs();
    leaf?.onStandbyLost(() => this.reconcile());
    bus.onConnectionChange((lane, isConnected) => {
      if (lane !== 'client' || this.tickTimer === undefined) return;
      if (isConnected) this.onConnect();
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
    this.handOverDone ??= new Promise((resolve) => {
      const release = (): void => {
        timeoutTimer.cancel();
        this.tickTimer?.cancel();
        this.tickTimer = undefined;
        this.updatePresence({ role: 'stopped', reliesOn: undefined });
        this.probes.stop();
        resolve();
      };
      const timeoutTimer = this.deps.clock.after(maxHandOverMs, release);
      this.finishHandOver = release;
      this.reconcile();
    });
    return this.handOverDone;
  }

  /** Whether another node reaches every node that this one reaches, and more. */
  get isOutreached(): boolean {
    return this.cutOffFrom.nodes.length > 0;
  }

  get hasBetterCover(): boolean {
    return this.isOutreached && this.ownPresence.reliesOn !== undefined;
  }

  get isCutOff(): boolean {
    return this.lacksMajority || this.isOutreached;
  }

  /**
   * Whether a node leaves its requests and leaderships to one that reaches more nodes. A node also withdraws briefly after
   * its own pause, which does not count.
   */
  hasWithdrawn(id: NodeId): boolean {
    if (id === this.deps.nodeId) return this.hasBetterCover;
    // The presence of the node at the other end of the broken path cannot arrive.
    if (this.cutOffFrom.nodes.includes(id)) return true;
    return this.probes.livePresences.some(
      ({ node, role, isOutreached }) => node === id && role === 'withdrawn' && isOutreached,
    );
  }

  isFrozen(id: NodeId): boolean {
    return !this.deps.hasRecentContact(id) && this.probes.silentPresences.some(({ node }) => node === id);
  }

  /** The public subjects that NATS keeps from the node. */
  get unserved(): readonly UnservedApi[] {
    const peers = this.probes.livePresences;
    const isAlone =
      peers.some(({ isRefused, role }) => isRefused === false && role !== 'withdrawn') &&
      !peers.some(({ isRefused }) => isRefused);
    return this.refusals.map((refusal) => (isAlone ? { ...refusal, isOwnFault: true } : refusal));
  }

  get status(): Pick<NodeStatus, 'reception'> {
    const { role, weight } = this.ownPresence;
    const isRefused = role === 'standby' && this.subscriptions.isLeafRefused;
    const hasLeftQueueGroups = (role === 'standby' && !isRefused) || role === 'withdrawn';
    const standbyBlocker = isRefused ? 'leafRefused' : this.standbyBlocker;
    const leafProblem = standbyBlocker === 'leafNotBehind' ? this.deps.leaf?.standbyProblem : undefined;
    const outvoted = [...new Set(this.probes.silentPresences.map(({ node }) => node))].sort();
    return {
      reception: {
        role: hasLeftQueueGroups ? role : 'receiver',
        ...(!hasLeftQueueGroups && standbyBlocker && { obstacle: standbyBlocker }),
        ...(leafProblem && { leafProblem }),
        ...(leafProblem && this.deps.leaf?.isDown && { isLeafDown: true }),
        ...(weight > 1 && outvoted.length > 0 && { outvoted }),
        ...(this.isOutreached && { cutOffFrom: this.cutOffFrom.nodes }),
      },
    };
  }

  private newConnectionId(): string {
    return this.deps.bus.newInbox().split('.').at(-1) as string;
  }

  /** The former server may keep the node's subscriptions, so the weights do not wait for the next tick. */
  private onConnect(): void {
    this.subscribedAtMs = this.deps.clock.nowMs();
    this.updateWeights();
    this.reconcile();
    if (this.tickTimer !== undefined) this.subscriptions.stepTowardsWeight(this.ownPresence.weight);
  }

  private onDisconnect(): void {
    this.ownPresence = { ...this.ownPresence, connection: this.newConnectionId() };
    this.probes.listen();
    this.isOverSubscriptionLimit = false;
    this.endOutvoting();
    this.subscriptions.resetWeights();
    this.reconcile();
  }

  private onSubscriptionLimit(): void {
    if (this.tickTimer === undefined) return;
    if (this.outvotingWeight > 1) this.maxAllowedWeight = Math.max(1, this.ownPresence.weight >> 1);
    else if (this.subscriptions.hasPerBucketSubscriptions) this.maxAllowedBuckets = this.anyNodeBuckets.length - 1;
    else {
      // After the node has made room, errors may still arrive for the subscriptions that it has given up.
      this.isOverSubscriptionLimit ||=
        this.deps.clock.nowMs() < this.subscribedAtMs + lastingSubscriptionsMs &&
        this.maxAllowedWeight === maxWeight &&
        this.maxAllowedBuckets === maxAnyNodeBuckets;
      return;
    }
    this.outvotingWeight = Math.min(this.outvotingWeight, this.maxAllowedWeight);
    this.reconcile();
    this.subscriptions.resubscribeAll();
  }

  private tick(): void {
    const { bus, clock, timers: ticks = clock, nodeId } = this.deps;
    this.tickTimer = ticks.after(tickIntervalMs, () => this.tick());
    this.refusals = refusedSubscriptionsOf(bus, this.isOverSubscriptionLimit);
    this.tickCount++;
    const map = this.deps.map();
    if (map !== this.map) {
      this.map = map;
      const nodes = map.nodes.map(({ id }) => id);
      this.otherNodes = nodes.filter((id) => id !== nodeId);
      this.numbering = new NodeNumbering(nodes);
      this.anyNodeBuckets = bucketsServedEverywhere(map);
    }
    this.lacksMajority = lacksMajority(this.deps);
    // While the own server is slow or the lane has a backlog, silence proves nothing, and more subscriptions add load.
    const isServerReady = bus.isConnected('client') && !this.isAwaitingServerFlush;
    if (isServerReady) {
      this.probes.tick(this.otherNodes);
      this.updateReach();
      this.updateWeights();
    } else {
      if (this.tickCount - this.reachTestedAtTick >= maxUntestedReachTicks) this.compareReach(undefined);
      this.probes.sendHeartbeat(this.otherNodes);
    }
    this.reconcile();
    if (!isServerReady || this.tickTimer === undefined) return;
    this.subscriptions.stepTowardsWeight(this.ownPresence.weight);
    this.isAwaitingServerFlush = true;
    const onResponse = (): void => {
      this.isAwaitingServerFlush = false;
    };
    bus.flush('client').then(onResponse, onResponse);
  }

  /** Requests are forwarded on the client lane, so Raft messages alone do not show that a node can be reached. */
  private updateReach(): void {
    const { livePresences } = this.probes;
    this.reachTestedAtTick = this.tickCount;
    // A node with a backlog sends only heartbeats.
    const responders = livePresences.filter(
      (presence) => presence.unreached === undefined || this.probes.hasAcknowledged(presence, 1),
    );
    const respondingNodes = new Set(responders.map(({ node }) => node));
    this.compareReach(this.otherNodes.filter((id) => !this.deps.hasRecentContact(id) || !respondingNodes.has(id)));
  }

  private compareReach(unreached: readonly NodeId[] | undefined): void {
    const numbering = this.numbering;
    this.updatePresence({ unreached: unreached && numbering.setOf(unreached) });
    const { ownPresence } = this;
    const { livePresences } = this.probes;
    const better = livePresences.filter((presence) => reachesMore(presence, ownPresence));
    const worse = livePresences.filter((presence) => reachesMore(ownPresence, presence));
    const others = better.map(({ node, unreached: set = '' }) => ({ node, misses: numbering.memberTestOf(set) }));
    this.cutOffFrom.tick(
      (unreached ?? []).filter((id) => others.some(({ node, misses }) => node !== id && !misses(id))),
    );
    this.outreachedPeers.tick(worse.map(({ node }) => node));
  }

  /** Weights only rise, until no connection has been silent for `weightHoldTicks`. */
  private updateWeights(): void {
    const { ownPresence, isCutOff, probes } = this;
    const { livePresences } = probes;
    // Starved nodes stall in turn. If each were outvoted with its full weight at once, all would reach the maximum.
    const silentPresences = probes.silentPresences.map((presence) =>
      probes.isLongSilent(presence) ? presence : { ...presence, weight: 1 },
    );
    const hasBrokenPath = this.deps.paths?.mayHaveStaleSubscriptions === true || this.outreachedPeers.nodes.length > 0;
    const { total, share: weightShare } = weightsFor({
      ownPresence,
      isCutOff,
      livePresences,
      silentPresences,
      hasBrokenPath,
    });
    if (total === 1) {
      if (isCutOff || this.tickCount >= this.holdWeightUntilTick) this.endOutvoting();
      return;
    }
    if (this.tickCount > this.holdWeightUntilTick) {
      const nodes = silentPresences.map(({ node }) => node);
      this.deps.logger.info(
        { nodes },
        `NATS ${nodes.length > 0 ? 'still sends requests to connections that do not respond' : 'may still send requests over a broken path'}: adding subscriptions to draw the requests to this node`,
      );
    }
    this.holdWeightUntilTick = this.tickCount + weightHoldTicks;
    this.outvotingWeight = Math.min(Math.max(total, this.outvotingWeight), this.maxAllowedWeight);
    this.weightShare = Math.max(weightShare, this.weightShare);
  }

  private endOutvoting(): void {
    this.outvotingWeight = 1;
    this.weightShare = 1;
    this.maxAllowedWeight = maxWeight;
  }

  /** The node that should receive alone. */
  private get receiverNode(): NodeId | undefined {
    const map = this.deps.map();
    return allowsOneReceiver(map) ? leadingNodeOf(map) : undefined;
  }

  private get receiverPresence(): ConnectionPresence | undefined {
    const { receiverNode } = this;
    return (
      receiverNode && this.probes.livePresences.find(({ node, role }) => node === receiverNode && role === 'leading')
    );
  }

  /** What keeps this node from standing by, if it should. */
  private get standbyBlocker(): StandbyObstacle | undefined {
    const { leaf, nodeId, hasStrays } = this.deps;
    const { receiverNode, anyNodeBuckets } = this;
    if (receiverNode === undefined || receiverNode === nodeId) return undefined;
    if (leaf === undefined) return 'noLeafLink';
    if (anyNodeBuckets.length > maxAnyNodeBuckets) return 'tooManyBuckets';
    if (anyNodeBuckets.length > this.maxAllowedBuckets) return 'subscriptionLimit';
    // The strays would get the share that this node gives up.
    if (hasStrays()) return 'strays';
    const server = this.receiverPresence?.server;
    if (server === undefined) return 'receiverUnheard';
    if (!leaf.isStandbyFor(server)) return 'leafNotBehind';
    // This helps only if the receiver cannot move, and this node is at a server that reaches both ends of the route.
    const { bus, paths } = this.deps;
    return paths?.hasBrokenRoute(server) && !paths.hasBrokenRoute(bus.serverOf?.('client') ?? server)
      ? 'routeCut'
      : undefined;
  }

  /** The connection to which this node can leave requests. */
  private findCoveringConnection(): ConnectionPresence | undefined {
    if (!this.isCutOff) {
      const { receiverPresence } = this;
      if (receiverPresence?.server !== undefined) this.deps.leaf?.followServer(receiverPresence.server);
      return this.standbyBlocker === undefined ? receiverPresence : undefined;
    }
    if (this.lacksMajority && this.anyNodeBuckets.length > this.maxAllowedBuckets) return undefined;
    const reliableNodes = this.probes.livePresences.filter(
      (presence) =>
        canCoverForOthers(presence) &&
        presence.subjects === this.subscriptions.subjectsChecksum &&
        (this.lacksMajority || reachesMore(presence, this.ownPresence)),
    );
    return reliableNodes.find(({ connection }) => connection === this.ownPresence.reliesOn) ?? reliableNodes[0];
  }

  private roleGivenCover(cover: ConnectionPresence | undefined): ReceptionRole {
    const { nodeId, map, leaderOf } = this.deps;
    if (cover !== undefined) {
      if (!this.probes.hasAcknowledged(cover, this.reliesSinceVersion)) return 'leaving';
      if (this.isCutOff) return 'withdrawn';
      return this.tickCount >= this.leafTickRange.from ? 'standby' : 'leaving';
    }
    if (this.isCutOff || this.finishHandOver !== undefined) return 'leaving';
    return this.receiverNode === nodeId && map().shards.some(({ id }) => leaderOf(id) === nodeId)
      ? 'leading'
      : 'member';
  }

  private reconcile(): void {
    if (this.tickTimer === undefined) return;
    const { subscriptions, ownPresence, tickCount, leafTickRange, anyNodeBuckets } = this;
    const weight = Math.min(this.weightShare, this.outvotingWeight);
    const cover = this.findCoveringConnection();
    const reliesOn = cover?.connection;
    if (reliesOn !== ownPresence.reliesOn) this.reliesSinceVersion = ownPresence.version + 1;
    if (cover !== undefined && !this.isCutOff) {
      if (tickCount >= leafTickRange.until || reliesOn !== ownPresence.reliesOn)
        leafTickRange.from = tickCount + leafOverlapTicks;
      leafTickRange.until = tickCount + leafOverlapTicks;
    }
    const role = this.roleGivenCover(cover);
    const buckets = this.isOutreached && !this.lacksMajority ? noBuckets : anyNodeBuckets;
    subscriptions.applyPlan({ role, buckets, usesLeaf: tickCount < leafTickRange.until });
    this.updatePresence({
      role,
      weight,
      reliesOn,
      isOutreached: this.isOutreached || undefined,
      isRefused: this.refusals.length > 0,
      server: this.deps.bus.serverOf?.('client'),
      subjects: subscriptions.subjectsChecksum,
    });
    if (
      this.finishHandOver &&
      !this.probes.livePresences.some((presence) => presence.reliesOn === ownPresence.connection)
    )
      this.finishHandOver();
  }

  /** Announces a change. It follows the subscriptions on their connection, so the server already has them. */
  private updatePresence(change: Partial<ConnectionPresence>): void {
    const { ownPresence, probes } = this;
    if (Object.entries(change).every(([field, value]) => ownPresence[field as keyof ConnectionPresence] === value))
      return;
    this.ownPresence = { ...ownPresence, ...change, version: ownPresence.version + 1 };
    // A node that the map no longer lists may still rely on this one.
    probes.announcePresence(new Set([...this.otherNodes, ...probes.livePresences.map(({ node }) => node)]));
  }
}
