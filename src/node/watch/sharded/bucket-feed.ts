/**
 * The change feed of one bucket, on a node that has watchers of it. All those watchers share its subscriptions
 * (`leader-feed.ts`), on which each leader pushes a change in the turn in which it applies it.
 *
 * Invariants:
 * 1. Once a shard is known, every change up to its `revision` has been passed to `onChange` in order, or `onGap` has
 *    reported the missing ones.
 * 2. A revision never decreases. If a shard's revision goes back or its history diverges, the feed stops accepting
 *    changes and calls `onRewound`.
 * 3. When contact with a shard's leader is lost, `onGap` is called too.
 */
import type { BucketId, NodeId, ShardId } from '../../../base/index.js';
import { type ChangesQuery, FailoverLog, type ShardChange, type ShardChanges } from '../../../protocol/wire/index.js';
import type { ChangeRingEntry } from '../../../storage/state-machine/index.js';
import { LeaderFeed, type LeaderFeedDeps } from '../leader-feed.js';
import { changesAfter, emptyRecentChanges, type RecentChanges, type RecentShardChanges } from './recent-changes.js';

export type ShardFeed = {
  readonly shardId: ShardId;
  revision: number;
  /** False until the first response from the shard's leader has set `revision`. */
  isRevisionKnown: boolean;
  /** The shard's recent changes. They start afresh after a gap. */
  recentChanges: RecentShardChanges;
  /** The shard's failover log, as of `revision` or later. */
  failoverLog: FailoverLog;
  /** When a resume token was first found to be ahead of `revision`. */
  tokenAheadSinceMs: number | undefined;
};

export type BucketFeedDeps = Pick<LeaderFeedDeps<ChangesQuery>, 'clock' | 'changeRequests' | 'leaders'> & {
  readonly bucketId: BucketId;
  /** In ring order. */
  readonly shards: readonly ShardId[];
  /** The node's cache of recent changes. */
  readonly recentChanges: RecentChanges;
  readonly onChange: (shard: ShardFeed, change: ChangeRingEntry) => void;
  /** Called when the feed may lack changes after revision `knownRevision`. */
  readonly onGap: (shard: ShardFeed, knownRevision: number) => void;
  /** Called when the feed's state belongs to a history that a shard no longer has. */
  readonly onRewound: () => void;
};

export class BucketFeed {
  readonly shards: readonly ShardFeed[];
  private readonly shardsById: ReadonlyMap<ShardId, ShardFeed>;
  readonly leaderFeed: LeaderFeed<ChangesQuery>;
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
      recentChanges: emptyRecentChanges(0),
      failoverLog: FailoverLog.initial,
      tokenAheadSinceMs: undefined,
    }));
    this.shardsById = new Map(this.shards.map((shard) => [shard.shardId, shard]));
    this.leaderFeed = new LeaderFeed({
      ...deps,
      shardIds: deps.shards,
      queryFor: (shardIds, waitMs) => this.queryFor(shardIds, waitMs),
      onResponse: (query, response) => {
        this.applyResponse(query, response?.shards);
        this.notifyUpdate();
        return true;
      },
      onContactLost: (shardId) => {
        const shard = this.shardOf(shardId);
        deps.onGap(shard, shard.revision);
        this.notifyUpdate();
      },
    });
  }

  stop(): void {
    this.leaderFeed.stop();
    this.notifyUpdate();
  }

  shardOf(shardId: ShardId): ShardFeed {
    return this.shardsById.get(shardId) as ShardFeed;
  }

  /** A request for a shard without a known revision must not become a stream, whose responses would not continue it. */
  private queryFor(shardIds: readonly ShardId[], waitMs: number): ChangesQuery {
    const shards = shardIds.map((shardId) => this.shardOf(shardId));
    return {
      type: 'changes',
      bucketId: this.deps.bucketId,
      shardCount: this.shards.length,
      shards: shardIds,
      since: shards.map(({ isRevisionKnown, revision }) => (isRevisionKnown ? revision + 1 : 0)),
      failoverNumbers: shards.map(failoverNumberOf),
      waitMs: shards.every(({ isRevisionKnown }) => isRevisionKnown) ? waitMs : 0,
      isFresh: false,
    };
  }

  private notifyUpdate(): void {
    this.updateCount++;
    if (this.updateWaiters.length > 0) for (const resolve of this.updateWaiters.splice(0)) resolve();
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
  isInContact(shard: ShardFeed, nowMs = this.deps.clock.nowMs()): boolean {
    return shard.isRevisionKnown && !this.isRewound && !this.leaderFeed.isContactLost(shard.shardId, nowMs);
  }

  isLeaderContactLost({ shardId }: ShardFeed): boolean {
    return this.leaderFeed.isContactLost(shardId, this.deps.clock.nowMs());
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
    const { leaders, changeRequests } = this.deps;
    const unconfirmedShards = new Set(shards);
    const confirmAt = async (node: NodeId, shardIds: readonly ShardId[]): Promise<void> => {
      const query = { ...this.queryFor(shardIds, 0), isFresh: true };
      const response = await changeRequests.send(node, query);
      leaders.recordResponse(node, shardIds, response);
      for (const shard of this.applyResponse(query, response?.shards)) unconfirmedShards.delete(shard);
    };
    const shardsByNode = leaders.groupByNodeToAsk(shards.map(({ shardId }) => shardId));
    await Promise.all([...shardsByNode].map(([node, shardIds]) => confirmAt(node, shardIds)));
    return [...unconfirmedShards];
  }

  /** Applies a response. Returns the shards of which the feed then has everything that the leader had. */
  private applyResponse(
    { shards, since, isFresh }: ChangesQuery,
    shardChanges: readonly ShardChanges[] = [],
  ): readonly ShardFeed[] {
    const laggingShards: ShardFeed[] = [];
    const completeShards: ShardFeed[] = [];
    for (const reportedChanges of shardChanges) {
      const shard = this.shardsById.get(reportedChanges.shard as ShardId);
      if (shard === undefined) continue;
      const knownRevision = (since[shards.indexOf(shard.shardId)] as number) - 1;
      if (reportedChanges.revision < knownRevision) laggingShards.push(shard);
      // The response to a request that was sent before the shard's revision was known would leave a gap.
      const isContiguous = !shard.isRevisionKnown || knownRevision >= 0;
      if (isContiguous) this.applyShardChanges(shard, reportedChanges);
      if ((isContiguous || reportedChanges.revision <= shard.revision) && reportedChanges.hasMore !== true)
        completeShards.push(shard);
    }
    // A leader is behind the feed. A new leader may not have applied everything yet, so only a confirmed one proves a
    // rollback.
    if (laggingShards.length > 0 && isFresh) this.markRewound();
    else if (laggingShards.length > 0) void this.confirmWithLeaders(laggingShards);
    return completeShards;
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
    shard.revision = revision;
    if (isForgotten) {
      shard.recentChanges = emptyRecentChanges(revision);
      this.deps.onGap(shard, knownRevision);
      return;
    }
    for (const reportedChange of changes) {
      if (reportedChange.revision <= knownRevision) continue;
      const change = toChangeRingEntry(reportedChange);
      this.deps.recentChanges.add(shard.recentChanges, change);
      this.deps.onChange(shard, change);
    }
  }
}

/** The failover number of the feed's revision. A revision whose span has left the log cannot be proven under any number. */
export const failoverNumberOf = ({ failoverLog, revision }: ShardFeed): number =>
  failoverLog.failoverNumberAt(revision) ?? 0;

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
