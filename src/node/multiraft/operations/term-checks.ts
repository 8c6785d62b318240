/**
 * Term checks: one request and one response between two nodes give a read index to the reads of all groups in which
 * their two replicas are the leader and a follower, and a quorum (src/raft/paired-reads.ts). Either of them may ask. A
 * heartbeat round would take four messages for each group, and a turn on each node.
 *
 * Invariants:
 * 1. A request is sent after the reads that it confirms have arrived, and only the response to that request counts.
 * 2. Every check ends once. If it fails or its response is late, the caller uses the ordinary path.
 */
import {
  type Clock,
  isRingraftError,
  type Logger,
  type NodeId,
  noReplica,
  type ReplicaId,
  type ShardId,
  supports,
  withItem,
} from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  decodeTermCheckAnswer,
  decodeTermCheckRequest,
  encodeTermCheckAnswer,
  encodeTermCheckRequest,
  type TermCheck,
  termCheckSubject,
} from '../../../protocol/wire/index.js';
import type { TurnEnder } from '../event-loop/subscribers.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';

/** A response is late after this time plus `lateFactor` times the peer's usual response time. */
const lateMs = 30;
const lateFactor = 3;
const maxLateMs = 300;
/** A peer that was late or unreachable gets no request for this long, unless its response arrives after all. */
const avoidMs = 1000;
/** The weight of a new sample in the moving average of the response time. */
const newestWeight = 1 / 8;
/** At most 30 bytes each, so a request fits into the smallest message size that a node accepts. */
const maxChecksPerRequest = 512;

/**
 * `index` is the read index, or 0 if the check failed. For a follower, `leaderAheadMs` added to its monotonic clock is
 * an upper bound of the leader's wall clock.
 */
export type OnChecked = (index: number, leaderAheadMs: number) => void;

type Check = TermCheck & { readonly group: Group; readonly asLeader: boolean; readonly done: OnChecked };
type Request = { readonly id: number; readonly sentMs: number; checks: readonly Check[] };

type Peer = {
  readonly subject: string;
  readonly inbox: string;
  gathered: Check[];
  /** The unanswered requests, oldest first. A late one stays without its checks, so that its time is still measured. */
  requests: Request[];
  usualMs: number;
  avoidedUntilMs: number;
};

export type TermChecksParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: Pick<HostOptions, 'cluster' | 'nodeId'>;
  readonly groups: RaftGroups;
  readonly maps: Pick<LocalMap, 'featureLevel'>;
};

/** Removes and returns the request with this id, which is nearly always the oldest. */
function takeRequest(requests: Request[], id: number): Request | undefined {
  let at = 0;
  while (at < requests.length && requests[at]?.id !== id) at++;
  return at === 0 ? requests.shift() : requests.splice(at, 1)[0];
}

export class TermChecks implements TurnEnder {
  private readonly subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  private readonly peers = new Map<NodeId, Peer>();
  /** The peers with checks to send at the end of this turn. */
  private due: Peer[] = [];
  private lastId = 0;
  readonly counters = { termChecks: 0, termChecksFailed: 0 };

  constructor(private readonly parts: TermChecksParts) {
    this.inbox = parts.bus.newInbox();
  }

  start(): void {
    const { bus, groups, options } = this.parts;
    const subject = termCheckSubject(options.cluster, options.nodeId);
    this.subscriptions.push(
      bus.subscribe('raft', subject, (message) => groups.guard(() => this.onRequest(message))),
      bus.subscribe('raft', `${this.inbox}.*`, (message) => groups.guard(() => this.onAnswer(message))),
    );
  }

  stop(): void {
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /** Whether `begin` would accept the group now. */
  isPossible(group: Group): boolean {
    return this.peerOf(group, group.raft.readPartner) !== undefined;
  }

  /** A turn must be running or scheduled. Returns false, and never calls `done`, if the group cannot be checked now. */
  begin(group: Group, done: OnChecked): boolean {
    const { shardId: shard, replicaId: from, raft } = group;
    const to = raft.readPartner;
    const peer = this.peerOf(group, to);
    if (peer === undefined) return false;
    if (peer.gathered.length === 0) this.due = withItem(this.due, peer);
    const check = { shard, term: raft.currentTerm, from, to, group, asLeader: raft.isLeader, done };
    peer.gathered = withItem(peer.gathered, check);
    return true;
  }

  private peerOf(group: Group, partner: ReplicaId): Peer | undefined {
    const { clock, maps, options } = this.parts;
    const node = partner === noReplica ? undefined : group.nodes.get(partner);
    if (node === undefined || !supports(maps.featureLevel, 'termChecks')) return undefined;
    let peer = this.peers.get(node);
    if (peer === undefined) {
      const subjects = { subject: termCheckSubject(options.cluster, node), inbox: `${this.inbox}.${node}` };
      peer = { ...subjects, gathered: [], requests: [], usualMs: 0, avoidedUntilMs: 0 };
      this.peers.set(node, peer);
    }
    if (peer.avoidedUntilMs !== 0 && clock.nowMs() < peer.avoidedUntilMs) return undefined;
    peer.avoidedUntilMs = 0;
    return peer;
  }

  flush(nowMs: number): void {
    if (this.due.length === 0) return;
    const { due } = this;
    this.due = [];
    for (let at = 0; at < due.length; at++) {
      const peer = due[at] as Peer;
      const { gathered } = peer;
      peer.gathered = [];
      if (gathered.length <= maxChecksPerRequest) this.send(peer, gathered, nowMs);
      else while (gathered.length > 0) this.send(peer, gathered.splice(0, maxChecksPerRequest), nowMs);
    }
  }

  private send(peer: Peer, checks: Check[], sentMs: number): void {
    const id = ++this.lastId;
    peer.requests = withItem(peer.requests, { id, sentMs, checks });
    this.counters.termChecks++;
    this.parts.bus.publish('raft', peer.subject, encodeTermCheckRequest({ id, checks }), { replyTo: peer.inbox });
  }

  /** Fails the checks whose response is late. Called periodically. */
  check(nowMs: number): void {
    for (const peer of this.peers.values()) {
      const { requests, usualMs } = peer;
      const limitMs = Math.min(lateMs + lateFactor * usualMs, maxLateMs);
      for (const request of requests) {
        // A negative age means that the clock jumped back.
        if (Math.abs(nowMs - request.sentMs) < limitMs) break;
        this.fail(peer, request, nowMs);
      }
      while (requests[0] !== undefined && Math.abs(nowMs - requests[0].sentMs) > avoidMs) requests.shift();
    }
  }

  private fail(peer: Peer, request: Request, nowMs: number): void {
    const { checks } = request;
    if (checks.length === 0) return;
    request.checks = [];
    peer.avoidedUntilMs = nowMs + avoidMs;
    this.counters.termChecksFailed++;
    for (const { done } of checks) done(0, 0);
    this.parts.groups.schedule();
  }

  private onRequest({ payload, replyTo }: BusMessage): void {
    const request = this.decoded(payload, decodeTermCheckRequest);
    if (request === undefined || replyTo === undefined) return;
    const { bus, clock } = this.parts;
    const results = request.checks.map((check) => ({ index: this.indexFor(check) }));
    bus.publish('raft', replyTo, encodeTermCheckAnswer({ id: request.id, results, wallMs: clock.wallMs() }));
  }

  /** A leader responds with the read index, and a follower with 1. Either responds with 0 if the check fails. */
  private indexFor({ shard, term, from, to }: TermCheck): number {
    const group = this.parts.groups.get(shard as ShardId);
    if (group === undefined || group.replicaId !== to) return 0;
    const { raft } = group;
    return raft.isLeader
      ? raft.pairedReadIndex(from as ReplicaId, term)
      : Number(raft.follows(from as ReplicaId, term));
  }

  private onAnswer({ subject, payload, noResponders }: BusMessage): void {
    const peer = this.peers.get(subject.slice(this.inbox.length + 1) as NodeId);
    if (peer === undefined) return;
    const { clock, groups } = this.parts;
    const nowMs = clock.nowMs();
    const { requests } = peer;
    if (noResponders) {
      for (const request of requests.splice(0)) this.fail(peer, request, nowMs);
      return;
    }
    const answer = this.decoded(payload, decodeTermCheckAnswer);
    const request = answer === undefined ? undefined : takeRequest(requests, answer.id);
    if (answer === undefined || request === undefined) return;
    const { sentMs, checks } = request;
    const tookMs = Math.max(0, nowMs - sentMs);
    peer.usualMs += (tookMs - peer.usualMs) * (peer.usualMs === 0 ? 1 : newestWeight);
    if (tookMs < maxLateMs) peer.avoidedUntilMs = 0;
    for (let n = 0; n < checks.length; n++) {
      const check = checks[n] as Check;
      check.done(this.confirmedIndex(check, answer.results[n]?.index ?? 0), answer.wallMs - sentMs);
    }
    groups.schedule();
  }

  private confirmedIndex({ group, asLeader, to, term }: Check, answered: number): number {
    const { raft, isRemoved } = group;
    if (answered === 0 || isRemoved) return 0;
    if (asLeader) return raft.pairedReadIndex(to as ReplicaId, term);
    return raft.follows(to as ReplicaId, term) ? answered : 0;
  }

  private decoded<Message>(payload: Buffer, decode: (payload: Buffer) => Message): Message | undefined {
    try {
      return decode(payload);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.parts.logger.warn(
        { error: error.message },
        'dropped a malformed leadership check: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return undefined;
    }
  }
}
