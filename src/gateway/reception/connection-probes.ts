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
import {
  type ConnectionPresence,
  decodePresence,
  decodeShortProbe,
  encodePresence,
  encodeShortProbe,
} from './presence.js';

export type ConnectionProbesDeps = {
  readonly bus: Bus;
  readonly cluster: string;
  readonly nodeId: NodeId;
  readonly ownPresence: () => ConnectionPresence;
  /** Whether the node's Raft messages arrive. */
  readonly hasRecentContact: (node: NodeId) => boolean;
  readonly onChange: () => void;
};

type ProbedConnection = {
  presence: ConnectionPresence;
  /** The highest version of this node that the connection has responded to, or 0. */
  acknowledgedVersion: number;
  unansweredProbes: number;
  isSilent: boolean;
  /** Whether it was suspect at its last probe. An earlier probe may have been lost with a server that died. */
  wasSuspect?: boolean;
};

const ticksPerRound = 4;
const maxUnansweredProbes = 4;
/** The limit for a connection whose node is silent on the Raft lane too, or has another connection. */
const maxUnansweredIfSuspect = 1;
/** Further silent connections are forgotten, oldest first. They would add no weight. */
const maxSilentConnections = 32;
/** No connection has this name. Unless a probe of it gets "no responders", a wildcard subscriber takes all probes. */
const controlProbeConnectionName = 'none';
/** A closed connection then seems silent for ever, so it counts only as long as NATS keeps a frozen one: six minutes. */
const maxUnansweredWithWildcard = 1440;
/** The limit is lower if the node has been heard on another connection since. */
const maxUnansweredIfReplaced = 120;
/** Up to this many probes, silence may be a stall of a starved process. */
const maxUnansweredIfStalled = 6;

export class ConnectionProbes {
  private readonly connections = new Map<string, ProbedConnection>();
  /** The connection on which each node was last heard. */
  private readonly latestConnectionByNode = new Map<NodeId, string>();
  private readonly inbox: string;
  private subscriptions: readonly BusSubscription[] = [];
  /** This node's state when a message last arrived. Later changes may not have reached its server. */
  private ownPresenceAtLastMessage: ConnectionPresence | undefined;
  private tickCount = 0;
  private unansweredControlProbes = 0;

  constructor(private readonly deps: ConnectionProbesDeps) {
    this.inbox = deps.bus.newInbox();
  }

  /** The connections of other nodes that have been heard, and are not silent. */
  get livePresences(): readonly ConnectionPresence[] {
    return this.presencesWhere(({ presence, isSilent }) => !isSilent && this.isLatestConnection(presence));
  }

  get silentPresences(): readonly ConnectionPresence[] {
    const hasWildcardSubscriber = this.unansweredControlProbes > maxUnansweredProbes;
    return this.presencesWhere(({ presence, isSilent, unansweredProbes }) => {
      if (!isSilent || !hasWildcardSubscriber) return isSilent;
      const isReplaced = this.latestConnectionByNode.has(presence.node) && !this.isLatestConnection(presence);
      return unansweredProbes <= (isReplaced ? maxUnansweredIfReplaced : maxUnansweredWithWildcard);
    });
  }

  isLongSilent({ connection }: ConnectionPresence): boolean {
    return (this.connections.get(connection)?.unansweredProbes ?? 0) > maxUnansweredIfStalled;
  }

  /** Whether the connection has responded to this version of the own state, or to a later one. */
  hasAcknowledged({ connection }: ConnectionPresence, version: number): boolean {
    return (this.connections.get(connection)?.acknowledgedVersion ?? 0) >= version;
  }

  /** Listens as the node's current connection. The former one is probed from now on, like any other. */
  listen(): void {
    const { bus, cluster, nodeId, ownPresence } = this.deps;
    this.stop();
    // Whatever was silent may have been so because of the former connection.
    for (const probed of this.connections.values()) Object.assign(probed, { unansweredProbes: 0, isSilent: false });
    this.latestConnectionByNode.clear();
    if (this.ownPresenceAtLastMessage !== undefined) this.trackConnection(this.ownPresenceAtLastMessage);
    this.ownPresenceAtLastMessage = ownPresence();
    const subjects = [receptionSubject(cluster, nodeId), receptionSubject(cluster, nodeId, ownPresence().connection)];
    this.subscriptions = [...subjects, `${this.inbox}.*`].map((subject) =>
      bus.subscribe('client', subject, (message) => this.receive(message)),
    );
  }

  stop(): void {
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  /** Sends the own state to the nodes, which respond with theirs. */
  announcePresence(nodes: Iterable<NodeId>): void {
    for (const node of nodes) this.probe(node);
  }

  /** Responds to the nodes unasked. */
  sendHeartbeat(nodes: readonly NodeId[]): void {
    const { bus, cluster, ownPresence } = this.deps;
    for (const node of nodes)
      bus.publish('client', receptionSubject(cluster, node), encodePresence({ from: ownPresence(), seen: 0 }));
  }

  /** `otherNodes` are the other nodes of the cluster map. */
  tick(otherNodes: readonly NodeId[]): void {
    const { hasRecentContact, ownPresence } = this.deps;
    const round = this.tickCount++ / ticksPerRound;
    const isRoundStart = Number.isInteger(round);
    const nodeToProbe = isRoundStart ? otherNodes[round % otherNodes.length] : undefined;
    for (const probed of this.connections.values()) {
      const { node, connection, role } = probed.presence;
      const isSuspect = !hasRecentContact(node) || !this.isLatestConnection(probed.presence);
      const isRoutineProbe =
        !isSuspect &&
        role !== 'leaving' &&
        connection !== ownPresence().reliesOn &&
        probed.unansweredProbes === 0 &&
        probed.acknowledgedVersion > 0;
      if (isRoutineProbe && node !== nodeToProbe) continue;
      probed.isSilent ||=
        probed.unansweredProbes >= (isSuspect && probed.wasSuspect ? maxUnansweredIfSuspect : maxUnansweredProbes);
      probed.wasSuspect = isSuspect;
      probed.unansweredProbes++;
      const isUpToDate = isRoutineProbe && probed.acknowledgedVersion === ownPresence().version;
      this.probe(node, connection, isUpToDate ? encodeShortProbe(probed.presence) : undefined);
    }
    if (!isRoundStart) return;
    const silentPresences = this.presencesWhere(({ isSilent }) => isSilent);
    for (const { connection } of silentPresences.slice(0, -maxSilentConnections)) this.forgetConnection(connection);
    if (silentPresences.length > 0) {
      this.unansweredControlProbes++;
      this.probe(this.deps.nodeId, controlProbeConnectionName);
    }
    // An announcement may have been lost, and a partition heals without one.
    const liveNodes = new Set(this.livePresences.map(({ node }) => node));
    this.announcePresence(
      otherNodes.filter((node) => !liveNodes.has(node) && (hasRecentContact(node) || node === nodeToProbe)),
    );
  }

  private probe(node: NodeId, connection?: string, shortProbe?: Buffer): void {
    const { bus, cluster, ownPresence } = this.deps;
    if (!bus.isConnected('client')) return;
    const replyTo = `${this.inbox}.${connection ?? 'any'}`;
    bus.publish(
      'client',
      receptionSubject(cluster, node, connection),
      shortProbe ?? encodePresence({ from: ownPresence() }),
      {
        replyTo,
      },
    );
  }

  private receive({ subject, payload, replyTo, noResponders }: BusMessage): void {
    const { ownPresence, onChange } = this.deps;
    this.ownPresenceAtLastMessage = ownPresence();
    if (noResponders) {
      this.unansweredControlProbes = 0;
      if (this.forgetConnection(subject.slice(this.inbox.length + 1))) onChange();
      return;
    }
    if (payload.length === 0) {
      const probed = this.connections.get(subject.slice(this.inbox.length + 1));
      if (probed !== undefined && this.recordPresence(probed.presence, probed.acknowledgedVersion)) onChange();
      return;
    }
    const knownVersion = decodeShortProbe(payload);
    if (knownVersion !== undefined) {
      this.respond(replyTo, 0, true, knownVersion);
      return;
    }
    const message = decodePresence(payload);
    if (message === undefined) return;
    const { from, seen, silent: silentPresences = [] } = message;
    if (from.role === 'stopped') {
      if (this.forgetConnection(from.connection)) onChange();
      return;
    }
    for (const presence of silentPresences)
      if (presence.connection !== ownPresence().connection) this.trackConnection(presence);
    if (this.recordPresence(from, seen)) onChange();
    this.respond(replyTo, from.version, this.connections.get(from.connection)?.acknowledgedVersion === 0);
  }

  /** Only routine probes and newcomers get the silent connections. In a partition every node would send them to every other. */
  private respond(
    replyTo: string | undefined,
    acknowledgedVersion: number,
    listsSilent: boolean,
    knownVersion?: number,
  ): void {
    if (replyTo === undefined) return;
    const { bus, ownPresence } = this.deps;
    const listed = listsSilent ? this.silentPresences.slice(-maxSilentConnections) : [];
    const silentPresences = listed.map(({ unreached, ...rest }) => rest);
    const isProberUpToDate = knownVersion === ownPresence().version && silentPresences.length === 0;
    bus.publish(
      'client',
      replyTo,
      isProberUpToDate
        ? emptyBytes
        : encodePresence({ from: ownPresence(), seen: acknowledgedVersion, silent: silentPresences }),
    );
  }

  /** Returns whether the message told anything new. Only a response or a heartbeat shows that the connection receives. */
  private recordPresence(from: ConnectionPresence, acknowledgedVersion: number | undefined): boolean {
    const probed = this.trackConnection(from);
    const isNew = !this.isLatestConnection(from) || from.version > probed.presence.version;
    if (from.version > probed.presence.version) probed.presence = from;
    this.latestConnectionByNode.set(from.node, from.connection);
    if (acknowledgedVersion === undefined) return isNew;
    const isConfirmed = probed.isSilent || acknowledgedVersion > probed.acknowledgedVersion;
    Object.assign(probed, {
      acknowledgedVersion: Math.max(acknowledgedVersion, probed.acknowledgedVersion),
      unansweredProbes: 0,
      isSilent: false,
    });
    return isNew || isConfirmed;
  }

  private trackConnection(presence: ConnectionPresence): ProbedConnection {
    const probed = this.connections.get(presence.connection) ?? {
      presence,
      acknowledgedVersion: 0,
      unansweredProbes: 0,
      isSilent: false,
    };
    this.connections.set(presence.connection, probed);
    return probed;
  }

  private forgetConnection(connection: string): boolean {
    const presence = this.connections.get(connection)?.presence;
    if (presence !== undefined && this.isLatestConnection(presence)) this.latestConnectionByNode.delete(presence.node);
    return this.connections.delete(connection);
  }

  private isLatestConnection({ node, connection }: ConnectionPresence): boolean {
    return this.latestConnectionByNode.get(node) === connection;
  }

  private presencesWhere(matches: (connection: ProbedConnection) => boolean): readonly ConnectionPresence[] {
    return [...this.connections.values()].filter(matches).map(({ presence }) => presence);
  }
}
