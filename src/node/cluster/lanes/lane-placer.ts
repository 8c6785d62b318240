/**
 * Chooses the nats-servers of a node's lanes (docs/internals/cluster.md, "Lanes"). All lanes leave a server that
 * is frozen or slow, or has fewer working routes than another. In a small cluster, the Raft lanes also meet at one
 * server, so that their messages cross no route. One node, the anchor, announces the server of its client lane.
 *
 * Invariants:
 * 1. A lane leaves a working connection only for a server whose paths this node has tested, so the nodes need not agree.
 * 2. The Raft lanes meet only at a configured address.
 * 3. An announcement travels through the server that it names, so a dead or frozen server attracts no lane.
 */
import { type NodeId, RetryPacer, type Runtime, type Timer } from '../../../base/index.js';
import {
  type Bus,
  type BusSubscription,
  type Lane,
  lanes as laneNames,
  type MovableLane,
  type MovableLanes,
  type Spare,
} from '../../../protocol/transport/index.js';
import {
  type ClusterMap,
  leadingNodeOf,
  type NodeStatus,
  raftRendezvousSubject,
} from '../../../protocol/wire/index.js';
import { PathProbes, probeTickMs } from './path-probes.js';
import {
  afterDeparture,
  afterSilence,
  chooseServers,
  cleanRecord,
  isAvoided,
  type LaneView,
  preferConfigured,
  type ServerRecord,
  type ServersView,
} from './server-choice.js';
import { ServerWatch } from './server-watch.js';

/** With packed leaders, all Raft traffic passes one server anyway. Gossip and leaderless traffic set this limit. */
const maxNodesIfLeadersPacked = 5;
/** Wherever three nodes connect, one server carries at least two thirds of their traffic, and usually all of it. */
const maxNodesIfLeadersSpread = 3;
const announceIntervalMs = 500;
const ticksPerElectionTimeout = 20;
/** A short election timeout hastens only the Raft lane. */
const minSlowTickMs = probeTickMs;
const inactiveTickMs = 1000;
/** Well within an election timeout. With the default timing, the keepalives of idle peers arrive every two ticks. */
const maxSilentRaftTicks = 5;
/** Nothing resends the requests that wait in a server that is only paused, so the client lane waits longer. */
const maxSilentSlowTicks = 25;
/** Behind a load balancer, a server without a `server_name` has a new name after each restart. */
const maxRecords = 64;

const hasNearPeers = ({ nodes }: ClusterMap): boolean =>
  nodes.length > 1 && nodes.every(({ region }) => region === nodes[0]?.region);

/** The node at whose server the Raft lanes meet, or undefined if they do not meet. */
function anchorNodeOf(map: ClusterMap): NodeId | undefined {
  const leadingNode = leadingNodeOf(map);
  const maxNodes = leadingNode === undefined ? maxNodesIfLeadersSpread : maxNodesIfLeadersPacked;
  return map.nodes.length <= maxNodes && hasNearPeers(map) ? (leadingNode ?? map.nodes[0]?.id) : undefined;
}

type PlacedLane = {
  readonly name: Lane | 'leaf';
  readonly lane: MovableLane;
  readonly pacer: RetryPacer;
  /** The server from which the lane was first moved. */
  home?: LaneView['home'];
  /** Whether the log says that the lane cannot leave its server. */
  isStuck?: boolean;
};

const hasSpare = (name: PlacedLane['name']) => name === 'raft' || name === 'client';

type LaneCluster = { readonly bus: Pick<Bus, 'subscribe' | 'publish'>; readonly map: () => ClusterMap };

export type LanePlacerDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly bus: Pick<Bus, 'hasSingleServer'>;
  readonly lanes: MovableLanes;
  readonly nodeId: NodeId;
};

export class LanePlacer {
  /** Such a node moves its client lane only to escape a fault, because a move can fail the writes in flight. */
  receivesOrderedWrites = (): boolean => false;
  private readonly probes: PathProbes;
  private readonly placedLanes: PlacedLane[] = [];
  private readonly watches: Readonly<Record<'raft' | 'client', ServerWatch>>;
  private cluster: (LaneCluster & { readonly subject: string; readonly subscription: BusSubscription }) | undefined;
  private timer: Timer | undefined;
  /** False with a single nats-server. */
  private isActive = true;
  private loggedFaults = '';
  private msSinceSlowTick = 0;
  private nextAnnounceMs = Number.NEGATIVE_INFINITY;
  private announced: { readonly server: string; readonly untilMs: number } | undefined;
  /** By the server's name, which outlasts a restart. */
  private readonly records = new Map<string, ServerRecord>();

  /** Start it as soon as the bus is connected, because a broken route may keep a node from finding its cluster. */
  constructor(private readonly deps: LanePlacerDeps) {
    const { lanes } = deps;
    this.probes = new PathProbes(lanes.spares);
    this.watches = {
      raft: new ServerWatch(lanes.raft, lanes.spares),
      client: new ServerWatch(lanes.client, lanes.spares),
    };
    lanes.spares.chooseReplacement = (lost) => {
      const others = lanes.spares.all.filter((spare) => spare.server !== lost && this.probes.isMember(spare));
      const targets = preferConfigured(this.targets.filter((target) => others.includes(target)));
      return targets[0] ?? others.find((spare) => !this.isAvoided(spare)) ?? others[0];
    };
    for (const name of laneNames) this.addLane(name, lanes[name]);
    this.tick();
  }

  addLane(name: PlacedLane['name'], lane: MovableLane): void {
    this.placedLanes.push({ name, lane, pacer: new RetryPacer(this.deps.clock) });
  }

  /** Call it once the node has its cluster map. */
  joinCluster(cluster: LaneCluster): void {
    const subject = raftRendezvousSubject(cluster.map().cluster);
    const subscription = cluster.bus.subscribe('raft', subject, ({ payload }) => {
      this.announced = { server: payload.toString(), untilMs: this.deps.clock.nowMs() + 3 * announceIntervalMs };
    });
    this.cluster = { ...cluster, subject, subscription };
  }

  stop(): void {
    this.timer?.cancel();
    this.cluster?.subscription.unsubscribe();
    this.deps.lanes.spares.close();
  }

  get status(): Pick<NodeStatus, 'nats'> {
    const { bus, lanes } = this.deps;
    if (bus.hasSingleServer === true) return {};
    return { nats: { server: this.probes.nameOf(lanes.client.server), ...this.probes.faults } };
  }

  /** Whether servers may still hold subscriptions that have moved away, because the news cannot reach them. */
  get mayHaveStaleSubscriptions(): boolean {
    const nowMs = this.deps.clock.nowMs();
    return (
      this.probes.hasAnyBrokenRoute ||
      [...this.records.values()].some((record) => record.hadRequests && isAvoided(record, nowMs))
    );
  }

  /** `serverKey` is a result of `Bus.serverOf`. */
  hasBrokenRoute(serverKey: string): boolean {
    return this.probes.hasBrokenRoute(serverKey.replace(/@.*/s, ''));
  }

  private get targets(): readonly Spare[] {
    return this.probes.targets.filter((spare) => !this.isAvoided(spare));
  }

  private isAvoided({ name }: Spare): boolean {
    return isAvoided(this.recordOf(name), this.deps.clock.nowMs());
  }

  private readonly recordOf = (name: string): ServerRecord => this.records.get(name) ?? cleanRecord;

  private updateRecord(server: string, change: (record: ServerRecord) => ServerRecord): void {
    const name = this.probes.nameOf(server) ?? server;
    const record = change(this.recordOf(name));
    this.records.delete(name);
    this.records.set(name, record);
    if (this.records.size > maxRecords) this.records.delete(this.records.keys().next().value as string);
  }

  private tick(): void {
    const { bus, clock, lanes } = this.deps;
    const map = this.cluster?.map();
    // The bus does not know its server while a lane is disconnected.
    if (laneNames.every((name) => lanes[name].server !== undefined)) this.isActive = bus.hasSingleServer !== true;
    const tickMs = map === undefined ? minSlowTickMs : map.raft.electionTimeoutMs / ticksPerElectionTimeout;
    this.timer = clock.after(this.isActive ? tickMs : inactiveTickMs, () => this.tick());
    if (!this.isActive) return;
    this.msSinceSlowTick += tickMs;
    const isSlowTick = this.msSinceSlowTick >= minSlowTickMs;
    for (const placed of this.placedLanes) {
      const { name } = placed;
      const isQuick = name === 'raft' && map !== undefined && hasNearPeers(map);
      if (!hasSpare(name) || !(isQuick || isSlowTick)) continue;
      if (this.watches[name].isFrozenFor(isQuick ? maxSilentRaftTicks : maxSilentSlowTicks))
        this.leaveFrozenServer(placed);
    }
    if (isSlowTick) this.slowTick(map);
  }

  private slowTick(map: ClusterMap | undefined): void {
    const { clock, lanes, nodeId } = this.deps;
    const anchor = map && anchorNodeOf(map);
    const nowMs = clock.nowMs();
    this.msSinceSlowTick %= minSlowTickMs;
    if (nowMs >= (this.announced?.untilMs ?? 0)) this.announced = undefined;
    const knownServers = [...laneNames.map((name) => lanes[name].server), this.announced?.server];
    lanes.spares.refill(knownServers.filter((server) => server !== undefined));
    if (this.probes.tick(map !== undefined && hasNearPeers(map))) this.logChangedFaults();
    const { targets } = this;
    for (const [name, record] of this.records) {
      if (!targets.some((target) => target.name === name && target.isConfigured))
        this.records.set(name, { ...record, unusableAtMs: nowMs });
    }
    const { recordOf, announced } = this;
    const servers = { targets, recordOf, doLanesMeet: anchor !== undefined, announced: announced?.server, nowMs };
    for (const placed of this.placedLanes) this.place(placed, servers);
    if (anchor !== nodeId || lanes.client.server === undefined || nowMs < this.nextAnnounceMs) return;
    this.nextAnnounceMs = nowMs + announceIntervalMs;
    this.cluster?.bus.publish('client', this.cluster.subject, Buffer.from(lanes.client.server));
  }

  private logChangedFaults(): void {
    const { faults } = this.probes;
    const text = faults.brokenServers.length + faults.brokenRoutes.length === 0 ? '' : JSON.stringify(faults);
    if (text === this.loggedFaults) return;
    this.loggedFaults = text;
    this.deps.logger.info(
      faults,
      text === '' ? 'the nats-servers and routes work again' : 'a nats-server or route does not work',
    );
  }

  private leaveFrozenServer(placed: PlacedLane): void {
    const { clock, logger } = this.deps;
    const server = placed.lane.server as string;
    this.updateRecord(server, (record) => afterSilence(record, placed.name, clock.nowMs()));
    logger.warn(
      { server, name: this.probes.nameOf(server), lane: placed.name },
      'a nats-server does not respond: switching to another. Check that server and the network to it',
    );
    this.noteDeparture(placed, server);
    placed.lane.connection?.destroy();
  }

  /** The leaf lane does not return, because a move ends its JetStream consumers. */
  private noteDeparture(placed: PlacedLane, server: string): void {
    if (placed.name === 'leaf' || placed.home !== undefined) return;
    placed.home = { name: this.probes.nameOf(server), leftAtMs: this.deps.clock.nowMs() };
    this.updateRecord(server, afterDeparture);
  }

  private place(placed: PlacedLane, servers: ServersView): void {
    const { name, lane, pacer } = placed;
    const { server } = lane;
    if (server === undefined) return;
    if (servers.targets.some((it) => it.server === server && it.isConfigured && it.name === placed.home?.name)) {
      placed.home = undefined;
      if (!servers.doLanesMeet || name !== 'raft')
        this.updateRecord(server, (record) => ({ ...record, hasLaneReturned: true }));
    }
    const fault = this.probes.faultOf(server);
    const home = name === 'client' && this.receivesOrderedWrites() ? undefined : placed.home;
    const choices = chooseServers({ name, server, home, hasFault: fault !== undefined }, servers);
    if (choices.length === 0) {
      placed.isStuck = false;
      pacer.reset();
      return;
    }
    // Until a slow server has read the end of the subscriptions, a drained connection would go on delivering late messages.
    if (fault === 'slow' && name === 'client') this.leaveFrozenServer(placed);
    else void pacer.runIfDue(() => this.move(placed, server, choices, fault !== undefined));
  }

  private async move(placed: PlacedLane, server: string, choices: readonly Spare[], isEscape: boolean): Promise<void> {
    const { logger } = this.deps;
    const { name, lane } = placed;
    const { connection } = lane;
    const hasMoved = await lane.moveTo(choices);
    if (!hasMoved && (!isEscape || lane.connection !== connection)) return;
    const fields = { lane: name, from: this.probes.nameOf(server), ...(isEscape && this.probes.faults) };
    const cause = 'a nats-server that is slow or has a broken route';
    if (!hasMoved && !hasSpare(name)) {
      if (!placed.isStuck)
        logger.warn(
          fields,
          `a connection cannot leave ${cause}: retrying. Check that the node can use the other servers`,
        );
      placed.isStuck = true;
      return;
    }
    // The other server may be full, or hidden by a load balancer. Its spare is logged in already.
    if (!hasMoved) connection?.destroy();
    this.noteDeparture(placed, server);
    if (isEscape) logger.warn(fields, `a connection leaves ${cause}. Check the network between the servers`);
    else
      logger.info(
        { ...fields, to: this.probes.nameOf(lane.server) },
        'moved a connection to its preferred nats-server',
      );
  }
}
