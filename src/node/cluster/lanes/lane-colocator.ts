/**
 * Brings the Raft lanes of a small cluster to one nats-server, so that their messages cross no route
 * (docs/internals/architecture.md, "Lanes"). One node, the anchor, announces the server of its client lane.
 *
 * Invariants:
 * 1. Only the Raft lane is moved, and only to a configured address.
 * 2. It is moved only while it has a spare connection, which shows that the node can use a second server.
 * 3. An announcement travels through the server that it names, so a dead or frozen server attracts no lane.
 */
import { Backoff, type Clock, type NodeId, type Runtime, type Timer } from '../../../base/index.js';
import type { Bus, BusSubscription, MovableLanes } from '../../../protocol/transport/index.js';
import { type ClusterMap, leadingNodeOf, raftRendezvousSubject } from '../../../protocol/wire/index.js';
import { ServerWatch, ticksPerElectionTimeout } from './server-watch.js';

/** With packed leaders, all Raft traffic passes one server anyway. Gossip and leaderless traffic set this limit. */
const maxNodesIfLeadersPacked = 5;
/** Wherever three nodes connect, one server carries at least two thirds of their traffic, and usually all of it. */
const maxNodesIfLeadersSpread = 3;
const announceIntervalMs = 500;
const inactiveTickMs = 1000;
/** How long a server that was left for its silence is avoided, so that a struggling one does not make the lane flap. */
const avoidServerMs = 5000;
/** A load balancer picks a server for each connection, so this many attempts follow each other quickly. */
const quickAttempts = 16;
const backoff = new Backoff(100, 60_000);

/** The node at whose server the lanes meet, or undefined if they do not meet. */
function anchorNodeOf(map: ClusterMap): NodeId | undefined {
  const { nodes } = map;
  const leadingNode = leadingNodeOf(map);
  if (
    nodes.length < 2 ||
    nodes.length > (leadingNode === undefined ? maxNodesIfLeadersSpread : maxNodesIfLeadersPacked)
  )
    return undefined;
  return nodes.every(({ region }) => region === nodes[0]?.region) ? (leadingNode ?? nodes[0]?.id) : undefined;
}

/** Runs one attempt at a time, with growing pauses until `reset`. */
class RetryPacer {
  private attemptCount = 0;
  private lastAttemptEndedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Clock) {}

  async runIfDue(attempt: () => Promise<unknown>): Promise<void> {
    if (this.clock.nowMs() < this.lastAttemptEndedMs + backoff.delayMs(Math.max(0, this.attemptCount - quickAttempts)))
      return;
    this.attemptCount++;
    this.lastAttemptEndedMs = Number.POSITIVE_INFINITY;
    await attempt();
    this.lastAttemptEndedMs = this.clock.nowMs();
  }

  reset(): void {
    this.attemptCount = 0;
  }
}

export type LaneColocatorDeps = Pick<Runtime, 'clock' | 'logger'> & {
  readonly bus: Pick<Bus, 'subscribe' | 'publish' | 'hasSingleServer'>;
  readonly lanes: MovableLanes;
  readonly nodeId: NodeId;
  readonly map: () => ClusterMap;
};

export class LaneColocator {
  private readonly subject: string;
  private readonly subscription: BusSubscription;
  private readonly serverWatch: ServerWatch;
  private readonly moveRetryPacer: RetryPacer;
  private readonly spareRetryPacers: Readonly<Record<'raft' | 'client', RetryPacer>>;
  private timer: Timer | undefined;
  private nextAnnounceMs = Number.NEGATIVE_INFINITY;
  /** The server that was announced last. */
  private announcedServer: string | undefined;
  private avoidedServer: { readonly server: string; readonly untilMs: number } | undefined;

  constructor(private readonly deps: LaneColocatorDeps) {
    const { bus, lanes, clock, logger } = deps;
    this.moveRetryPacer = new RetryPacer(clock);
    this.spareRetryPacers = { raft: new RetryPacer(clock), client: new RetryPacer(clock) };
    this.serverWatch = new ServerWatch(lanes.raft, (server) => {
      logger.warn(
        { server },
        'a nats-server does not respond: switching to another. Check that server and the network to it',
      );
      this.avoidedServer = { server, untilMs: clock.nowMs() + avoidServerMs };
    });
    this.subject = raftRendezvousSubject(deps.map().cluster);
    this.subscription = bus.subscribe('raft', this.subject, ({ payload }) => this.onAnnouncement(payload.toString()));
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
    this.subscription.unsubscribe();
  }

  private tick(): void {
    const { bus, clock, nodeId } = this.deps;
    const map = this.deps.map();
    const anchor = bus.hasSingleServer === true ? undefined : anchorNodeOf(map);
    const tickMs = anchor === undefined ? inactiveTickMs : map.raft.electionTimeoutMs / ticksPerElectionTimeout;
    this.timer = clock.after(tickMs, () => this.tick());
    this.maintainSpareConnection('raft', anchor !== undefined);
    // All requests may depend on the anchor's client lane, and would fail or wait while it logs in again.
    this.maintainSpareConnection('client', anchor === nodeId);
    if (anchor === undefined) {
      this.moveLaneToRandomServer();
      return;
    }
    this.serverWatch.tick();
    if (anchor === nodeId) this.announce();
  }

  private maintainSpareConnection(name: 'raft' | 'client', isNeeded: boolean): void {
    const lane = this.deps.lanes[name];
    if (!isNeeded) lane.closeSpare();
    else if (lane.spareConnection !== undefined || lane.connection === undefined) this.spareRetryPacers[name].reset();
    else void this.spareRetryPacers[name].runIfDue(() => lane.openSpare());
  }

  private announce(): void {
    const { bus, clock, lanes } = this.deps;
    const { server } = lanes.client;
    if (server === undefined || clock.nowMs() < this.nextAnnounceMs) return;
    this.nextAnnounceMs = clock.nowMs() + announceIntervalMs;
    bus.publish('client', this.subject, Buffer.from(server));
  }

  private onAnnouncement(server: string): void {
    const { clock, lanes, logger } = this.deps;
    const { raft } = lanes;
    if (server !== this.announcedServer || server === raft.server) this.moveRetryPacer.reset();
    if (raft.spareConnection === undefined) return;
    this.announcedServer = server;
    if (server === raft.server || (server === this.avoidedServer?.server && clock.nowMs() < this.avoidedServer.untilMs))
      return;
    void this.moveRetryPacer.runIfDue(async () => {
      if (await raft.moveTo(server))
        logger.info({ server }, 'moved the Raft connection to the nats-server that the other nodes use');
    });
  }

  /** Lanes must not stay together once nothing watches their server. */
  private moveLaneToRandomServer(): void {
    const { raft } = this.deps.lanes;
    if (this.announcedServer === undefined) return;
    void this.moveRetryPacer.runIfDue(() => {
      this.announcedServer = undefined;
      return raft.moveToRandomServer();
    });
  }
}
