/**
 * Serves the changes of the shards led here to nodes that have watchers, by long polling. A request is answered as soon
 * as there are changes, or when its wait time ends. Each request carries the revisions that its sender knows, so no
 * state is kept between requests. A request with a credit is repeated here after each response (`change-stream.ts`).
 *
 * Invariants:
 * 1. Every request gets one last response, unless this node stops.
 * 2. For each shard, a response holds every change applied after the requester's revision, up to the revision in the
 *    response. Otherwise it reports that some changes are no longer in memory.
 * 3. A response has no changes of a shard that has a different range in the requester's map. After a split, the
 *    requester would mistake its revisions for those of the other half.
 * 4. A leader without contact to a quorum responds that it is not the leader. Silence would be read as "nothing has
 *    changed".
 * 5. A request that the node has no capacity for gets a response without shards. The sender retries after a pause.
 * 6. A response fits into one message. The shards that do not fit are omitted, and the sender requests them again.
 */

import {
  type BucketId,
  type Clock,
  defaultWorkLimits,
  emptyBytes,
  type Logger,
  type NodeId,
  type ShardId,
  WorkQueue,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { Bus, BusMessage, BusSubscription, PublishOptions } from '../../../protocol/transport/index.js';
import {
  type ChangesAnswer,
  type ChangesRequest,
  changesSubject,
  decodeChangesRequest,
  encodeChangesAnswer,
  filterIn,
  type ResetReason,
  type ShardChange,
  type ShardChanges,
  StreamSender,
  streamCreditIn,
} from '../../../protocol/wire/index.js';
import type { Change, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';
import type { ShardReads } from '../operations/reads.js';
import {
  bytesOf,
  firstShardOf,
  fitting,
  heedsHasMore,
  wireChange,
  wireRemoval,
  withValueUpTo,
} from './change-responses.js';
import { streamChanges } from './change-stream.js';
import { QuietShards } from './quiet-shards.js';
import { VersionServer } from './version-server.js';

/** The maximum wait of a long poll. It limits how long the request of a vanished node is kept. */
const maxWaitMs = 10_000;
/** The timeout for confirming leadership. It is shorter than the requester's own timeout. */
const maxConfirmMs = 800;
const quorumCheckEveryMs = 100;
const maxRemovalsPerResponse = 1000;
/** The maximum number of changes per shard in one response. */
export const maxChangesPerResponse = 4096;
/** The maximum number of waiting long polls. Each node has one here for each watched bucket. */
export const maxWaitingRequests = 65_536;
/** How long another node waits for the response when it asks which keys were removed. */
const removalsTimeoutMs = 500;
/** How long the values of changes are still kept in memory after the last request, in case a watcher returns. */
const watchedMs = 60_000;
/** A longer value is left out of the response, and the requester reads it separately. */
const maxValueBytes = 64 * 1024;
/** The encoded size of a shard in a response, without its changes and its failover log. */
const shardOverheadBytes = 24;
/** The encoded size of a shard that another node leads, without that node's name. */
const notLedBytes = 5;
/** The limit of the leaders' names in one response. They are only hints, so further ones are left empty. */
const maxHintBytes = 4 * 1024;
/** Reserved for the hints, and for the first change without its value, which is always sent with its failover log. */
const answerOverheadBytes = 16 * 1024;
const resetCounters = {
  expired: 'watchResetsExpired',
  replaced: 'watchResetsReplaced',
  diverged: 'watchResetsDiverged',
} as const;

type Done = (answer: ChangesAnswer) => void;
type Poll = {
  readonly request: ChangesRequest;
  readonly dueMs: number;
  readonly done: Done;
  readonly bucketId: BucketId;
  /** By shard, the revision up to which there was no change to report. A negative one asks for the newest revision. */
  readonly looked: Map<ShardId, number>;
  /** Whether the request must be answered now instead of waiting. */
  hasNews: boolean;
};

export type ChangeServerParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: Pick<HostOptions, 'cluster' | 'nodeId'>;
  readonly groups: RaftGroups;
  readonly store: StateMachine;
  readonly maps: LocalMap;
  readonly reads: Pick<ShardReads, 'confirm'>;
  readonly peers: { lastHeardMs(node: NodeId): number };
};

export class ChangeServer {
  private subscription: BusSubscription | undefined;
  private readonly waiting = new Set<Poll>();
  private readonly quiet: QuietShards<Poll>;
  private readonly removalReads: WorkQueue;
  private readonly versions: VersionServer;
  /** The waiting requests to recheck at the end of this turn, because one of their shards changed. */
  private readonly stirred = new Set<Poll>();
  private askedMs = Number.NEGATIVE_INFINITY;
  private quorumCheckDueMs = Number.NEGATIVE_INFINITY;
  readonly counters = {
    changeQuestions: 0,
    changeQuestionsRefused: 0,
    watchReadsRefused: 0,
    watchPagesCut: 0,
    watchResetsExpired: 0,
    watchResetsReplaced: 0,
    watchResetsDiverged: 0,
  };

  constructor(private readonly parts: ChangeServerParts) {
    this.quiet = new QuietShards(parts.store);
    this.removalReads = new WorkQueue(parts.clock, 'reads of deleted keys', { ...defaultWorkLimits, maxRunning: 4 });
    this.versions = new VersionServer({
      ...parts,
      ledGroup: (shardId) => this.ledGroup(shardId),
      confirm: (shardId, done) => this.confirm({ shards: [shardId] }, (led) => done(led.size > 0)),
      onRefused: () => this.counters.changeQuestionsRefused++,
    });
  }

  start(): void {
    const { bus, options } = this.parts;
    const subject = changesSubject(options.cluster, options.nodeId);
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  private receive({ payload, replyTo, headers }: BusMessage): void {
    if (replyTo === undefined) return;
    let request: ChangesRequest;
    try {
      request = decodeChangesRequest(payload);
      // This throws for an invalid filter.
      filterIn(request);
    } catch {
      this.parts.logger.warn(
        {},
        'dropped a malformed request for changes: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return;
    }
    const { bus, clock, options } = this.parts;
    const publish = (response: Buffer, how?: PublishOptions): void => bus.publish('client', replyTo, response, how);
    const creditBytes = streamCreditIn(headers);
    if (creditBytes === undefined) {
      this.ask(request, (answer) => publish(encodeChangesAnswer(answer)));
      return;
    }
    this.counters.changeQuestions++;
    const sender = new StreamSender(creditBytes, options.nodeId, bus.newInbox());
    const serve = (next: ChangesRequest, done: Done): void => this.serve(next, done);
    streamChanges({ clock, sender, serve, publish }, { ...request, waitMs: Math.min(request.waitMs, maxWaitMs) });
  }

  /** Handles one request. This node's own watchers call it directly, without NATS. */
  ask(request: ChangesRequest, done: Done): void {
    this.counters.changeQuestions++;
    this.serve(request, done);
  }

  private serve(request: ChangesRequest, done: Done): void {
    if (request.versions) {
      this.versions.ask(request, request.versions, this.capacityFor(request), done);
      return;
    }
    this.askedMs = this.parts.clock.nowMs();
    this.parts.store.rememberValues(true);
    if (request.removals || request.isOver) this.admitRemovals(request, done);
    else if (request.isFresh) {
      this.confirm(request, (led) => done(this.found(pollOf(request, 0, done), (shard) => led.has(shard))));
    } else this.respondOrWait(request, done);
  }

  /** Counts the resets sent to this node's watchers. */
  countResets(reason: ResetReason, watchers: number): void {
    this.counters[resetCounters[reason]] += watchers;
  }

  /** Counts a watch request of this node that reached a limit. */
  countLimit(name: 'watchReadsRefused' | 'watchPagesCut'): void {
    this.counters[name]++;
  }

  private refuse(done: Done): void {
    this.counters.changeQuestionsRefused++;
    done({ shards: [], notLed: [], leaders: [] });
  }

  private ledGroup(shardId: number): Group | undefined {
    const group = this.parts.groups.get(shardId as ShardId);
    return group?.isReadable === true && group.raft.isLeader && this.hearsQuorum(group) ? group : undefined;
  }

  private hearsQuorum({ raft, nodes }: Group): boolean {
    const { clock, peers } = this.parts;
    const nowMs = clock.nowMs();
    return raft.hearsQuorum((replica) => {
      const node = nodes.get(replica);
      return node === undefined ? Number.POSITIVE_INFINITY : nowMs - peers.lastHeardMs(node);
    });
  }

  private hasRequestedRange(shardId: ShardId, { shardCount = 0 }: ChangesRequest): boolean {
    if (shardCount === 0) return true;
    const { maps } = this.parts;
    return shardCount <= maps.current.shards.length && maps.halvesOf(shardId, shardCount).length === 0;
  }

  /** Keeps only the shard's own keys. After a split, both halves remember the changes of the whole range. */
  private *ownOf<Kind extends { readonly key: Buffer }>(shardId: ShardId, changes: Iterable<Kind>): Generator<Kind> {
    const { maps } = this.parts;
    for (const change of changes) if (!maps.hasSplits || maps.shardAt(ringHash(change.key)) === shardId) yield change;
  }

  /**
   * Calls back with the shards whose leadership ReadIndex has confirmed, once they have applied everything committed
   * before the request. A slow shard does not hold up the others beyond `maxConfirmMs`: its leader may have lost its
   * quorum or its disk.
   */
  private confirm({ shards }: Pick<ChangesRequest, 'shards'>, done: (led: ReadonlySet<ShardId>) => void): void {
    const led = new Set<ShardId>();
    let open = 1;
    const timer = this.parts.clock.after(maxConfirmMs, () => {
      open = Number.POSITIVE_INFINITY;
      done(new Set(led));
    });
    const settle = (): void => {
      if (--open > 0) return;
      timer.cancel();
      done(led);
    };
    for (const shard of shards as ShardId[]) {
      const group = this.ledGroup(shard);
      if (group === undefined) continue;
      open++;
      this.parts.reads.confirm(group, (index) => {
        if (index !== undefined && this.ledGroup(shard) !== undefined) led.add(shard);
        settle();
      });
    }
    settle();
  }

  private respondOrWait(request: ChangesRequest, done: Done): void {
    const dueMs = this.parts.clock.nowMs() + Math.min(request.waitMs, maxWaitMs);
    const question = pollOf(request, dueMs, done);
    const answer = this.found(question);
    if (request.waitMs === 0 || question.hasNews) {
      done(answer);
      return;
    }
    if (this.waiting.size >= maxWaitingRequests) {
      this.counters.changeQuestionsRefused++;
      // An empty response would be taken for "nothing has changed", and repeated at once.
      done({ shards: [], notLed: request.shards, leaders: request.shards.map(() => '') });
      return;
    }
    this.waiting.add(question);
    this.quiet.add(question);
  }

  private end(question: Poll, answer: ChangesAnswer): void {
    this.waiting.delete(question);
    this.stirred.delete(question);
    this.quiet.remove(question);
    question.done(answer);
  }

  onApplied({ shardId }: Group): void {
    this.versions.onApplied(shardId);
    if (this.waiting.size === 0) return;
    for (const question of this.quiet.advance(shardId)) this.stirred.add(question);
  }

  onRole({ shardId }: Group): void {
    for (const question of this.quiet.requestsOf(shardId)) this.stirred.add(question);
  }

  /** Rechecks the waiting requests, because the new map may have split one of their shards. */
  onMap(): void {
    if (!this.parts.maps.hasSplits) return;
    for (const question of this.waiting) this.stirred.add(question);
    this.parts.groups.schedule();
  }

  flush(): void {
    if (this.stirred.size === 0) return;
    for (const question of [...this.stirred]) {
      const answer = this.found(question);
      if (question.hasNews) this.end(question, answer);
    }
    this.stirred.clear();
  }

  /** Answers the requests whose wait time has ended or whose shards are no longer led here. Called periodically. */
  check(nowMs: number): void {
    this.versions.check(nowMs);
    for (const question of [...this.waiting]) {
      if (question.dueMs <= nowMs) this.end(question, this.found(question));
    }
    if (nowMs >= this.quorumCheckDueMs) {
      this.quorumCheckDueMs = nowMs + quorumCheckEveryMs;
      for (const shardId of this.quiet.shardIds) {
        if (this.ledGroup(shardId) !== undefined) continue;
        for (const question of this.quiet.requestsOf(shardId)) this.end(question, this.found(question));
      }
    }
    if (nowMs - this.askedMs > watchedMs) this.parts.store.rememberValues(false);
  }

  /**
   * Builds the response. Shards without changes since the requester's revision are omitted, unless it asks for the
   * newest revision.
   */
  private found(
    question: Poll,
    isLed = (shard: ShardId): boolean => this.ledGroup(shard) !== undefined,
  ): ChangesAnswer {
    const { request } = question;
    const answer: ChangesAnswer = { shards: [], notLed: [], leaders: [] };
    const { since, isFresh } = request;
    let bytesLeft = this.capacityFor(request);
    let hintBytes = 0;
    let isFull = false;
    const first = firstShardOf(request);
    for (let step = 0; step < request.shards.length; step++) {
      const at = (first + step) % request.shards.length;
      const shard = request.shards[at] as ShardId;
      if (!isLed(shard) || !this.hasRequestedRange(shard, request)) {
        question.hasNews = true;
        answer.notLed.push(shard);
        const leader = this.parts.groups.get(shard)?.leaderNode ?? '';
        hintBytes += leader.length;
        answer.leaders.push(hintBytes <= maxHintBytes ? leader : '');
        continue;
      }
      if (isFull) continue;
      const known = this.quiet.knownOf(question, shard);
      const failoverLog = this.failoverLogFor(shard, request.failoverNumbers?.[at]);
      const headBytes = shardOverheadBytes + (failoverLog?.length ?? 0);
      const told = this.changesOf(shard, known, request, bytesLeft - headBytes);
      question.hasNews ||= told.changes.length > 0 || told.isForgotten || told.hasMore === true || known < 0;
      if (!isFresh && told.revision + 1 === since[at] && failoverLog === undefined) continue;
      bytesLeft -= headBytes + bytesOf(told.changes);
      isFull = bytesLeft < 0;
      question.hasNews ||= isFull;
      if (isFull && answer.shards.length > 0) continue;
      answer.shards.push(failoverLog === undefined ? told : { ...told, failoverLog });
    }
    return answer;
  }

  /** Returns undefined if the requester wants no failover log, or already has its entry for the newest revision. */
  private failoverLogFor(shardId: ShardId, known: number | undefined): Buffer | undefined {
    if (known === undefined) return undefined;
    const { store } = this.parts;
    const log = store.places.failoverLogOf(shardId);
    return log.numberAt(store.revisionOf(shardId)) === known ? undefined : log.bytes;
  }

  private capacityFor(request: ChangesRequest): number {
    return Math.min(this.messageCapacityFor(request), request.maxBytes || Number.POSITIVE_INFINITY);
  }

  private messageCapacityFor({ shards }: ChangesRequest): number {
    return this.parts.bus.maxPayloadBytes - answerOverheadBytes - notLedBytes * shards.length;
  }

  private changesOf(shard: ShardId, known: number, request: ChangesRequest, bytesLeft: number): ShardChanges {
    const { store } = this.parts;
    const { bucketId, prefix = emptyBytes, isExact = false } = request;
    const revision = store.revisionOf(shard);
    const maxCount = heedsHasMore(request) ? maxChangesPerResponse : Number.POSITIVE_INFINITY;
    const changes = known < 0 ? [] : store.changesSince(shard, known, bucketId as BucketId, { prefix, isExact });
    if (changes === undefined) return { shard, revision, isForgotten: true, changes: [] };
    const head = { shard, revision, isForgotten: false };
    const capacity = this.messageCapacityFor(request);
    const convert = (change: Change): ShardChange => withValueUpTo(capacity, this.told(change));
    return fitting(head, this.ownOf(shard, changes), convert, bytesLeft, maxCount);
  }

  /**
   * Converts a change for the response. A value missing from the change buffer is taken from the value cache, unless
   * the key has changed again. In that case the later change is reported too.
   */
  private told(change: Change): ShardChange {
    const told = wireChange(change);
    if (!told.lacksValue) return told;
    const found = this.parts.store.getNow(change.bucketId, change.key, 0);
    if (typeof found !== 'object' || found.value?.revision !== change.revision) return told;
    const { value } = found.value;
    return value.length > maxValueBytes ? told : { ...told, value: Buffer.from(value), lacksValue: false };
  }

  private admitRemovals(request: ChangesRequest, done: Done): void {
    this.removalReads.add({
      deadlineMs: this.parts.clock.nowMs() + removalsTimeoutMs,
      run: (turn) => void this.sendRemovals(request, done).finally(() => turn.end()),
      refuse: () => this.refuse(done),
    });
  }

  private async sendRemovals(request: ChangesRequest, done: Done): Promise<void> {
    const { shards, since, bucketId, isOver } = request;
    const shardId = shards[0] as ShardId;
    if (this.ledGroup(shardId) === undefined) {
      done({ shards: [], notLed: [shardId], leaders: [''] });
      return;
    }
    const { store, clock } = this.parts;
    const newest = store.revisionOf(shardId);
    try {
      const known = (since[0] ?? 1) - 1;
      const removals = isOver
        ? await store.overSince(shardId, bucketId as BucketId, known, clock.wallMs())
        : await store.removalsSince(shardId, known, maxRemovalsPerResponse);
      if (!this.hasRequestedRange(shardId, request)) {
        done({ shards: [], notLed: [shardId], leaders: [''] });
        return;
      }
      const last = removals?.at(-1)?.revision ?? newest;
      const covered = (removals?.length ?? 0) < maxRemovalsPerResponse ? Math.max(newest, last) : last;
      // Revision 0 ends a listing of all records. A shard that has never had one would refuse any later position.
      const revision = known < 0 && removals?.length === 0 ? 0 : covered;
      const wanted = [...this.ownOf(shardId, removals ?? [])].filter((removal) => removal.bucketId === bucketId);
      const head = { shard: shardId, revision, isForgotten: removals === undefined };
      done({ shards: [fitting(head, wanted, wireRemoval, this.capacityFor(request))], notLed: [], leaders: [] });
    } catch (error) {
      // If the state is unreadable here, another replica will lead soon.
      this.parts.logger.warn(
        { shardId, error: String(error) },
        'could not read the deleted keys for a watch, which will retry: check the disk if this recurs',
      );
      done({ shards: [], notLed: [shardId], leaders: [''] });
    }
  }
}

const pollOf = (request: ChangesRequest, dueMs: number, done: Done): Poll => ({
  request,
  dueMs,
  done,
  bucketId: request.bucketId as BucketId,
  looked: new Map((request.shards as ShardId[]).map((shard, at) => [shard, (request.since[at] ?? 0) - 1])),
  hasNews: false,
});
