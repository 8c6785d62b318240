/**
 * ReadIndex for follower reads of whole shards. A replica that has applied its leader's read index may serve the reads
 * that arrived before it requested that index (thesis §6.4). All requests to one node in one turn share a message.
 *
 * A term check is tried first, because a scan needs every shard, and a heartbeat round takes four messages for each.
 *
 * Invariants:
 * 1. An index comes from a term check or a heartbeat round that began after the request. The caller waits until it is
 *    applied locally.
 * 2. Every request is answered once. The result is false if there is no leader, the leader does not respond in time, or
 *    a follower does not reach the index in time.
 * 3. A term check confirms no shard in which a transaction's lock may hide a committed write. Only the leader can have
 *    such a lock resolved.
 */

import type { NodeId, ShardId } from '../../../../base/index.js';
import type { BusMessage, BusRuntime, BusSubscription } from '../../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  decodeReadIndexRequest,
  decodeReadIndexResponse,
  encodeReadIndexRequest,
  encodeReadIndexResponse,
  readIndexSubject,
} from '../../../../protocol/wire/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { RaftGroups } from '../../groups/groups.js';
import type { HostOptions } from '../../groups/options.js';
import type { ReadIndexCallback } from '../../groups/pending.js';
import { decodeOrDrop } from '../decode-or-drop.js';
import type { ShardReads } from './shard-reads.js';
import type { TermChecks } from './term-checks.js';

/** The time allowed from the request until the index is applied locally. A round takes about a millisecond. */
const timeoutMs = 500;

export type ReadIndexesDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly options: HostOptions;
  readonly groups: RaftGroups;
  readonly reads: Pick<ShardReads, 'confirmReadIndex' | 'serveAppliedReads' | 'locksHidingWrites'>;
  readonly termChecks: Pick<TermChecks, 'beginTermCheck' | 'canCheckTerm'>;
};

type OnConfirmed = (isConfirmed: boolean) => void;

class PendingReadIndex {
  private onConfirmed: OnConfirmed | undefined;

  constructor(
    readonly group: RaftGroup,
    readonly deadlineMs: number,
    onConfirmed: OnConfirmed,
  ) {
    this.onConfirmed = onConfirmed;
  }

  get isPending(): boolean {
    return this.onConfirmed !== undefined;
  }

  resolve(isConfirmed: boolean): void {
    const { onConfirmed } = this;
    this.onConfirmed = undefined;
    onConfirmed?.(isConfirmed);
  }
}

type RequestsByShard = Map<ShardId, PendingReadIndex[]>;

export class ReadIndexes {
  private readonly subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  /** This turn's requests that begin with a term check. */
  private termCheckQueue = new Map<RaftGroup, OnConfirmed[]>();
  /** This turn's other requests, by the leader's node. */
  private requestsByLeader = new Map<NodeId, RequestsByShard>();
  /** The requests in flight, by the last token of their reply subject. */
  private readonly inflightMessages = new Map<
    string,
    { readonly byShard: RequestsByShard; readonly deadlineMs: number }
  >();
  /** The requests in deadline order. `onTick` removes answered ones from the front. */
  private pendingRequests: PendingReadIndex[] = [];
  private lastToken = 0;
  /** The number of request messages sent. */
  readonly counters = { readIndexRequests: 0 };

  constructor(private readonly deps: ReadIndexesDeps) {
    this.inbox = deps.bus.newInbox();
  }

  start(): void {
    const { bus, options } = this.deps;
    const subject = readIndexSubject(options.cluster, options.nodeId);
    this.subscriptions.push(
      bus.subscribe('client', subject, (message) => this.onRequest(message)),
      bus.subscribe('client', `${this.inbox}.*`, (message) => this.onResponse(message)),
    );
  }

  stop(): void {
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /** Calls back once a read of the whole shard that arrived before this call may be served locally. */
  confirm(group: RaftGroup, onConfirmed: OnConfirmed): void {
    const { clock, groups, termChecks } = this.deps;
    if (groups.isShuttingDown || !termChecks.canCheckTerm(group)) {
      this.confirmByHeartbeatRound(group, onConfirmed);
      return;
    }
    if (this.termCheckQueue.size === 0) clock.defer(this.runTermChecks);
    const callbacks = this.termCheckQueue.get(group);
    if (callbacks === undefined) this.termCheckQueue.set(group, [onConfirmed]);
    else callbacks.push(onConfirmed);
  }

  private readonly runTermChecks = (): void => this.deps.groups.runGuarded(() => this.beginTermChecks());

  private beginTermChecks(): void {
    const { termCheckQueue } = this;
    // The checks are sent at the end of that turn.
    this.deps.groups.scheduleTurn();
    this.termCheckQueue = new Map();
    for (const [group, callbacks] of termCheckQueue) {
      this.confirmByTermCheck(group, (isConfirmed) => {
        for (const onConfirmed of callbacks) onConfirmed(isConfirmed);
      });
    }
  }

  private confirmByTermCheck(group: RaftGroup, onConfirmed: OnConfirmed): void {
    const { groups, reads, termChecks } = this.deps;
    const { raft } = group;
    const { currentTerm } = raft;
    const onApplied = (isApplied: boolean): void => {
      if (isApplied && group.isReadable && reads.locksHidingWrites(group).length > 0)
        this.confirmByHeartbeatRound(group, onConfirmed);
      else onConfirmed(isApplied && group.isReadable);
    };
    const onChecked = (index: number): void => {
      // A follower that lacks the entry would not learn soon that it is committed. A round tells it.
      if (index === 0 || !raft.commitForRead(index, currentTerm)) this.confirmByHeartbeatRound(group, onConfirmed);
      // A client tries the leader last, so the leader waits for its state machine however long that takes.
      else if (raft.isLeader)
        this.awaitApplied(new PendingReadIndex(group, Number.POSITIVE_INFINITY, onApplied), index);
      else this.awaitApplied(this.trackRequest(group, onApplied), index);
      if (index > raft.appliedIndex) groups.markForTurn(group);
    };
    if (group.isRemoved || !termChecks.beginTermCheck(group, onChecked))
      this.confirmByHeartbeatRound(group, onConfirmed);
  }

  private trackRequest(group: RaftGroup, onConfirmed: OnConfirmed): PendingReadIndex {
    const request = new PendingReadIndex(group, this.deps.clock.nowMs() + timeoutMs, onConfirmed);
    this.pendingRequests.push(request);
    return request;
  }

  private confirmByHeartbeatRound(group: RaftGroup, onConfirmed: OnConfirmed): void {
    if (group.isRemoved) {
      onConfirmed(false);
      return;
    }
    if (group.raft.isLeader) {
      this.deps.reads.confirmReadIndex(group, (index) => onConfirmed(index !== undefined));
      return;
    }
    const { leaderNode } = group;
    if (leaderNode === undefined) {
      onConfirmed(false);
      return;
    }
    const request = this.trackRequest(group, onConfirmed);
    if (this.requestsByLeader.size === 0) this.deps.clock.defer(() => this.sendRequests());
    const byShard: RequestsByShard = this.requestsByLeader.get(leaderNode) ?? new Map();
    this.requestsByLeader.set(leaderNode, byShard);
    const requests = byShard.get(group.shardId);
    if (requests === undefined) byShard.set(group.shardId, [request]);
    else requests.push(request);
  }

  /** Fails the requests that have timed out. Called periodically. */
  onTick(nowMs: number): void {
    let finishedCount = 0;
    for (const request of this.pendingRequests) {
      if (request.isPending && request.deadlineMs > nowMs) break;
      request.resolve(false);
      finishedCount++;
    }
    if (finishedCount > 0) this.pendingRequests.splice(0, finishedCount);
    for (const [token, { deadlineMs }] of this.inflightMessages) {
      if (deadlineMs > nowMs) break;
      this.inflightMessages.delete(token);
    }
  }

  private sendRequests(): void {
    const { bus, clock, options } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const { requestsByLeader } = this;
    this.requestsByLeader = new Map();
    for (const [node, byShard] of requestsByLeader) {
      const token = String(++this.lastToken);
      this.inflightMessages.set(token, { byShard, deadlineMs });
      this.counters.readIndexRequests++;
      const payload = encodeReadIndexRequest({ shards: [...byShard.keys()] });
      bus.publish('client', readIndexSubject(options.cluster, node), payload, { replyTo: `${this.inbox}.${token}` });
    }
  }

  private onResponse({ subject, payload, noResponders }: BusMessage): void {
    const token = subject.slice(this.inbox.length + 1);
    const inflightMessage = this.inflightMessages.get(token);
    if (inflightMessage === undefined) return;
    this.inflightMessages.delete(token);
    const response = noResponders
      ? undefined
      : decodeOrDrop(payload, decodeReadIndexResponse, this.deps.logger, 'read index message');
    const indexes = new Map(response?.shards.map((shard, position) => [shard, response.indexes[position]]));
    for (const [shardId, requests] of inflightMessage.byShard) {
      const index = indexes.get(shardId);
      for (const request of requests) {
        if (index === undefined) request.resolve(false);
        else this.awaitApplied(request, index);
      }
    }
  }

  private awaitApplied(request: PendingReadIndex, index: number): void {
    const { group } = request;
    if (group.isRemoved) {
      request.resolve(false);
      return;
    }
    const confirmations = [(appliedIndex: number | undefined) => request.resolve(appliedIndex !== undefined)];
    group.addWaitingReads({ index, level: ConsistencyLevel.Linearizable, reads: [], confirmations });
    this.deps.reads.serveAppliedReads(group);
  }

  /** Serves another node's request for read indexes. Shards that are not led here are omitted from the response. */
  private onRequest({ payload, replyTo }: BusMessage): void {
    if (replyTo === undefined) return;
    const request = decodeOrDrop(payload, decodeReadIndexRequest, this.deps.logger, 'read index message');
    if (request === undefined) return;
    const response = { shards: [] as number[], indexes: [] as number[] };
    let remainingShards = request.shards.length;
    for (const shard of request.shards) {
      const settle: ReadIndexCallback = (index) => {
        if (index !== undefined) {
          response.shards.push(shard);
          response.indexes.push(index);
        }
        if (--remainingShards === 0) this.deps.bus.publish('client', replyTo, encodeReadIndexResponse(response));
      };
      const group = this.deps.groups.get(shard as ShardId);
      if (group === undefined) settle(undefined);
      else this.deps.reads.confirmReadIndex(group, settle);
    }
  }
}
