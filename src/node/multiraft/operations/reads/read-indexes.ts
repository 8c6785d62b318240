/**
 * The messages by which a follower asks its leader for a read index from a heartbeat round (`read-barrier.ts`). All
 * requests to one node in one turn share a message.
 *
 * Invariants:
 * 1. An index comes from a round that began after the request.
 * 2. Every request is answered once. It gets no index if there is no leader, or the leader does not respond in time.
 */

import type { NodeId, ShardId } from '../../../../base/index.js';
import type { BusMessage, BusSubscription } from '../../../../protocol/transport/index.js';
import {
  decodeReadIndexRequest,
  decodeReadIndexResponse,
  encodeReadIndexRequest,
  encodeReadIndexResponse,
  type ReadIndexResponse,
  readIndexSubject,
} from '../../../../protocol/wire/index.js';
import type { HostContext } from '../../context.js';
import type { RaftGroup } from '../../groups/group.js';
import type { ReadIndexCallback } from '../../groups/pending.js';
import { decodeOrDrop } from '../decode-or-drop.js';

/** The time that a follower allows from its request until it has applied the index. A round takes about a millisecond. */
export const readIndexTimeoutMs = 500;

export type ReadIndexesDeps = HostContext & {
  /** Obtains the read index of a local replica for another node's request. */
  readonly confirm: (group: RaftGroup, done: ReadIndexCallback) => void;
};

type RequestsByShard = Map<ShardId, ReadIndexCallback[]>;

export class ReadIndexes {
  private readonly subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  /** This turn's requests, by the leader's node. */
  private requestsByLeader = new Map<NodeId, RequestsByShard>();
  /** The requests in flight, oldest first, by the last token of their reply subject. */
  private readonly inflightMessages = new Map<
    string,
    { readonly byShard: RequestsByShard; readonly deadlineMs: number }
  >();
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

  /** Calls back with the leader's read index, which the local replica may not have applied yet. */
  request({ shardId, leaderNode }: RaftGroup, done: (index: number | undefined) => void): void {
    if (leaderNode === undefined) {
      done(undefined);
      return;
    }
    if (this.requestsByLeader.size === 0) this.deps.clock.defer(() => this.sendRequests());
    const byShard: RequestsByShard = this.requestsByLeader.get(leaderNode) ?? new Map();
    this.requestsByLeader.set(leaderNode, byShard);
    byShard.set(shardId, [...(byShard.get(shardId) ?? []), done]);
  }

  private sendRequests(): void {
    const { bus, clock, options } = this.deps;
    const deadlineMs = clock.nowMs() + readIndexTimeoutMs;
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

  /** Fails the requests that have timed out. Called periodically. */
  onTick(nowMs: number): void {
    for (const [token, { deadlineMs }] of this.inflightMessages) {
      if (deadlineMs > nowMs) break;
      this.finish(token, undefined);
    }
  }

  private onResponse({ subject, payload, noResponders }: BusMessage): void {
    const response = noResponders
      ? undefined
      : decodeOrDrop(payload, decodeReadIndexResponse, this.deps.logger, 'read index message');
    this.finish(subject.slice(this.inbox.length + 1), response);
  }

  private finish(token: string, response: ReadIndexResponse | undefined): void {
    const inflightMessage = this.inflightMessages.get(token);
    if (inflightMessage === undefined) return;
    this.inflightMessages.delete(token);
    const indexes = new Map(response?.shards.map((shard, position) => [shard, response.indexes[position]]));
    for (const [shardId, callbacks] of inflightMessage.byShard)
      for (const done of callbacks) done(indexes.get(shardId));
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
      else this.deps.confirm(group, settle);
    }
  }
}
