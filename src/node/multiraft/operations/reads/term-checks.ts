/**
 * Term checks: one request and one response between two nodes give a read index to the reads of all groups in which
 * their two replicas are the leader and a follower, and a quorum (src/raft/reads/paired-reads.ts). Either of them may ask. A
 * heartbeat round would take four messages for each group, and a turn on each node.
 *
 * Invariants:
 * 1. A request is sent after the reads that it confirms have arrived, and only the response to that request counts.
 * 2. Every check ends once. If it fails or its response is late, the caller uses the ordinary path.
 */

import { type NodeId, noReplica, pushOrCreate, type ReplicaId, type ShardId } from '../../../../base/index.js';
import type { BusMessage, BusSubscription } from '../../../../protocol/transport/index.js';
import {
  decodeTermCheckRequest,
  decodeTermCheckResponse,
  encodeTermCheckRequest,
  encodeTermCheckResponse,
  type TermCheck,
  termCheckSubject,
} from '../../../../protocol/wire/index.js';
import type { HostContext } from '../../context.js';
import type { TurnFlusher } from '../../event-loop/subscribers.js';
import type { RaftGroup } from '../../groups/group.js';
import { decodeOrDrop } from '../decode-or-drop.js';

/** A response is late after this time plus `timeoutFactor` times the peer's usual response time. */
const baseTimeoutMs = 30;
const timeoutFactor = 3;
const maxTimeoutMs = 300;
/** A peer that was late or unreachable gets no request for this long, unless its response arrives after all. */
const avoidPeerMs = 1000;
/** The weight of a new sample in the moving average of the response time. */
const smoothingFactor = 1 / 8;
/** At most 30 bytes each, so a request fits into the smallest message size that a node accepts. */
const maxChecksPerRequest = 512;

/**
 * `index` is the read index, or 0 if the check failed. For a follower, `leaderAheadMs` added to its monotonic clock is
 * an upper bound of the leader's wall clock.
 */
export type OnChecked = (index: number, leaderAheadMs: number) => void;

type PendingTermCheck = TermCheck & {
  readonly group: RaftGroup;
  readonly asLeader: boolean;
  readonly onChecked: OnChecked;
};
type SentTermCheckRequest = { readonly id: number; readonly sentMs: number; checks: readonly PendingTermCheck[] };

type TermCheckPeer = {
  readonly subject: string;
  readonly inbox: string;
  queuedChecks: PendingTermCheck[];
  /** The unanswered requests, oldest first. A late one stays without its checks, so that its time is still measured. */
  requests: SentTermCheckRequest[];
  averageResponseMs: number;
  avoidedUntilMs: number;
};

/** Removes and returns the request with this id, which is nearly always the oldest. */
function takeRequest(requests: SentTermCheckRequest[], id: number): SentTermCheckRequest | undefined {
  let position = 0;
  while (position < requests.length && requests[position]?.id !== id) position++;
  return position === 0 ? requests.shift() : requests.splice(position, 1)[0];
}

export class TermChecks implements TurnFlusher {
  private readonly subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  private readonly peers = new Map<NodeId, TermCheckPeer>();
  /** The peers with checks to send at the end of this turn. */
  private peersToFlush: TermCheckPeer[] = [];
  private lastId = 0;
  readonly counters = { termChecks: 0, termChecksFailed: 0 };

  constructor(private readonly deps: HostContext) {
    this.inbox = deps.bus.newInbox();
  }

  start(): void {
    const { bus, groups, options } = this.deps;
    const subject = termCheckSubject(options.cluster, options.nodeId);
    this.subscriptions.push(
      bus.subscribe('raft', subject, (message) => groups.runGuarded(() => this.onRequest(message))),
      bus.subscribe('raft', `${this.inbox}.*`, (message) => groups.runGuarded(() => this.onResponse(message))),
    );
  }

  stop(): void {
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /** Whether `beginTermCheck` would accept the group now. */
  canCheckTerm(group: RaftGroup): boolean {
    return this.peerOf(group, group.raft.readPartner) !== undefined;
  }

  /** A turn must be running or scheduled. Returns false, and never calls `onChecked`, if the group cannot be checked now. */
  beginTermCheck(group: RaftGroup, onChecked: OnChecked): boolean {
    const { shardId: shard, replicaId: from, raft } = group;
    const to = raft.readPartner;
    const peer = this.peerOf(group, to);
    if (peer === undefined) return false;
    if (peer.queuedChecks.length === 0) this.peersToFlush = pushOrCreate(this.peersToFlush, peer);
    const check = { shard, term: raft.currentTerm, from, to, group, asLeader: raft.isLeader, onChecked };
    peer.queuedChecks = pushOrCreate(peer.queuedChecks, check);
    return true;
  }

  private peerOf(group: RaftGroup, partner: ReplicaId): TermCheckPeer | undefined {
    const { clock, options } = this.deps;
    const node = partner === noReplica ? undefined : group.nodes.get(partner);
    if (node === undefined) return undefined;
    let peer = this.peers.get(node);
    if (peer === undefined) {
      const subjects = { subject: termCheckSubject(options.cluster, node), inbox: `${this.inbox}.${node}` };
      peer = { ...subjects, queuedChecks: [], requests: [], averageResponseMs: 0, avoidedUntilMs: 0 };
      this.peers.set(node, peer);
    }
    if (peer.avoidedUntilMs !== 0 && clock.nowMs() < peer.avoidedUntilMs) return undefined;
    peer.avoidedUntilMs = 0;
    return peer;
  }

  flush(nowMs: number): void {
    if (this.peersToFlush.length === 0) return;
    const { peersToFlush } = this;
    this.peersToFlush = [];
    for (let position = 0; position < peersToFlush.length; position++) {
      const peer = peersToFlush[position] as TermCheckPeer;
      const { queuedChecks } = peer;
      peer.queuedChecks = [];
      if (queuedChecks.length <= maxChecksPerRequest) this.send(peer, queuedChecks, nowMs);
      else while (queuedChecks.length > 0) this.send(peer, queuedChecks.splice(0, maxChecksPerRequest), nowMs);
    }
  }

  private send(peer: TermCheckPeer, checks: PendingTermCheck[], sentMs: number): void {
    const id = ++this.lastId;
    peer.requests = pushOrCreate(peer.requests, { id, sentMs, checks });
    this.counters.termChecks++;
    this.deps.bus.publish('raft', peer.subject, encodeTermCheckRequest({ id, checks }), { replyTo: peer.inbox });
  }

  /** Fails the checks whose response is late. Called periodically. */
  onTick(nowMs: number): void {
    for (const peer of this.peers.values()) {
      const { requests, averageResponseMs } = peer;
      const timeoutMs = Math.min(baseTimeoutMs + timeoutFactor * averageResponseMs, maxTimeoutMs);
      for (const request of requests) {
        // A negative age means that the clock jumped back.
        if (Math.abs(nowMs - request.sentMs) < timeoutMs) break;
        this.fail(peer, request, nowMs);
      }
      while (requests[0] !== undefined && Math.abs(nowMs - requests[0].sentMs) > avoidPeerMs) requests.shift();
    }
  }

  private fail(peer: TermCheckPeer, request: SentTermCheckRequest, nowMs: number): void {
    const { checks } = request;
    if (checks.length === 0) return;
    request.checks = [];
    peer.avoidedUntilMs = nowMs + avoidPeerMs;
    this.counters.termChecksFailed++;
    for (const { onChecked } of checks) onChecked(0, 0);
    this.deps.groups.scheduleTurn();
  }

  private onRequest({ payload, replyTo }: BusMessage): void {
    const request = decodeOrDrop(payload, decodeTermCheckRequest, this.deps.logger, 'leadership check');
    if (request === undefined || replyTo === undefined) return;
    const { bus, clock } = this.deps;
    const results = request.checks.map((check) => ({ index: this.termCheckResultFor(check) }));
    bus.publish('raft', replyTo, encodeTermCheckResponse({ id: request.id, results, wallMs: clock.wallMs() }));
  }

  /** A leader responds with the read index, and a follower with 1. Either responds with 0 if the check fails. */
  private termCheckResultFor({ shard, term, from, to }: TermCheck): number {
    const group = this.deps.groups.get(shard as ShardId);
    if (group === undefined || group.replicaId !== to) return 0;
    const { raft } = group;
    return raft.isLeader
      ? raft.pairedReadIndex(from as ReplicaId, term)
      : Number(raft.isFollowerOf(from as ReplicaId, term));
  }

  private onResponse({ subject, payload, noResponders }: BusMessage): void {
    const peer = this.peers.get(subject.slice(this.inbox.length + 1) as NodeId);
    if (peer === undefined) return;
    const { clock, groups } = this.deps;
    const nowMs = clock.nowMs();
    const { requests } = peer;
    if (noResponders) {
      for (const request of requests.splice(0)) this.fail(peer, request, nowMs);
      return;
    }
    const response = decodeOrDrop(payload, decodeTermCheckResponse, this.deps.logger, 'leadership check');
    const request = response === undefined ? undefined : takeRequest(requests, response.id);
    if (response === undefined || request === undefined) return;
    const { sentMs, checks } = request;
    const responseMs = Math.max(0, nowMs - sentMs);
    peer.averageResponseMs +=
      (responseMs - peer.averageResponseMs) * (peer.averageResponseMs === 0 ? 1 : smoothingFactor);
    if (responseMs < maxTimeoutMs) peer.avoidedUntilMs = 0;
    for (let position = 0; position < checks.length; position++) {
      const check = checks[position] as PendingTermCheck;
      check.onChecked(this.confirmedIndex(check, response.results[position]?.index ?? 0), response.wallMs - sentMs);
    }
    groups.scheduleTurn();
  }

  private confirmedIndex({ group, asLeader, to, term }: PendingTermCheck, responseIndex: number): number {
    const { raft, isRemoved } = group;
    if (responseIndex === 0 || isRemoved) return 0;
    if (asLeader) return raft.pairedReadIndex(to as ReplicaId, term);
    return raft.isFollowerOf(to as ReplicaId, term) ? responseIndex : 0;
  }
}
