/**
 * The Raft transport between nodes. All messages that the local groups send to one peer in a turn are batched into one
 * envelope.
 *
 * Invariants:
 * 1. A message addressed to another incarnation of this node, or sent by an earlier incarnation of the peer, is dropped
 *    (tests/unit/pitfalls.md 23).
 * 2. An idle link sends empty envelopes. NATS answers "no responders" for a dead peer, so it is noticed even if no group
 *    has traffic. Each wakes the peer's process, so a link gets frequent ones only where a failover would wait for them.
 * 3. Nothing is buffered for a peer while the bus is disconnected. Raft resends what still matters.
 * 4. An envelope is sent whatever its size. It is fragmented if it exceeds the server's maximum payload.
 * 5. An envelope that does not echo this node's start id changes nothing, because it may be from before a rollback of
 *    all disks. Its sender gets a *greeting*, which echoes the sender's id and carries the log marks.
 */
import {
  type Clock,
  concatChunks,
  isRingraftError,
  type Logger,
  type NodeId,
  pushOrCreate,
  type ShardId,
} from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  allShards,
  type ClusterMap,
  type DiskReport,
  type DiskSpeed,
  DiskState,
  decodeEnvelope,
  type Envelope,
  type EnvelopeStarts,
  encodeEnvelopeChunks,
  envelopeItemBytes,
  fragmentMessage,
  type LogCounters,
  PartCollector,
  type PeerStatus,
  raftPartSubject,
  raftSubject,
} from '../../../protocol/wire/index.js';
import type { RaftMessage } from '../../../raft/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';

type OutboxItem = { readonly shardId: ShardId; readonly message: RaftMessage };

/** The size of an envelope without its items. */
const envelopeOverheadBytes = 172;
const diskReportIntervalMs = 500;
/** The keepalives per election timeout on a sparse link. After a timeout without any, a peer is silent. */
const sparseKeepalivesPerTimeout = 4;
/** With more neighbors, one of them soon finds a dead node even on sparse links, and its elections alert the others. */
const maxNeighborsWithoutSparseLinks = 4;
/** Keeps a keepalive from preceding the heartbeat, or the response, that is due after two heartbeat intervals. */
const keepaliveSlackMs = 25;

const addLength = (sum: number, { length }: Buffer): number => sum + length;

type PeerLink = {
  readonly nodeId: NodeId;
  readonly subject: string;
  readonly inbox: string;
  incarnation: number;
  outbox: OutboxItem[];
  outboxBytes: number;
  lastSentMs: number;
  /** When an envelope with messages was last sent. */
  lastUsedMs: number;
  /** Whether the next turn sends an envelope even if it has no messages. */
  isKeepaliveDue: boolean;
  lastContactMs: number;
  isSilent: boolean;
  /** Whether the peer has no shard in common with this node. */
  sharesNoShard: boolean;
  /** When this node's disk speed is next sent to the peer. */
  diskReportDueMs: number;
  /** The disk speed that the peer reported. Undefined until its first report. */
  diskSpeed: DiskSpeed | undefined;
  /** The log write counters to send in the next envelope, by which nodes detect a disk that was rolled back. */
  readonly logMarks: { -readonly [Field in keyof LogCounters]: number };
  /** The start ids to send in the next envelope. `toStart` is the peer's confirmed one, or 0. */
  readonly starts: { -readonly [Field in keyof EnvelopeStarts]: number };
  /** Whether the peer has addressed this node's current incarnation. */
  knowsThisIncarnation: boolean;
  /** Whether the peer has reported what it remembers of this node, or NATS has reported it absent. */
  hasReportedLogMarks: boolean;
};

/** Compares what the other nodes remember of this one with what its disk has. */
export type PeerRollbackListener = {
  readonly logMark: number;
  /** Called for every envelope addressed to this incarnation, before its messages are delivered. */
  onLogMarks(from: NodeId, logMarks: LogCounters): void;
  /** Called when the peer knows a greater incarnation of this node, and so drops everything that this one sends. */
  onHigherIncarnation(from: NodeId, incarnation: number): void;
  /** Called instead if the peer addressed this incarnation before, so the greater one is a second process. */
  onSuperseded(from: NodeId): void;
};

/** The random ids by which the nodes tell live processes from dead ones. */
export type StartIds = {
  readonly own: number;
  /** Called when the peer's envelopes come from another start than before. */
  confirm(node: NodeId, startId: number): void;
};

const noStartIds: StartIds = { own: 0, confirm: () => {} };

export type PeersOptions = Pick<HostOptions, 'cluster' | 'nodeId' | 'incarnation'> & {
  readonly raft: Pick<HostOptions['raft'], 'heartbeatIntervalMs' | 'electionTimeoutMs'>;
};

export type PeerEventListener = {
  /** `nowMs` is the arrival time. */
  onMessage(from: NodeId, shardId: ShardId, message: RaftMessage, nowMs: number): void;
  /** Called each time NATS answers "no responders" for the peer's subject. */
  onUnreachable(peer: NodeId): void;
  /**
   * Called when the peer has been silent for an election timeout, is heard again after that, or starts a new
   * incarnation.
   */
  onPeerLivenessChange(peer: NodeId): void;
};

export class RaftPeers {
  private readonly links = new Map<NodeId, PeerLink>();
  /** The values of `links`. Every turn walks them, and an iterator of a `Map` allocates for each step. */
  private linkList: readonly PeerLink[] = [];
  /**
   * Nodes that a forced recovery has removed get no link. Otherwise they would learn the recovered groups' terms, and
   * elect a leader in a higher term.
   */
  private lostNodes: ReadonlySet<NodeId> = new Set();
  private listener: PeerEventListener | undefined;
  private rollbackListener: PeerRollbackListener | undefined;
  private readonly subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  /** The reassembly buffers by subject. The subject identifies the sender. */
  private readonly partCollectors = new Map<string, PartCollector>();
  private hasManyNeighbors = false;
  /** All sparse links send their keepalives in one turn. */
  private lastSparseKeepalivesMs = Number.NEGATIVE_INFINITY;
  private fragmentedCount = 0;
  private diskReport: DiskReport = { diskWriteMs: 0, diskState: DiskState.Well };
  private envelopesSent = 0;
  private envelopesReceived = 0;
  private messagesSent = 0;
  messagesDropped = 0;

  constructor(
    private readonly bus: Bus,
    private readonly clock: Clock,
    private readonly options: PeersOptions,
    private readonly logger: Logger,
    private readonly startIds = noStartIds,
  ) {
    this.inbox = bus.newInbox();
  }

  start(listener: PeerEventListener, rollbackListener?: PeerRollbackListener): void {
    this.rollbackListener = rollbackListener;
    this.listener = listener;
    const { cluster, nodeId } = this.options;
    this.subscriptions.push(
      this.bus.subscribe('raft', raftSubject(cluster, nodeId), (message) => this.receive(message)),
      this.bus.subscribe('raft', raftPartSubject(cluster, nodeId, '*'), (message) => this.receivePart(message)),
      this.bus.subscribe('raft', `${this.inbox}.*`, (message) => this.receiveNoResponders(message)),
    );
  }

  stop(): void {
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  add(nodeId: NodeId): void {
    if (nodeId === this.options.nodeId || this.links.has(nodeId) || this.lostNodes.has(nodeId)) return;
    this.links.set(nodeId, {
      nodeId,
      subject: raftSubject(this.options.cluster, nodeId),
      inbox: `${this.inbox}.${nodeId}`,
      incarnation: 0,
      outbox: [],
      outboxBytes: 0,
      lastSentMs: Number.NEGATIVE_INFINITY,
      lastUsedMs: Number.NEGATIVE_INFINITY,
      isKeepaliveDue: true,
      lastContactMs: Number.NEGATIVE_INFINITY,
      isSilent: false,
      sharesNoShard: false,
      diskReportDueMs: Number.NEGATIVE_INFINITY,
      diskSpeed: undefined,
      logMarks: { logMark: 0, heardLogMark: 0, earlierLogMark: 0 },
      starts: { fromStart: this.startIds.own, toStart: 0 },
      knowsThisIncarnation: false,
      hasReportedLogMarks: false,
    });
    this.linkList = [...this.links.values()];
  }

  /** Adds links to the nodes of all of the group's members. */
  onMembership({ nodes }: RaftGroup): void {
    for (const nodeId of nodes.values()) this.add(nodeId);
  }

  /** Adds links to the nodes in the map, and removes those to nodes that left the cluster. */
  onMap(map: ClusterMap): void {
    const nodes = new Set(map.nodes.map(({ id }) => id));
    this.lostNodes = new Set(map.recovery?.lost.filter((nodeId) => !nodes.has(nodeId)));
    for (const nodeId of this.links.keys()) if (!nodes.has(nodeId)) this.links.delete(nodeId);
    this.linkList = [...this.links.values()];
    for (const nodeId of nodes) this.add(nodeId);
    const neighborNodes = new Set<NodeId>();
    for (const { replicas, leaving } of allShards(map)) {
      const members = [...replicas.map(({ nodeId }) => nodeId), ...leaving];
      if (members.includes(this.options.nodeId)) for (const nodeId of members) neighborNodes.add(nodeId);
    }
    for (const link of this.linkList) link.sharesNoShard = !neighborNodes.has(link.nodeId);
    this.hasManyNeighbors = neighborNodes.size - 1 > maxNeighborsWithoutSparseLinks;
  }

  get counters(): Readonly<Record<string, number>> {
    return {
      envelopesSent: this.envelopesSent,
      envelopesReceived: this.envelopesReceived,
      raftMessagesSent: this.messagesSent,
      raftMessagesDropped: this.messagesDropped,
    };
  }

  /** Whether every peer has reported what it remembers of this node, or is known to be down. */
  get haveAllReportedLogMarks(): boolean {
    return this.linkList.every(({ hasReportedLogMarks }) => hasReportedLogMarks);
  }

  /** The monotonic time of the last envelope from the peer, or -Infinity if there was none. */
  lastContactMs(nodeId: NodeId): number {
    return this.links.get(nodeId)?.lastContactMs ?? Number.NEGATIVE_INFINITY;
  }

  status(nowMs: number): readonly PeerStatus[] {
    return this.linkList.map(({ nodeId, lastContactMs, isSilent }) => ({
      nodeId,
      heardAgoMs: Number.isFinite(lastContactMs) ? Math.round(nowMs - lastContactMs) : null,
      isSilent,
    }));
  }

  /**
   * Sets the disk speed that this node reports to its peers. A change between slow and healthy goes out with the next
   * envelope.
   */
  reportDiskSpeed({ writeMs, isSlow, isStalled }: DiskSpeed): void {
    const slowState = isStalled ? DiskState.Stalled : DiskState.Slow;
    const diskState = isSlow ? slowState : DiskState.Well;
    if (diskState !== this.diskReport.diskState) {
      for (const link of this.linkList) link.diskReportDueMs = Number.NEGATIVE_INFINITY;
    }
    this.diskReport = { diskWriteMs: writeMs ?? 0, diskState };
  }

  /** The disk speeds reported by the peers that are not silent. */
  peerDiskSpeeds(): readonly (DiskSpeed & { readonly nodeId: NodeId })[] {
    return this.linkList.flatMap(({ nodeId, diskSpeed, isSilent }) =>
      diskSpeed === undefined || isSilent ? [] : [{ nodeId, ...diskSpeed }],
    );
  }

  /** Returns undefined until the peer has reported its disk speed. */
  diskSpeedOf(nodeId: NodeId): DiskSpeed | undefined {
    return this.links.get(nodeId)?.diskSpeed;
  }

  /** Queues a message for the end of the turn. */
  send(to: NodeId, shardId: ShardId, message: RaftMessage): void {
    const link = this.links.get(to);
    if (link === undefined) return;
    // A group's configuration may lag behind the map.
    link.sharesNoShard = false;
    const item = { shardId, message };
    const bytes = envelopeItemBytes(item);
    if (link.outbox.length > 0 && link.outboxBytes + bytes + envelopeOverheadBytes > this.bus.maxPayloadBytes) {
      this.sendEnvelope(link, this.clock.nowMs());
    }
    link.outbox = pushOrCreate(link.outbox, item);
    link.outboxBytes += bytes;
  }

  /** Sends all queued messages at the end of a turn, and a keepalive on each idle link. */
  flush(nowMs: number): void {
    for (const link of this.linkList) {
      if (link.outbox.length > 0 || link.isKeepaliveDue) this.sendEnvelope(link, nowMs);
    }
  }

  get hasDueKeepalive(): boolean {
    for (const link of this.linkList) if (link.isKeepaliveDue) return true;
    return false;
  }

  /**
   * Looks for links whose keepalive cannot wait for the next tick, and for peers that have fallen silent. With the
   * default timing, a link that is not sparse is idle for less than the vote hold, so a follower finds its leader gone
   * by the time that it may campaign.
   */
  onTick(nowMs: number, nextTickInMs: number): void {
    const { heartbeatIntervalMs, electionTimeoutMs } = this.options.raft;
    const intervalMs = 2 * heartbeatIntervalMs;
    // A time in the future means that the clock jumped back.
    const isDue = (sinceMs: number, afterMs: number): boolean =>
      sinceMs > nowMs || nowMs + nextTickInMs >= sinceMs + afterMs + keepaliveSlackMs;
    const sparseIntervalMs = Math.max(intervalMs, electionTimeoutMs / sparseKeepalivesPerTimeout);
    const areSparseLinksDue = isDue(this.lastSparseKeepalivesMs, sparseIntervalMs);
    if (areSparseLinksDue) this.lastSparseKeepalivesMs = nowMs;
    for (const link of this.linkList) {
      const isUnused = nowMs - link.lastUsedMs > electionTimeoutMs / 2;
      const isSparse = link.sharesNoShard || (this.hasManyNeighbors && isUnused);
      if (isSparse ? areSparseLinksDue : isDue(link.lastSentMs, intervalMs)) link.isKeepaliveDue = true;
      if (link.isSilent || nowMs - link.lastContactMs < this.options.raft.electionTimeoutMs) continue;
      link.isSilent = true;
      this.listener?.onPeerLivenessChange(link.nodeId);
    }
  }

  private sendEnvelope(link: PeerLink, nowMs: number): void {
    const items = link.outbox;
    link.outbox = [];
    link.outboxBytes = 0;
    link.lastSentMs = nowMs;
    if (items.length > 0) link.lastUsedMs = nowMs;
    link.isKeepaliveDue = false;
    if (!this.bus.isConnected('raft')) {
      this.messagesDropped += items.length;
      return;
    }
    this.envelopesSent++;
    this.messagesSent += items.length;
    const { nodeId, incarnation } = this.options;
    let dueDiskReport: DiskReport | undefined;
    if (nowMs >= link.diskReportDueMs) {
      dueDiskReport = this.diskReport;
      link.diskReportDueMs = nowMs + diskReportIntervalMs;
    }
    link.logMarks.logMark = this.rollbackListener?.logMark ?? 0;
    const { logMarks, starts } = link;
    const chunks = encodeEnvelopeChunks(nodeId, incarnation, link.incarnation, items, dueDiskReport, logMarks, starts);
    const { bus } = this;
    const bytes = chunks.reduce(addLength, 0);
    if (bytes > bus.maxPayloadBytes)
      this.publishParts(link, fragmentMessage(concatChunks(chunks), bus.maxPayloadBytes, this.fragmentedCount++));
    else if (chunks.length > 1 && bus.publishPieces !== undefined)
      bus.publishPieces('raft', link.subject, chunks, link.inbox);
    else bus.publish('raft', link.subject, concatChunks(chunks), { replyTo: link.inbox });
  }

  private publishParts({ nodeId }: PeerLink, parts: readonly Buffer[]): void {
    const subject = raftPartSubject(this.options.cluster, nodeId, this.options.nodeId);
    for (const part of parts) this.bus.publish('raft', subject, part);
  }

  private receivePart(message: BusMessage): void {
    const { subject } = message;
    const collector = this.partCollectors.getOrInsertComputed(subject, () => new PartCollector());
    const payload = collector.add(message.payload);
    if (payload !== undefined) this.receive({ ...message, payload });
  }

  private receiveNoResponders(message: BusMessage): void {
    if (!message.noResponders) return;
    const peer = message.subject.slice(this.inbox.length + 1) as NodeId;
    const link = this.links.get(peer);
    if (link === undefined) return;
    link.hasReportedLogMarks = true;
    this.listener?.onUnreachable(peer);
  }

  private receive(message: BusMessage): void {
    let envelope: Envelope;
    try {
      envelope = decodeEnvelope(message.payload);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.logger.warn(
        { subject: message.subject, error: error.message },
        'dropped a malformed Raft message: if this recurs, check the network and what else publishes on the subjects of the cluster',
      );
      return;
    }
    this.envelopesReceived++;
    this.add(envelope.fromNode);
    const link = this.links.get(envelope.fromNode);
    if (link === undefined || !this.admit(link, envelope)) {
      this.messagesDropped += envelope.items.length;
      return;
    }
    const { diskState, diskWriteMs } = envelope;
    if (diskState !== DiskState.Untold) {
      link.diskSpeed = { writeMs: diskWriteMs === 0 ? null : diskWriteMs, isSlow: diskState !== DiskState.Well };
      if (diskState === DiskState.Stalled) link.diskSpeed = { ...link.diskSpeed, isStalled: true };
    }
    link.lastContactMs = this.clock.nowMs();
    if (link.isSilent) {
      link.isSilent = false;
      this.listener?.onPeerLivenessChange(link.nodeId);
    }
    // The clock is read again because `onPeerLivenessChange` may have given the groups a later time. They treat an earlier one
    // as a clock jump.
    const nowMs = this.clock.nowMs();
    for (const item of envelope.items) this.listener?.onMessage(link.nodeId, item.shardId, item.message, nowMs);
  }

  /** Whether the envelope's messages may be delivered. */
  private admit(link: PeerLink, envelope: Envelope): boolean {
    const { fromStart, fromIncarnation, toIncarnation } = envelope;
    const isOtherStart = fromStart !== 0 && fromStart !== link.starts.toStart;
    if (!this.isForThisStart(envelope)) {
      if (isOtherStart) this.greet(link, envelope);
      // The sender is known to live, and may follow a second process with this node's name.
      else if (fromStart !== 0) this.checkOwnIncarnation(link, toIncarnation);
      return false;
    }
    const isAdmitted = this.admitByIncarnation(link, envelope);
    if (isAdmitted) {
      link.hasReportedLogMarks = true;
      this.rollbackListener?.onLogMarks(link.nodeId, envelope);
    }
    if (isOtherStart && fromIncarnation === link.incarnation) {
      link.starts.toStart = fromStart;
      // The peer holds back this node's other messages until it has the echo.
      this.sendEnvelope(link, this.clock.nowMs());
      this.startIds.confirm(link.nodeId, fromStart);
    } else if (isOtherStart && envelope.toStart === 0) {
      // The sender must learn that its incarnation number is too low.
      this.greet(link, envelope);
    }
    return isAdmitted;
  }

  private isForThisStart({ toStart }: Envelope): boolean {
    return toStart === this.startIds.own;
  }

  /**
   * Answers a sender that may be dead, so the link keeps nothing of its envelope. The log marks are those that the link
   * would have with it, so that a restarted peer may vote after one round trip.
   */
  private greet(link: PeerLink, { fromStart, fromIncarnation }: Envelope): void {
    const { nodeId, incarnation } = this.options;
    const { heardLogMark, earlierLogMark } = link.logMarks;
    const hasRestarted = fromIncarnation > link.incarnation;
    const logMarks = {
      logMark: this.rollbackListener?.logMark ?? 0,
      heardLogMark: hasRestarted ? 0 : heardLogMark,
      earlierLogMark: hasRestarted ? Math.max(earlierLogMark, heardLogMark) : earlierLogMark,
    };
    const starts = { fromStart: this.startIds.own, toStart: fromStart };
    const toIncarnation = hasRestarted ? 0 : link.incarnation;
    const chunks = encodeEnvelopeChunks(nodeId, incarnation, toIncarnation, [], undefined, logMarks, starts);
    this.envelopesSent++;
    this.bus.publish('raft', link.subject, concatChunks(chunks));
  }

  /**
   * Whether the envelope is between the current incarnations of both nodes. Incarnation numbers only grow, and a
   * delayed envelope of an earlier one must never pass as current.
   */
  private admitByIncarnation(link: PeerLink, { fromIncarnation, toIncarnation, logMark }: Envelope): boolean {
    const { logMarks } = link;
    if (fromIncarnation < link.incarnation) return false;
    if (fromIncarnation > link.incarnation) {
      const hasRestarted = link.incarnation !== 0;
      link.incarnation = fromIncarnation;
      link.diskSpeed = undefined;
      logMarks.earlierLogMark = Math.max(logMarks.earlierLogMark, logMarks.heardLogMark);
      logMarks.heardLogMark = 0;
      if (hasRestarted) {
        // A restarted peer delays its elections until it gets an envelope from this node, so one is sent at once.
        link.isKeepaliveDue = true;
        this.listener?.onPeerLivenessChange(link.nodeId);
      }
    }
    if (logMark > logMarks.heardLogMark) logMarks.heardLogMark = logMark;
    const { incarnation } = this.options;
    if (toIncarnation === incarnation) link.knowsThisIncarnation = true;
    else this.checkOwnIncarnation(link, toIncarnation);
    return toIncarnation === 0 || toIncarnation === incarnation;
  }

  private checkOwnIncarnation(link: PeerLink, knownIncarnation: number): void {
    if (knownIncarnation <= this.options.incarnation) return;
    if (link.knowsThisIncarnation) this.rollbackListener?.onSuperseded(link.nodeId);
    else this.rollbackListener?.onHigherIncarnation(link.nodeId, knownIncarnation);
  }
}
