/**
 * Tracks the client connections of the cluster's nodes by probing them on the client lane, the path that requests take.
 * Each connection subscribes to a subject of its own. So a probe gets a response, or "no responders" once NATS has dropped
 * the connection's subscriptions, or nothing while they swallow requests. Such a connection is *silent*.
 *
 * Invariants:
 * 1. Silence is counted in probes and not in time, so a node that was stalled itself suspects no other.
 * 2. In a healthy cluster a node probes only the connection that it relies on, and one other node per round.
 * 3. A busy connection is not silent. While probes wait in its socket behind requests, its node sends heartbeats.
 */
import { emptyBytes, type NodeId } from '../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../protocol/transport/index.js';
import { receptionSubject } from '../../protocol/wire/index.js';
import { decodePresence, decodeShortProbe, encodePresence, encodeShortProbe, type Presence } from './presence.js';

export type ConnectionProbesParts = {
  readonly bus: Bus;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly own: () => Presence;
  /** Whether the node's Raft messages arrive. */
  readonly hears: (node: NodeId) => boolean;
  readonly onChange: () => void;
  readonly onResponse?: (subject: string) => void;
};

type Connection = {
  presence: Presence;
  /** The highest version of this node that the connection has responded to, or 0. */
  seen: number;
  unanswered: number;
  isSilent: boolean;
  /** Whether it was suspect at its last probe. An earlier probe may have been lost with a server that died. */
  wasSuspect?: boolean;
};

const ticksPerRound = 4;
const maxUnanswered = 4;
/** The limit for a connection whose node is silent on the Raft lane too, or has another connection. */
const maxUnansweredIfSuspect = 1;
/** Further silent connections are forgotten, oldest first. They would add no weight. */
const maxSilent = 32;
/** No connection has this name. Unless a probe of it gets "no responders", a wildcard subscriber takes all probes. */
const controlConnection = 'none';
/** A closed connection then seems silent for ever, so it counts only as long as NATS keeps a frozen one: six minutes. */
const maxUnansweredIfTapped = 1440;
/** The limit is lower if the node has been heard on another connection since. */
const maxUnansweredIfReplaced = 120;
/** Up to this many probes, silence may be a stall of a starved process. */
const maxUnansweredIfStalled = 6;

export class ConnectionProbes {
  private readonly connections = new Map<string, Connection>();
  /** The connection on which each node was last heard. */
  private readonly latest = new Map<NodeId, string>();
  private readonly inbox: string;
  private subscriptions: readonly BusSubscription[] = [];
  /** This node's state when a message last arrived. Later changes may not have reached its server. */
  private delivered: Presence | undefined;
  private ticks = 0;
  private unansweredControls = 0;

  constructor(private readonly parts: ConnectionProbesParts) {
    this.inbox = parts.bus.newInbox();
  }

  /** The connections of other nodes that have been heard, and are not silent. */
  get live(): readonly Presence[] {
    return this.where(({ presence, isSilent }) => !isSilent && this.isLatest(presence));
  }

  get silent(): readonly Presence[] {
    const isTapped = this.unansweredControls > maxUnanswered;
    return this.where(({ presence, isSilent, unanswered }) => {
      if (!isSilent || !isTapped) return isSilent;
      const isReplaced = this.latest.has(presence.node) && !this.isLatest(presence);
      return unanswered <= (isReplaced ? maxUnansweredIfReplaced : maxUnansweredIfTapped);
    });
  }

  isLongSilent({ connection }: Presence): boolean {
    return (this.connections.get(connection)?.unanswered ?? 0) > maxUnansweredIfStalled;
  }

  /** The subject of the responses to the probes of a connection. */
  inboxOf(connection: string): string {
    return `${this.inbox}.${connection}`;
  }

  /** Whether the connection has responded to this version of the own state, or to a later one. */
  hasSeen({ connection }: Presence, version: number): boolean {
    return (this.connections.get(connection)?.seen ?? 0) >= version;
  }

  /** Listens as the node's current connection. The former one is probed from now on, like any other. */
  listen(): void {
    const { bus, cluster, nodeId, own } = this.parts;
    this.stop();
    // Whatever was silent may have been so because of the former connection.
    for (const each of this.connections.values()) Object.assign(each, { unanswered: 0, isSilent: false });
    this.latest.clear();
    if (this.delivered !== undefined) this.add(this.delivered);
    this.delivered = own();
    const subjects = [receptionSubject(cluster, nodeId), receptionSubject(cluster, nodeId, own().connection)];
    this.subscriptions = [...subjects, `${this.inbox}.*`].map((subject) =>
      bus.subscribe('client', subject, (message) => this.receive(message)),
    );
  }

  stop(): void {
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  /** Sends the own state to the nodes, which respond with theirs. */
  announce(nodes: Iterable<NodeId>): void {
    for (const node of nodes) this.probe(node);
  }

  /** Responds to the nodes unasked. */
  sendHeartbeat(nodes: readonly NodeId[]): void {
    const { bus, cluster, own } = this.parts;
    for (const node of nodes)
      bus.publish('client', receptionSubject(cluster, node), encodePresence({ from: own(), seen: 0 }));
  }

  /** `others` are the other nodes of the cluster map. */
  tick(others: readonly NodeId[]): void {
    const { hears, own } = this.parts;
    const round = this.ticks++ / ticksPerRound;
    const isRound = Number.isInteger(round);
    const inTurn = isRound ? others[round % others.length] : undefined;
    for (const each of this.connections.values()) {
      const { node, connection, role } = each.presence;
      const isSuspect = !hears(node) || !this.isLatest(each.presence);
      const isRoutine = !isSuspect && role !== 'leaving' && connection !== own().reliesOn && each.unanswered === 0;
      if (isRoutine && node !== inTurn) continue;
      each.isSilent ||= each.unanswered >= (isSuspect && each.wasSuspect ? maxUnansweredIfSuspect : maxUnanswered);
      each.wasSuspect = isSuspect;
      each.unanswered++;
      const isInformed = isRoutine && each.seen === own().version;
      this.probe(node, connection, isInformed ? encodeShortProbe(each.presence) : undefined);
    }
    if (!isRound) return;
    const silent = this.where(({ isSilent }) => isSilent);
    for (const { connection } of silent.slice(0, -maxSilent)) this.forget(connection);
    if (silent.length > 0) {
      this.unansweredControls++;
      this.probe(this.parts.nodeId, controlConnection);
    }
    // An announcement may have been lost, and a partition heals without one.
    const found = new Set(this.live.map(({ node }) => node));
    this.announce(others.filter((node) => !found.has(node) && (hears(node) || node === inTurn)));
  }

  private probe(node: NodeId, connection?: string, short?: Buffer): void {
    const { bus, cluster, own } = this.parts;
    if (!bus.isConnected('client')) return;
    const replyTo = this.inboxOf(connection ?? 'any');
    bus.publish('client', receptionSubject(cluster, node, connection), short ?? encodePresence({ from: own() }), {
      replyTo,
    });
  }

  private receive({ subject, payload, replyTo, noResponders }: BusMessage): void {
    const { own, onChange } = this.parts;
    this.delivered = own();
    if (noResponders) {
      this.unansweredControls = 0;
      if (this.forget(subject.slice(this.inbox.length + 1))) onChange();
      return;
    }
    if (replyTo === undefined) this.parts.onResponse?.(subject);
    if (payload.length === 0) {
      const known = this.connections.get(subject.slice(this.inbox.length + 1));
      if (known !== undefined && this.hear(known.presence, known.seen)) onChange();
      return;
    }
    const knownVersion = decodeShortProbe(payload);
    if (knownVersion !== undefined) {
      this.respond(replyTo, 0, knownVersion);
      return;
    }
    const message = decodePresence(payload);
    if (message === undefined) return;
    const { from, seen, silent = [] } = message;
    if (from.role === 'stopped') {
      if (this.forget(from.connection)) onChange();
      return;
    }
    for (const presence of silent) if (presence.connection !== own().connection) this.add(presence);
    if (this.hear(from, seen)) onChange();
    this.respond(replyTo, from.version);
  }

  private respond(replyTo: string | undefined, seen: number, knownVersion?: number): void {
    if (replyTo === undefined) return;
    const { bus, own } = this.parts;
    const silent = this.silent.slice(-maxSilent);
    const isKnown = knownVersion === own().version && silent.length === 0;
    bus.publish('client', replyTo, isKnown ? emptyBytes : encodePresence({ from: own(), seen, silent }));
  }

  /** Returns whether the message told anything new. Only a response or a heartbeat shows that the connection receives. */
  private hear(from: Presence, seen: number | undefined): boolean {
    const known = this.add(from);
    const isNew = !this.isLatest(from) || from.version > known.presence.version;
    if (from.version > known.presence.version) known.presence = from;
    this.latest.set(from.node, from.connection);
    if (seen === undefined) return isNew;
    const isConfirmed = known.isSilent || seen > known.seen;
    Object.assign(known, { seen: Math.max(seen, known.seen), unanswered: 0, isSilent: false });
    return isNew || isConfirmed;
  }

  private add(presence: Presence): Connection {
    const known = this.connections.get(presence.connection) ?? { presence, seen: 0, unanswered: 0, isSilent: false };
    this.connections.set(presence.connection, known);
    return known;
  }

  private forget(connection: string): boolean {
    const presence = this.connections.get(connection)?.presence;
    if (presence !== undefined && this.isLatest(presence)) this.latest.delete(presence.node);
    return this.connections.delete(connection);
  }

  private isLatest({ node, connection }: Presence): boolean {
    return this.latest.get(node) === connection;
  }

  private where(isWanted: (connection: Connection) => boolean): readonly Presence[] {
    return [...this.connections.values()].filter(isWanted).map(({ presence }) => presence);
  }
}
