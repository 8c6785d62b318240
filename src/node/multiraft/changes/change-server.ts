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
  defaultWorkLimits,
  emptyBytes,
  fileErrorAdvice,
  type NodeId,
  type ShardId,
  WorkQueue,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { BusMessage, BusRuntime, BusSubscription, PublishOptions } from '../../../protocol/transport/index.js';
import {
  type ChangeFeedRequest,
  type ChangeFeedResponse,
  changesSubject,
  decodeChangesRequest,
  encodeChangesResponse,
  parseFilterField,
  parseStreamCredit,
  type ResetReason,
  type ShardChange,
  type ShardChanges,
  StreamSender,
} from '../../../protocol/wire/index.js';
import type { ChangeRingEntry, StateMachine } from '../../../storage/state-machine/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';
import type { ReadBarrier } from '../operations/reads/read-barrier.js';
import { ChangePollIndex } from './change-poll-index.js';
import {
  bytesOf,
  firstShardPositionOf,
  omitOversizedValue,
  supportsHasMore,
  takeChangesThatFit,
  wireChange,
  wireRemoval,
} from './change-responses.js';
import { streamChanges } from './change-stream.js';
import { VersionServer } from './version-server.js';

/** The maximum wait of a long poll. It limits how long the request of a vanished node is kept. */
const maxWaitMs = 10_000;
/** The timeout for confirming leadership. It is shorter than the requester's own timeout. */
const confirmTimeoutMs = 800;
const quorumCheckIntervalMs = 100;
const maxRemovalsPerResponse = 1000;
/** The maximum number of changes per shard in one response. */
export const maxChangesPerResponse = 4096;
/** The maximum number of waiting long polls. Each node has one here for each watched bucket. */
export const maxWaitingRequests = 65_536;
/** How long another node waits for the response when it asks which keys were removed. */
const removalsTimeoutMs = 500;
/** How long the values of changes are still kept in memory after the last request, in case a watcher returns. */
const valueRetentionMs = 60_000;
/** A longer value is left out of the response, and the requester reads it separately. */
const maxValueBytes = 64 * 1024;
/** The encoded size of a shard in a response, without its changes and its failover log. */
const shardOverheadBytes = 24;
/** The encoded size of a shard that another node leads, without that node's name. */
const notLedShardBytes = 5;
/** The limit of the leaders' names in one response. They are only hints, so further ones are left empty. */
const maxLeaderHintBytes = 4 * 1024;
/** Reserved for the hints, and for the first change without its value, which is always sent with its failover log. */
const responseOverheadBytes = 16 * 1024;
const resetCounters = {
  expired: 'watchResetsExpired',
  replaced: 'watchResetsReplaced',
  diverged: 'watchResetsDiverged',
} as const;

type RespondWithChanges = (response: ChangeFeedResponse) => void;
type ChangePoll = {
  readonly request: ChangeFeedRequest;
  readonly dueMs: number;
  readonly respond: RespondWithChanges;
  readonly bucketId: BucketId;
  /** By shard, the revision up to which there was no change to report. A negative one asks for the newest revision. */
  readonly checkedRevisions: Map<ShardId, number>;
  /** Whether the request must be answered now instead of waiting. */
  hasUpdates: boolean;
};

export type ChangeServerDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly options: Pick<HostOptions, 'cluster' | 'nodeId'>;
  readonly groups: RaftGroups;
  readonly store: StateMachine;
  readonly localMap: LocalMap;
  readonly readBarrier: Pick<ReadBarrier, 'confirm'>;
  readonly peers: { lastContactMs(node: NodeId): number };
};

export class ChangeServer {
  private subscription: BusSubscription | undefined;
  private readonly waitingPolls = new Set<ChangePoll>();
  private readonly pollIndex: ChangePollIndex<ChangePoll>;
  private readonly removalReads: WorkQueue;
  private readonly versionServer: VersionServer;
  /** The waiting requests to recheck at the end of this turn, because one of their shards changed. */
  private readonly pollsToRecheck = new Set<ChangePoll>();
  private lastRequestMs = Number.NEGATIVE_INFINITY;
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

  constructor(private readonly deps: ChangeServerDeps) {
    this.pollIndex = new ChangePollIndex(deps.store);
    this.removalReads = new WorkQueue(deps.clock, 'reads of deleted keys', { ...defaultWorkLimits, maxRunning: 4 });
    this.versionServer = new VersionServer({
      ...deps,
      ledGroup: (shardId) => this.ledGroup(shardId),
      confirmLeadership: (shardId, onConfirmed) =>
        this.confirmLeadership({ shards: [shardId] }, (ledShards) => onConfirmed(ledShards.size > 0)),
      onRefused: () => this.counters.changeQuestionsRefused++,
    });
  }

  start(): void {
    const { bus, options } = this.deps;
    const subject = changesSubject(options.cluster, options.nodeId);
    this.subscription = bus.subscribe('client', subject, (message) => this.receive(message));
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  private receive({ payload, replyTo, headers }: BusMessage): void {
    if (replyTo === undefined) return;
    let request: ChangeFeedRequest;
    try {
      request = decodeChangesRequest(payload);
      // This throws for an invalid filter.
      parseFilterField(request);
    } catch {
      this.deps.logger.warn(
        {},
        'dropped a malformed request for changes: if this recurs, check what else publishes on the subjects of the cluster',
      );
      return;
    }
    const { bus, clock, options } = this.deps;
    const publish = (response: Buffer, publishOptions?: PublishOptions): void =>
      bus.publish('client', replyTo, response, publishOptions);
    const creditBytes = parseStreamCredit(headers);
    if (creditBytes === undefined) {
      this.handleRequest(request, (response) => publish(encodeChangesResponse(response)));
      return;
    }
    this.counters.changeQuestions++;
    const sender = new StreamSender(creditBytes, options.nodeId, bus.newInbox());
    const serve = (nextRequest: ChangeFeedRequest, respond: RespondWithChanges): void =>
      this.serve(nextRequest, respond);
    streamChanges({ clock, sender, serve, publish }, { ...request, waitMs: Math.min(request.waitMs, maxWaitMs) });
  }

  /** Handles one request. This node's own watchers call it directly, without NATS. */
  handleRequest(request: ChangeFeedRequest, respond: RespondWithChanges): void {
    this.counters.changeQuestions++;
    this.serve(request, respond);
  }

  private serve(request: ChangeFeedRequest, respond: RespondWithChanges): void {
    if (request.versions) {
      this.versionServer.handleRequest(request, request.versions, this.maxResponseBytesFor(request), respond);
      return;
    }
    this.lastRequestMs = this.deps.clock.nowMs();
    this.deps.store.setKeepsChangeValues(true);
    if (request.removals || request.isOver) this.queueRemovalsRead(request, respond);
    else if (request.isFresh) {
      this.confirmLeadership(request, (ledShards) =>
        respond(this.buildResponse(createPoll(request, 0, respond), (shard) => ledShards.has(shard))),
      );
    } else this.respondOrWait(request, respond);
  }

  /** Counts the resets sent to this node's watchers. */
  countResets(reason: ResetReason, watchers: number): void {
    this.counters[resetCounters[reason]] += watchers;
  }

  /** Counts a watch request of this node that reached a limit. */
  countLimitHit(name: 'watchReadsRefused' | 'watchPagesCut'): void {
    this.counters[name]++;
  }

  private refuse(respond: RespondWithChanges): void {
    this.counters.changeQuestionsRefused++;
    respond({ shards: [], notLed: [], leaders: [] });
  }

  private ledGroup(shardId: number): RaftGroup | undefined {
    const group = this.deps.groups.get(shardId as ShardId);
    return group?.isReadable === true && group.raft.isLeader && this.hasQuorumContact(group) ? group : undefined;
  }

  private hasQuorumContact({ raft, nodes }: RaftGroup): boolean {
    const { clock, peers } = this.deps;
    const nowMs = clock.nowMs();
    return raft.hasQuorumContact((replica) => {
      const node = nodes.get(replica);
      return node === undefined ? Number.POSITIVE_INFINITY : nowMs - peers.lastContactMs(node);
    });
  }

  private hasRequestedRange(shardId: ShardId, { shardCount = 0 }: ChangeFeedRequest): boolean {
    if (shardCount === 0) return true;
    const { localMap } = this.deps;
    return shardCount <= localMap.current.shards.length && localMap.childShardsOf(shardId, shardCount).length === 0;
  }

  /** Keeps only the shard's own keys. After a split, both halves remember the changes of the whole range. */
  private *filterOwnKeys<ChangeWithKey extends { readonly key: Buffer }>(
    shardId: ShardId,
    changes: Iterable<ChangeWithKey>,
  ): Generator<ChangeWithKey> {
    const { localMap } = this.deps;
    for (const change of changes)
      if (!localMap.hasSplits || localMap.shardAt(ringHash(change.key)) === shardId) yield change;
  }

  /**
   * Calls back with the shards whose leadership ReadIndex has confirmed, once they have applied everything committed
   * before the request. A slow shard does not hold up the others beyond `confirmTimeoutMs`: its leader may have lost its
   * quorum or its disk.
   */
  private confirmLeadership(
    { shards }: Pick<ChangeFeedRequest, 'shards'>,
    onConfirmed: (ledShards: ReadonlySet<ShardId>) => void,
  ): void {
    const ledShards = new Set<ShardId>();
    let pendingConfirmations = 1;
    const timer = this.deps.clock.after(confirmTimeoutMs, () => {
      pendingConfirmations = Number.POSITIVE_INFINITY;
      onConfirmed(new Set(ledShards));
    });
    const finishOne = (): void => {
      if (--pendingConfirmations > 0) return;
      timer.cancel();
      onConfirmed(ledShards);
    };
    for (const shard of shards as ShardId[]) {
      const group = this.ledGroup(shard);
      if (group === undefined) continue;
      pendingConfirmations++;
      this.deps.readBarrier.confirm(group, 'wholeShard', (index) => {
        if (index !== undefined && this.ledGroup(shard) !== undefined) ledShards.add(shard);
        finishOne();
      });
    }
    finishOne();
  }

  private respondOrWait(request: ChangeFeedRequest, respond: RespondWithChanges): void {
    const dueMs = this.deps.clock.nowMs() + Math.min(request.waitMs, maxWaitMs);
    const poll = createPoll(request, dueMs, respond);
    const response = this.buildResponse(poll);
    if (request.waitMs === 0 || poll.hasUpdates) {
      respond(response);
      return;
    }
    if (this.waitingPolls.size >= maxWaitingRequests) {
      this.counters.changeQuestionsRefused++;
      // An empty response would be taken for "nothing has changed", and repeated at once.
      respond({ shards: [], notLed: request.shards, leaders: request.shards.map(() => '') });
      return;
    }
    this.waitingPolls.add(poll);
    this.pollIndex.add(poll);
  }

  private completePoll(poll: ChangePoll, response: ChangeFeedResponse): void {
    this.waitingPolls.delete(poll);
    this.pollsToRecheck.delete(poll);
    this.pollIndex.remove(poll);
    poll.respond(response);
  }

  onApplied({ shardId }: RaftGroup): void {
    this.versionServer.onApplied(shardId);
    if (this.waitingPolls.size === 0) return;
    for (const poll of this.pollIndex.collectChangedRequests(shardId)) this.pollsToRecheck.add(poll);
  }

  onRole({ shardId }: RaftGroup): void {
    for (const poll of this.pollIndex.requestsOf(shardId)) this.pollsToRecheck.add(poll);
  }

  /** Rechecks the waiting requests, because the new map may have split one of their shards. */
  onMap(): void {
    if (!this.deps.localMap.hasSplits) return;
    for (const poll of this.waitingPolls) this.pollsToRecheck.add(poll);
    this.deps.groups.scheduleTurn();
  }

  flush(): void {
    if (this.pollsToRecheck.size === 0) return;
    for (const poll of [...this.pollsToRecheck]) {
      const response = this.buildResponse(poll);
      if (poll.hasUpdates) this.completePoll(poll, response);
    }
    this.pollsToRecheck.clear();
  }

  /** Answers the requests whose wait time has ended or whose shards are no longer led here. Called periodically. */
  onTick(nowMs: number): void {
    this.versionServer.onTick(nowMs);
    for (const poll of [...this.waitingPolls]) {
      if (poll.dueMs <= nowMs) this.completePoll(poll, this.buildResponse(poll));
    }
    if (nowMs >= this.quorumCheckDueMs) {
      this.quorumCheckDueMs = nowMs + quorumCheckIntervalMs;
      for (const shardId of this.pollIndex.shardIds) {
        if (this.ledGroup(shardId) !== undefined) continue;
        for (const poll of this.pollIndex.requestsOf(shardId)) this.completePoll(poll, this.buildResponse(poll));
      }
    }
    if (nowMs - this.lastRequestMs > valueRetentionMs) this.deps.store.setKeepsChangeValues(false);
  }

  /**
   * Builds the response. Shards without changes since the requester's revision are omitted, unless it asks for the
   * newest revision.
   */
  private buildResponse(
    poll: ChangePoll,
    isLed = (shard: ShardId): boolean => this.ledGroup(shard) !== undefined,
  ): ChangeFeedResponse {
    const { request } = poll;
    const response: ChangeFeedResponse = { shards: [], notLed: [], leaders: [] };
    const { since, isFresh } = request;
    let bytesLeft = this.maxResponseBytesFor(request);
    let hintBytes = 0;
    let isFull = false;
    const firstPosition = firstShardPositionOf(request);
    for (let step = 0; step < request.shards.length; step++) {
      const position = (firstPosition + step) % request.shards.length;
      const shard = request.shards[position] as ShardId;
      if (!isLed(shard) || !this.hasRequestedRange(shard, request)) {
        poll.hasUpdates = true;
        response.notLed.push(shard);
        const leader = this.deps.groups.get(shard)?.leaderNode ?? '';
        hintBytes += leader.length;
        response.leaders.push(hintBytes <= maxLeaderHintBytes ? leader : '');
        continue;
      }
      if (isFull) continue;
      const knownRevision = this.pollIndex.knownRevisionOf(poll, shard);
      const failoverLog = this.failoverLogFor(shard, request.failoverNumbers?.[position]);
      const headerBytes = shardOverheadBytes + (failoverLog?.length ?? 0);
      const shardChanges = this.changesOf(shard, knownRevision, request, bytesLeft - headerBytes);
      poll.hasUpdates ||=
        shardChanges.changes.length > 0 ||
        shardChanges.isForgotten ||
        shardChanges.hasMore === true ||
        knownRevision < 0;
      if (!isFresh && shardChanges.revision + 1 === since[position] && failoverLog === undefined) continue;
      bytesLeft -= headerBytes + bytesOf(shardChanges.changes);
      isFull = bytesLeft < 0;
      poll.hasUpdates ||= isFull;
      if (isFull && response.shards.length > 0) continue;
      response.shards.push(failoverLog === undefined ? shardChanges : { ...shardChanges, failoverLog });
    }
    return response;
  }

  /** Returns undefined if the requester wants no failover log, or already has its entry for the newest revision. */
  private failoverLogFor(shardId: ShardId, knownFailoverNumber: number | undefined): Buffer | undefined {
    if (knownFailoverNumber === undefined) return undefined;
    const { store } = this.deps;
    const log = store.failoverLogOf(shardId);
    return log.failoverNumberAt(store.revisionOf(shardId)) === knownFailoverNumber ? undefined : log.bytes;
  }

  private maxResponseBytesFor(request: ChangeFeedRequest): number {
    return Math.min(this.messageBytesAvailable(request), request.maxBytes || Number.POSITIVE_INFINITY);
  }

  private messageBytesAvailable({ shards }: ChangeFeedRequest): number {
    return this.deps.bus.maxPayloadBytes - responseOverheadBytes - notLedShardBytes * shards.length;
  }

  private changesOf(
    shard: ShardId,
    knownRevision: number,
    request: ChangeFeedRequest,
    bytesLeft: number,
  ): ShardChanges {
    const { store } = this.deps;
    const { bucketId, prefix = emptyBytes, isExact = false } = request;
    const revision = store.revisionOf(shard);
    const maxCount = supportsHasMore(request) ? maxChangesPerResponse : Number.POSITIVE_INFINITY;
    const changes =
      knownRevision < 0 ? [] : store.changesSince(shard, knownRevision, bucketId as BucketId, { prefix, isExact });
    if (changes === undefined) return { shard, revision, isForgotten: true, changes: [] };
    const header = { shard, revision, isForgotten: false };
    const capacityBytes = this.messageBytesAvailable(request);
    const convert = (change: ChangeRingEntry): ShardChange =>
      omitOversizedValue(capacityBytes, this.toWireChange(change));
    return takeChangesThatFit(header, this.filterOwnKeys(shard, changes), convert, bytesLeft, maxCount);
  }

  /**
   * Converts a change for the response. A value missing from the change buffer is taken from the value cache, unless
   * the key has changed again. In that case the later change is reported too.
   */
  private toWireChange(change: ChangeRingEntry): ShardChange {
    const converted = wireChange(change);
    if (!converted.lacksValue) return converted;
    const cachedEntry = this.deps.store.getCached(change.bucketId, change.key, 0);
    if (typeof cachedEntry !== 'object' || cachedEntry.value?.revision !== change.revision) return converted;
    const { value } = cachedEntry.value;
    return value.length > maxValueBytes ? converted : { ...converted, value: Buffer.from(value), lacksValue: false };
  }

  private queueRemovalsRead(request: ChangeFeedRequest, respond: RespondWithChanges): void {
    this.removalReads.add({
      deadlineMs: this.deps.clock.nowMs() + removalsTimeoutMs,
      run: (turn) => void this.sendRemovals(request, respond).finally(() => turn.end()),
      refuse: () => this.refuse(respond),
    });
  }

  private async sendRemovals(request: ChangeFeedRequest, respond: RespondWithChanges): Promise<void> {
    const { shards, since, bucketId, isOver } = request;
    const shardId = shards[0] as ShardId;
    if (this.ledGroup(shardId) === undefined) {
      respond({ shards: [], notLed: [shardId], leaders: [''] });
      return;
    }
    const { store, clock } = this.deps;
    const newestRevision = store.revisionOf(shardId);
    try {
      const knownRevision = (since[0] ?? 1) - 1;
      const removals = isOver
        ? await store.expiredSince(shardId, bucketId as BucketId, knownRevision, clock.wallMs())
        : await store.removalsSince(shardId, knownRevision, maxRemovalsPerResponse);
      if (!this.hasRequestedRange(shardId, request)) {
        respond({ shards: [], notLed: [shardId], leaders: [''] });
        return;
      }
      const lastRevision = removals?.at(-1)?.revision ?? newestRevision;
      const coveredRevision =
        (removals?.length ?? 0) < maxRemovalsPerResponse ? Math.max(newestRevision, lastRevision) : lastRevision;
      // Revision 0 ends a listing of all records. A shard that has never had one would refuse any later position.
      const revision = knownRevision < 0 && removals?.length === 0 ? 0 : coveredRevision;
      const bucketRemovals = [...this.filterOwnKeys(shardId, removals ?? [])].filter(
        (removal) => removal.bucketId === bucketId,
      );
      const header = { shard: shardId, revision, isForgotten: removals === undefined };
      respond({
        shards: [takeChangesThatFit(header, bucketRemovals, wireRemoval, this.maxResponseBytesFor(request))],
        notLed: [],
        leaders: [],
      });
    } catch (error) {
      // If the state is unreadable here, another replica will lead soon.
      this.deps.logger.warn(
        { shardId, error: String(error) },
        `could not read the deleted keys for a watch, which will retry: ${fileErrorAdvice(error, 'check the disk if this recurs')}`,
      );
      respond({ shards: [], notLed: [shardId], leaders: [''] });
    }
  }
}

const createPoll = (request: ChangeFeedRequest, dueMs: number, respond: RespondWithChanges): ChangePoll => ({
  request,
  dueMs,
  respond,
  bucketId: request.bucketId as BucketId,
  checkedRevisions: new Map(
    (request.shards as ShardId[]).map((shard, position) => [shard, (request.since[position] ?? 0) - 1]),
  ),
  hasUpdates: false,
});
