/**
 * Brings the Raft lanes of a small cluster to one nats-server, so that their messages cross no route
 * (docs/internals/architecture.md, "Lanes"). One node, the anchor, announces the server of its client lane.
 *
 * Invariants:
 * 1. Only the Raft lane is moved, and only to a configured address.
 * 2. It is moved only while it has a spare connection, which shows that the node can use a second server.
 * 3. An announcement travels through the server that it names, so a dead or frozen server attracts no lane.
 */
import { Backoff, type Clock, type Logger, type NodeId, type Timer } from '../../../base/index.js';
import type { Bus, BusSubscription, MovableLanes } from '../../../protocol/transport/index.js';
import { type ClusterMap, leadingNodeOf, meetingSubject } from '../../../protocol/wire/index.js';
import { ServerWatch, ticksPerElectionTimeout } from './server-watch.js';

/** With packed leaders, all Raft traffic passes one server anyway. Gossip and leaderless traffic set this limit. */
const maxPackedNodes = 5;
/** Wherever three nodes connect, one server carries at least two thirds of their traffic, and usually all of it. */
const maxSpreadNodes = 3;
const announceEveryMs = 500;
const inactiveTickMs = 1000;
/** How long a server that was left for its silence is avoided, so that a struggling one does not make the lane flap. */
const avoidMs = 5000;
/** A load balancer picks a server for each connection, so this many attempts follow each other quickly. */
const quickAttempts = 16;
const backoff = new Backoff(100, 60_000);

/** The node at whose server the lanes meet, or undefined if they do not meet. */
function anchorOf(map: ClusterMap): NodeId | undefined {
  const { nodes } = map;
  const leading = leadingNodeOf(map);
  if (nodes.length < 2 || nodes.length > (leading === undefined ? maxSpreadNodes : maxPackedNodes)) return undefined;
  return nodes.every(({ region }) => region === nodes[0]?.region) ? (leading ?? nodes[0]?.id) : undefined;
}

/** Runs one attempt at a time, with growing pauses until `reset`. */
class Attempts {
  private count = 0;
  private endedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly clock: Clock) {}

  async runIfDue(attempt: () => Promise<unknown>): Promise<void> {
    if (this.clock.nowMs() < this.endedMs + backoff.delayMs(Math.max(0, this.count - quickAttempts))) return;
    this.count++;
    this.endedMs = Number.POSITIVE_INFINITY;
    await attempt();
    this.endedMs = this.clock.nowMs();
  }

  reset(): void {
    this.count = 0;
  }
}

export type LaneMeetingParts = {
  readonly bus: Pick<Bus, 'subscribe' | 'publish' | 'hasSingleServer'>;
  readonly lanes: MovableLanes;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly nodeId: NodeId;
  readonly map: () => ClusterMap;
};

export class LaneMeeting {
  private readonly subject: string;
  private readonly subscription: BusSubscription;
  private readonly watch: ServerWatch;
  private readonly moves: Attempts;
  private readonly spares: Readonly<Record<'raft' | 'client', Attempts>>;
  private timer: Timer | undefined;
  private announceAtMs = Number.NEGATIVE_INFINITY;
  /** The server that was announced last. */
  private target: string | undefined;
  private avoided: { readonly server: string; readonly untilMs: number } | undefined;

  constructor(private readonly parts: LaneMeetingParts) {
    const { bus, lanes, clock, logger } = parts;
    this.moves = new Attempts(clock);
    this.spares = { raft: new Attempts(clock), client: new Attempts(clock) };
    this.watch = new ServerWatch(lanes.raft, (server) => {
      logger.warn(
        { server },
        'a nats-server does not respond: switching to another. Check that server and the network to it',
      );
      this.avoided = { server, untilMs: clock.nowMs() + avoidMs };
    });
    this.subject = meetingSubject(parts.map().cluster);
    this.subscription = bus.subscribe('raft', this.subject, ({ payload }) => this.onAnnouncement(payload.toString()));
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
    this.subscription.unsubscribe();
  }

  private tick(): void {
    const { bus, clock, nodeId } = this.parts;
    const map = this.parts.map();
    const anchor = bus.hasSingleServer === true ? undefined : anchorOf(map);
    const tickMs = anchor === undefined ? inactiveTickMs : map.raft.electionTimeoutMs / ticksPerElectionTimeout;
    this.timer = clock.after(tickMs, () => this.tick());
    this.keepSpare('raft', anchor !== undefined);
    // All requests may depend on the anchor's client lane, and would fail or wait while it logs in again.
    this.keepSpare('client', anchor === nodeId);
    if (anchor === undefined) {
      this.disperse();
      return;
    }
    this.watch.tick();
    if (anchor === nodeId) this.announce();
  }

  private keepSpare(name: 'raft' | 'client', isWanted: boolean): void {
    const lane = this.parts.lanes[name];
    if (!isWanted) lane.closeSpare();
    else if (lane.spare !== undefined || lane.connection === undefined) this.spares[name].reset();
    else void this.spares[name].runIfDue(() => lane.openSpare());
  }

  private announce(): void {
    const { bus, clock, lanes } = this.parts;
    const { server } = lanes.client;
    if (server === undefined || clock.nowMs() < this.announceAtMs) return;
    this.announceAtMs = clock.nowMs() + announceEveryMs;
    bus.publish('client', this.subject, Buffer.from(server));
  }

  private onAnnouncement(server: string): void {
    const { clock, lanes, logger } = this.parts;
    const { raft } = lanes;
    if (server !== this.target || server === raft.server) this.moves.reset();
    if (raft.spare === undefined) return;
    this.target = server;
    if (server === raft.server || (server === this.avoided?.server && clock.nowMs() < this.avoided.untilMs)) return;
    void this.moves.runIfDue(async () => {
      if (await raft.moveTo(server))
        logger.info({ server }, 'moved the Raft connection to the nats-server that the other nodes use');
    });
  }

  /** Lanes must not stay together once nothing watches their server. */
  private disperse(): void {
    const { raft } = this.parts.lanes;
    if (this.target === undefined) return;
    void this.moves.runIfDue(() => {
      this.target = undefined;
      return raft.moveAtRandom();
    });
  }
}
