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
import { type Clock, isRingraftError, type Logger, type NodeId, type ShardId } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  decodeReadIndexAnswer,
  decodeReadIndexRequest,
  encodeReadIndexAnswer,
  encodeReadIndexRequest,
  readIndexSubject,
} from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { Confirmation } from '../groups/pending.js';
import type { ShardReads } from './reads.js';
import type { TermChecks } from './term-checks.js';

/** The time allowed from the request until the index is applied locally. A round takes about a millisecond. */
const timeoutMs = 500;

export type ReadIndexesParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: HostOptions;
  readonly groups: RaftGroups;
  readonly reads: Pick<ShardReads, 'confirm' | 'serveWaiting' | 'hidingLocks'>;
  readonly termChecks: Pick<TermChecks, 'begin' | 'isPossible'>;
};

type OnConfirmed = (confirmed: boolean) => void;

class IndexRequest {
  private done: OnConfirmed | undefined;

  constructor(
    readonly group: Group,
    readonly deadlineMs: number,
    done: OnConfirmed,
  ) {
    this.done = done;
  }

  get isOpen(): boolean {
    return this.done !== undefined;
  }

  answer(confirmed: boolean): void {
    const { done } = this;
    this.done = undefined;
    done?.(confirmed);
  }
}

type ByShard = Map<ShardId, IndexRequest[]>;

export class ReadIndexes {
  private readonly subscriptions: BusSubscription[] = [];
  private readonly inbox: string;
  /** This turn's requests that begin with a term check. */
  private checking = new Map<Group, OnConfirmed[]>();
  /** This turn's other requests, by the leader's node. */
  private gathering = new Map<NodeId, ByShard>();
  /** The requests in flight, by the last token of their reply subject. */
  private readonly asked = new Map<string, { readonly byShard: ByShard; readonly deadlineMs: number }>();
  /** The requests in deadline order. `check` removes answered ones from the front. */
  private open: IndexRequest[] = [];
  private lastToken = 0;
  /** The number of request messages sent. */
  readonly counters = { readIndexRequests: 0 };

  constructor(private readonly parts: ReadIndexesParts) {
    this.inbox = parts.bus.newInbox();
  }

  start(): void {
    const { bus, options } = this.parts;
    const subject = readIndexSubject(options.cluster, options.nodeId);
    this.subscriptions.push(
      bus.subscribe('client', subject, (message) => this.onRequest(message)),
      bus.subscribe('client', `${this.inbox}.*`, (message) => this.onAnswer(message)),
    );
  }

  stop(): void {
    for (const subscription of this.subscriptions.splice(0)) subscription.unsubscribe();
  }

  /** Calls back once a read of the whole shard that arrived before this call may be served locally. */
  confirm(group: Group, done: OnConfirmed): void {
    const { clock, groups, termChecks } = this.parts;
    if (groups.isParting || !termChecks.isPossible(group)) {
      this.confirmByRound(group, done);
      return;
    }
    if (this.checking.size === 0) clock.defer(this.onGathered);
    const waiting = this.checking.get(group);
    if (waiting === undefined) this.checking.set(group, [done]);
    else waiting.push(done);
  }

  private readonly onGathered = (): void => this.parts.groups.guard(() => this.beginTermChecks());

  private beginTermChecks(): void {
    const { checking } = this;
    // The checks are sent at the end of that turn.
    this.parts.groups.schedule();
    this.checking = new Map();
    for (const [group, waiting] of checking) {
      this.confirmByTermCheck(group, (confirmed) => {
        for (const done of waiting) done(confirmed);
      });
    }
  }

  private confirmByTermCheck(group: Group, done: OnConfirmed): void {
    const { groups, reads, termChecks } = this.parts;
    const { raft } = group;
    const { currentTerm } = raft;
    const onApplied = (isApplied: boolean): void => {
      if (isApplied && group.isReadable && reads.hidingLocks(group).length > 0) this.confirmByRound(group, done);
      else done(isApplied && group.isReadable);
    };
    const onChecked = (index: number): void => {
      // A follower that lacks the entry would not learn soon that it is committed. A round tells it.
      if (index === 0 || !raft.commitForRead(index, currentTerm)) this.confirmByRound(group, done);
      // A client tries the leader last, so the leader waits for its state machine however long that takes.
      else if (raft.isLeader) this.awaitApplied(new IndexRequest(group, Number.POSITIVE_INFINITY, onApplied), index);
      else this.awaitApplied(this.openRequest(group, onApplied), index);
      if (index > raft.appliedIndex) groups.mark(group);
    };
    if (group.isRemoved || !termChecks.begin(group, onChecked)) this.confirmByRound(group, done);
  }

  private openRequest(group: Group, done: OnConfirmed): IndexRequest {
    const question = new IndexRequest(group, this.parts.clock.nowMs() + timeoutMs, done);
    this.open.push(question);
    return question;
  }

  private confirmByRound(group: Group, done: OnConfirmed): void {
    if (group.isRemoved) {
      done(false);
      return;
    }
    if (group.raft.isLeader) {
      this.parts.reads.confirm(group, (index) => done(index !== undefined));
      return;
    }
    const { leaderNode } = group;
    if (leaderNode === undefined) {
      done(false);
      return;
    }
    const question = this.openRequest(group, done);
    if (this.gathering.size === 0) this.parts.clock.defer(() => this.ask());
    const byShard: ByShard = this.gathering.get(leaderNode) ?? new Map();
    this.gathering.set(leaderNode, byShard);
    const questions = byShard.get(group.shardId);
    if (questions === undefined) byShard.set(group.shardId, [question]);
    else questions.push(question);
  }

  /** Fails the requests that have timed out. Called periodically. */
  check(nowMs: number): void {
    let closed = 0;
    for (const question of this.open) {
      if (question.isOpen && question.deadlineMs > nowMs) break;
      question.answer(false);
      closed++;
    }
    if (closed > 0) this.open.splice(0, closed);
    for (const [token, { deadlineMs }] of this.asked) {
      if (deadlineMs > nowMs) break;
      this.asked.delete(token);
    }
  }

  private ask(): void {
    const { bus, clock, options } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const { gathering } = this;
    this.gathering = new Map();
    for (const [node, byShard] of gathering) {
      const token = String(++this.lastToken);
      this.asked.set(token, { byShard, deadlineMs });
      this.counters.readIndexRequests++;
      const payload = encodeReadIndexRequest({ shards: [...byShard.keys()] });
      bus.publish('client', readIndexSubject(options.cluster, node), payload, { replyTo: `${this.inbox}.${token}` });
    }
  }

  private onAnswer({ subject, payload, noResponders }: BusMessage): void {
    const token = subject.slice(this.inbox.length + 1);
    const asked = this.asked.get(token);
    if (asked === undefined) return;
    this.asked.delete(token);
    const answer = noResponders ? undefined : this.read(payload, decodeReadIndexAnswer);
    const indexes = new Map(answer?.shards.map((shard, at) => [shard, answer.indexes[at]]));
    for (const [shardId, questions] of asked.byShard) {
      const index = indexes.get(shardId);
      for (const question of questions) {
        if (index === undefined) question.answer(false);
        else this.awaitApplied(question, index);
      }
    }
  }

  private awaitApplied(question: IndexRequest, index: number): void {
    const { group } = question;
    if (group.isRemoved) {
      question.answer(false);
      return;
    }
    const confirmations = [(applied: number | undefined) => question.answer(applied !== undefined)];
    group.addWaiting({ index, level: ConsistencyLevel.Linearizable, reads: [], confirmations });
    this.parts.reads.serveWaiting(group);
  }

  /** Serves another node's request for read indexes. Shards that are not led here are omitted from the response. */
  private onRequest({ payload, replyTo }: BusMessage): void {
    if (replyTo === undefined) return;
    const request = this.read(payload, decodeReadIndexRequest);
    if (request === undefined) return;
    const answer = { shards: [] as number[], indexes: [] as number[] };
    let waiting = request.shards.length;
    for (const shard of request.shards) {
      const settle: Confirmation = (index) => {
        if (index !== undefined) {
          answer.shards.push(shard);
          answer.indexes.push(index);
        }
        if (--waiting === 0) this.parts.bus.publish('client', replyTo, encodeReadIndexAnswer(answer));
      };
      const group = this.parts.groups.get(shard as ShardId);
      if (group === undefined) settle(undefined);
      else this.parts.reads.confirm(group, settle);
    }
  }

  private read<Message>(payload: Buffer, decode: (payload: Buffer) => Message): Message | undefined {
    try {
      return decode(payload);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.parts.logger.warn(
        { error: error.message },
        'dropped a malformed read index message: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return undefined;
    }
  }
}
