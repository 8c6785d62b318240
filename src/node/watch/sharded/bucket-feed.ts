/**
 * The change feed of one bucket, on a node that has watchers of it. On behalf of all those watchers, it keeps one request
 * open at each node that leads some of the shards. That leader pushes each change in the turn in which it applies it.
 *
 * Invariants:
 * 1. Once a shard is known, every change up to its `revision` has been passed to `onChanges` in order, or `onGap` has
 *    reported the missing ones.
 * 2. A revision never decreases. If a shard's revision goes back or its history diverges, the feed stops accepting
 *    changes and calls `onRewound`.
 * 3. When contact with a shard's leader is lost, `onLeaderContactLost` is called.
 */
import type { BucketId, Clock, NodeId, ShardId, Timer } from '../../../base/index.js';
import {
  type ChangeFeedRequest,
  type ChangeFeedResponse,
  FailoverLog,
  type ShardChange,
  type ShardChanges,
} from '../../../protocol/wire/index.js';
import type { ChangeRingEntry } from '../../../storage/state-machine/index.js';
import type { ChangeRequests } from '../change-requests.js';
import type { LeaderResolver } from '../leader-resolver.js';
import { changesAfter, emptyRecentChanges, type RecentChanges, type RecentShardChanges } from './recent-changes.js';

/** How long a leader holds a request. This also bounds the time to notice that the leader has died. */
const pollWaitMs = 1000;
/** The retry delay when no leader is known, or the leader does not respond. */
const retryDelayMs = 50;
/** A shard counts as lost after this long without a response from its leader, whatever happened to the requests. */
const maxSilenceMs = 2200;
/**
 * After a failed request, a shard counts as lost this much later. A leadership transfer takes less, and so does a retry
 * after one lost message.
 */
const lossGraceMs = 600;

export type ShardFeed = {
  readonly shardId: ShardId;
  revision: number;
  /** False until the first response from the shard's leader has set `revision`. */
  isRevisionKnown: boolean;
  /** From this time on the shard counts as lost: it may have changes that this node does not receive. */
  lostAtMs: number;
  /** The shard's recent changes. They start afresh after a gap. */
  recentChanges: RecentShardChanges;
  /** The shard's failover log, as of `revision` or later. */
  failoverLog: FailoverLog;
  /** When a resume token was first found to be ahead of `revision`. */
  tokenAheadSinceMs: number | undefined;
};

export type BucketFeedDeps = {
  readonly clock: Clock;
  readonly changeRequests: Pick<ChangeRequests, 'send'>;
  readonly leaders: LeaderResolver;
  readonly bucketId: BucketId;
  /** In ring order. */
  readonly shards: readonly ShardId[];
  /** The node's cache of recent changes. */
  readonly recentChanges: RecentChanges;
  readonly onChanges: (shard: ShardFeed, changes: readonly ChangeRingEntry[]) => void;
  /** Called when the changes after revision `knownRevision` are no longer in the leader's memory. */
  readonly onGap: (shard: ShardFeed, knownRevision: number) => void;
  /** Called when the feed's state belongs to a history that a shard no longer has. */
  readonly onRewound: () => void;
  readonly onLeaderContactLost: (shard: ShardFeed) => void;
};

export class BucketFeed {
  readonly shards: readonly ShardFeed[];
  private readonly shardsById: ReadonlyMap<ShardId, ShardFeed>;
  /** The latest request in flight to each node. The response to an older one is used too. */
  private readonly inFlightPollByNode = new Map<NodeId, { readonly shards: readonly ShardFeed[] }>();
  /** For each shard, the node that its request in flight went to. */
  private readonly nodeByShard = new Map<ShardFeed, NodeId>();
  /** The shards whose leader has changed since they were polled. */
  private readonly shardsWithNewLeader = new Set<ShardFeed>();
  private timer: Timer | undefined;
  /** Fires when the next shard would count as lost. */
  private lossTimer: { readonly atMs: number; readonly timer: Timer } | undefined;
  private lastLossCheckMs = Number.NEGATIVE_INFINITY;
  private isStopped = false;
  private updateWaiters: (() => void)[] = [];
  /** Counts the wake-ups of `waitForUpdate`: responses and lost shards. */
  updateCount = 0;
  /** See `onRewound`. */
  isRewound = false;

  constructor(private readonly deps: BucketFeedDeps) {
    this.shards = deps.shards.map((shardId) => ({
      shardId,
      revision: 0,
      isRevisionKnown: false,
      lostAtMs: deps.clock.nowMs() + lossGraceMs,
      recentChanges: emptyRecentChanges(0),
      failoverLog: FailoverLog.initial,
      tokenAheadSinceMs: undefined,
    }));
    this.shardsById = new Map(this.shards.map((shard) => [shard.shardId, shard]));
    this.scheduleLossCheck(deps.clock.nowMs() + lossGraceMs);
    this.pollLeaders();
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.lossTimer?.timer.cancel();
    this.notifyUpdate();
  }

  private notifyUpdate(): void {
    this.updateCount++;
    for (const resolve of this.updateWaiters.splice(0)) resolve();
  }

  /** Resolves when the feed's `updateCount` exceeds the given count, a shard is lost, or the timeout expires. */
  waitForUpdate(timeoutMs: number, updateCount = this.updateCount): Promise<void> {
    if (this.updateCount > updateCount) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.deps.clock.after(timeoutMs, resolve);
      this.updateWaiters.push(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  /** Whether the shard's leader has responded recently. */
  isInContact(shard: ShardFeed): boolean {
    return shard.isRevisionKnown && !this.isRewound && !this.isLeaderContactLost(shard);
  }

  isLeaderContactLost({ lostAtMs }: ShardFeed): boolean {
    return this.deps.clock.nowMs() >= lostAtMs;
  }

  private scheduleLossCheck(atMs: number): void {
    if (this.isStopped || atMs >= (this.lossTimer?.atMs ?? Number.POSITIVE_INFINITY)) return;
    const { clock } = this.deps;
    this.lossTimer?.timer.cancel();
    this.lossTimer = { atMs, timer: clock.after(Math.max(1, atMs - clock.nowMs()), () => this.reportLostShards()) };
  }

  private reportLostShards(): void {
    const nowMs = this.deps.clock.nowMs();
    const lostShards = this.shards.filter(({ lostAtMs }) => lostAtMs > this.lastLossCheckMs && lostAtMs <= nowMs);
    this.lastLossCheckMs = nowMs;
    this.lossTimer = undefined;
    for (const { lostAtMs } of this.shards) if (lostAtMs > nowMs) this.scheduleLossCheck(lostAtMs);
    for (const shard of lostShards) this.deps.onLeaderContactLost(shard);
    if (lostShards.length > 0) this.notifyUpdate();
  }

  private setLossDeadline(shard: ShardFeed, lostAtMs: number): void {
    shard.lostAtMs = lostAtMs;
    this.scheduleLossCheck(lostAtMs);
  }

  /** All changes of the bucket in the shard after `revision`, or undefined if some are no longer in memory. */
  changesSince(shard: ShardFeed, revision: number): readonly ChangeRingEntry[] | undefined {
    return changesAfter(shard.recentChanges, revision);
  }

  /**
   * Asks the leaders to confirm their leadership and send all changes up to now. Returns the shards for which that
   * failed: the leader was not confirmed, or the changes did not fit into one response.
   */
  async confirmWithLeaders(shards: readonly ShardFeed[]): Promise<readonly ShardFeed[]> {
    const { leaders, changeRequests, bucketId } = this.deps;
    const { byNode, shardsWithoutLeader: unconfirmedShards } = this.groupByLeader(shards);
    const confirmAt = async (node: NodeId, ledShards: readonly ShardFeed[]): Promise<void> => {
      const request = { ...requestFor(ledShards), waitMs: 0, isFresh: true, removals: false, isOver: false, bucketId };
      const response = await changeRequests.send(node, request);
      const confirmedIds = new Set(response?.shards.map(({ shard }) => shard));
      const missedShards = new Set(this.applyResponse(request, response?.shards));
      const truncatedIds = new Set(response?.shards.flatMap(({ shard, hasMore }) => (hasMore === true ? shard : [])));
      for (const shard of ledShards) if (truncatedIds.has(shard.shardId)) missedShards.add(shard);
      for (const shard of ledShards) {
        if (confirmedIds.has(shard.shardId) && !missedShards.has(shard)) continue;
        unconfirmedShards.push(shard);
        if (missedShards.has(shard)) continue;
        const notLedIndex = response?.notLed.indexOf(shard.shardId) ?? -1;
        leaders.recordNotLeader(
          shard.shardId,
          node,
          (response?.leaders[notLedIndex] || undefined) as NodeId | undefined,
        );
      }
    };
    await Promise.all([...byNode].map(([node, ledShards]) => confirmAt(node, ledShards)));
    return unconfirmedShards;
  }

  /** Groups shards by leader. `shardsWithoutLeader` are those without a known leader. */
  private groupByLeader(shards: readonly ShardFeed[]): {
    byNode: Map<NodeId, ShardFeed[]>;
    shardsWithoutLeader: ShardFeed[];
  } {
    const byNode = new Map<NodeId, ShardFeed[]>();
    const shardsWithoutLeader: ShardFeed[] = [];
    for (const shard of shards) {
      const node = this.deps.leaders.nodeToAskFor(shard.shardId);
      const ledShards = node === undefined ? shardsWithoutLeader : byNode.get(node);
      if (ledShards !== undefined) ledShards.push(shard);
      else byNode.set(node as NodeId, [shard]);
    }
    return { byNode, shardsWithoutLeader };
  }

  /**
   * Called when the shard has a new leader. The feed switches to it without waiting for the old leader's response,
   * which never comes if that node is dead.
   */
  onLeaderChange(shardId: ShardId): void {
    const shard = this.shardsById.get(shardId);
    if (shard === undefined || !this.nodeByShard.has(shard)) return;
    this.shardsWithNewLeader.add(shard);
    this.schedulePoll();
  }

  private pollLeaders(): void {
    if (this.isStopped) return;
    for (const shard of this.shardsWithNewLeader) {
      if (this.nodeByShard.get(shard) !== this.deps.leaders.nodeToAskFor(shard.shardId)) this.nodeByShard.delete(shard);
    }
    this.shardsWithNewLeader.clear();
    const { byNode, shardsWithoutLeader } = this.groupByLeader(
      this.shards.filter((shard) => !this.nodeByShard.has(shard)),
    );
    // The new request covers all shards that the node leads. Otherwise requests would multiply, each for fewer shards.
    for (const [node, shards] of byNode) void this.poll(node, [...this.shardsPolledAt(node), ...shards]);
    if (shardsWithoutLeader.length > 0) this.schedulePoll();
  }

  private shardsPolledAt(node: NodeId): readonly ShardFeed[] {
    return this.inFlightPollByNode.get(node)?.shards.filter((shard) => this.nodeByShard.get(shard) === node) ?? [];
  }

  private schedulePoll(): void {
    this.timer ??= this.deps.clock.after(retryDelayMs, () => {
      this.timer = undefined;
      this.pollLeaders();
    });
  }

  private async poll(node: NodeId, shards: readonly ShardFeed[]): Promise<void> {
    const { changeRequests, bucketId } = this.deps;
    const query = { shards };
    this.inFlightPollByNode.set(node, query);
    for (const shard of shards) this.nodeByShard.set(shard, node);
    // A leader that has been silent is asked to respond at once, which shows sooner whether it is alive.
    const request = {
      ...requestFor(shards),

      waitMs: shards.every((shard) => this.canLongPoll(shard)) ? pollWaitMs : 0,
      isFresh: false,
      removals: false,
      isOver: false,
      bucketId,
    };
    const onResponse = (response: ChangeFeedResponse): void => {
      this.applyResponse(request, response.shards);
      const contactUntilMs = this.deps.clock.nowMs() + maxSilenceMs;
      for (const shard of shards)
        if (!response.notLed.includes(shard.shardId)) this.setLossDeadline(shard, contactUntilMs);
    };
    const response = await changeRequests.send(node, request, (pushedResponse) => {
      if (this.isStopped) return;
      onResponse(pushedResponse);
      this.notifyUpdate();
    });
    if (this.isStopped) return;
    if (response !== undefined) onResponse(response);
    // If a later request to the node exists, it covers these shards too.
    const isLatestRequest = this.inFlightPollByNode.get(node) === query;
    if (isLatestRequest) {
      // Only the shards still assigned to this node count. The request's other shards have been requested from another
      // node meanwhile.
      const polledShards = this.shardsPolledAt(node);
      this.inFlightPollByNode.delete(node);
      this.updateLeaderHints(node, polledShards, response);
      for (const shard of polledShards) this.nodeByShard.delete(shard);
    }
    this.notifyUpdate();
    if (isLatestRequest) this.pollLeaders();
  }

  /** Whether a long poll would return before the shard counts as lost. */
  private canLongPoll({ isRevisionKnown, lostAtMs }: ShardFeed): boolean {
    return isRevisionKnown && lostAtMs - this.deps.clock.nowMs() > pollWaitMs + lossGraceMs / 2;
  }

  private updateLeaderHints(
    node: NodeId,
    shards: readonly ShardFeed[],
    response: { readonly notLed: readonly number[]; readonly leaders: readonly string[] } | undefined,
  ): void {
    const { leaders, clock } = this.deps;
    const nowMs = clock.nowMs();
    for (const shard of shards) {
      const notLedIndex = response === undefined ? -1 : response.notLed.indexOf(shard.shardId);
      if (response !== undefined && notLedIndex < 0) {
        leaders.recordLeader(shard.shardId, node);
        continue;
      }
      if (nowMs + lossGraceMs < shard.lostAtMs) this.setLossDeadline(shard, nowMs + lossGraceMs);
      leaders.recordNotLeader(shard.shardId, node, (response?.leaders[notLedIndex] || undefined) as NodeId | undefined);
    }
  }

  /**
   * Applies a response. Returns the shards for which it would leave a gap, because the request was sent before their
   * revision was known.
   */
  private applyResponse(
    { shards, since, isFresh }: Pick<ChangeFeedRequest, 'shards' | 'since' | 'isFresh'>,
    shardChanges: readonly ShardChanges[] = [],
  ): readonly ShardFeed[] {
    const laggingShards: ShardFeed[] = [];
    const missedShards = shardChanges.flatMap((reportedChanges) => {
      const shard = this.shardsById.get(reportedChanges.shard as ShardId);
      if (shard === undefined) return [];
      const knownRevision = (since[shards.indexOf(reportedChanges.shard)] as number) - 1;
      const isContiguous = !shard.isRevisionKnown || knownRevision >= 0;
      if (reportedChanges.revision < knownRevision) laggingShards.push(shard);
      if (isContiguous) this.applyShardChanges(shard, reportedChanges);
      return isContiguous || reportedChanges.revision <= shard.revision ? [] : [shard];
    });
    // A leader is behind the feed. A new leader may not have applied everything yet, so only a confirmed one proves a
    // rollback.
    if (laggingShards.length > 0 && isFresh) this.markRewound();
    else if (laggingShards.length > 0) void this.confirmWithLeaders(laggingShards);
    return missedShards;
  }

  private markRewound(): void {
    if (this.isRewound) return;
    this.isRewound = true;
    this.deps.onRewound();
  }

  /** Whether the failover log continues the history that the feed knows. */
  continuesHistory(shard: ShardFeed, log: FailoverLog): boolean {
    return (
      !shard.isRevisionKnown ||
      log.failoverNumberAt(shard.revision) === shard.failoverLog.failoverNumberAt(shard.revision)
    );
  }

  private applyShardChanges(shard: ShardFeed, { revision, isForgotten, changes, failoverLog }: ShardChanges): void {
    if (this.isRewound) return;
    if (failoverLog !== undefined && failoverLog.length > 0 && revision >= shard.revision) {
      const log = FailoverLog.decode(failoverLog);
      if (!this.continuesHistory(shard, log)) {
        this.markRewound();
        return;
      }
      shard.failoverLog = log;
    }
    if (revision > shard.revision) shard.tokenAheadSinceMs = undefined;
    if (!shard.isRevisionKnown) {
      shard.isRevisionKnown = true;
      shard.revision = revision;
      shard.recentChanges = emptyRecentChanges(revision);
      return;
    }
    if (revision <= shard.revision) return;
    const knownRevision = shard.revision;
    if (isForgotten) {
      shard.revision = revision;
      shard.recentChanges = emptyRecentChanges(revision);
      this.deps.onGap(shard, knownRevision);
      return;
    }
    const newChanges = changes.filter((change) => change.revision > knownRevision).map(toChangeRingEntry);
    for (const change of newChanges) this.deps.recentChanges.add(shard.recentChanges, change);
    shard.revision = revision;
    if (newChanges.length > 0) this.deps.onChanges(shard, newChanges);
  }
}

const requestFor = (shards: readonly ShardFeed[]): Pick<ChangeFeedRequest, 'shards' | 'since' | 'failoverNumbers'> => ({
  shards: shards.map(({ shardId }) => shardId),
  since: shards.map(({ isRevisionKnown, revision }) => (isRevisionKnown ? revision + 1 : 0)),
  failoverNumbers: shards.map(({ failoverLog, revision }) => failoverLog.failoverNumberAt(revision) ?? 0),
});

/** Copies the key and value, so that the change does not retain the whole message. */
export const toChangeRingEntry = ({
  revision,
  kind,
  bucketId,
  key,
  value,
  lacksValue,
  expiresAtMs,
  isLeased,
}: ShardChange): ChangeRingEntry => ({
  revision,
  kind,
  bucketId: bucketId as BucketId,
  key: Buffer.from(key),
  value: lacksValue ? undefined : Buffer.from(value),
  expiresAtMs,
  ...(isLeased === true && { isLeased }),
});
