/**
 * Follows one ordered bucket for all its watchers on this node, with one subscription at the leader (`leader-feed.ts`).
 *
 * Invariants:
 * 1. The feed serves only a reader whose claim it has seen to be part of its own history.
 * 2. It stops when it cannot be sure to have every version, or has lost the leader. Its readers then ask the leader.
 */
import type { ShardId } from '../../../base/index.js';
import {
  type ChangeFeedResponse,
  hasUpdates,
  positionAfter,
  type VersionPage,
  type VersionPosition,
  type VersionsQuery,
} from '../../../protocol/wire/index.js';
import { VersionTail } from '../../../storage/state-machine/index.js';
import { LeaderFeed, type LeaderFeedDeps } from '../leader-feed.js';
import { isSelected, type KeySelection } from '../prefix-index.js';
import type { HeldRequest } from '../read-admission.js';
import { type Waiter, Waiters } from '../waiters.js';
import { idleFeedLifetimeMs, maxUnusedFeedResponses } from '../watch-source.js';
import { gapIn } from './revision-gaps.js';
import { allKeysSelection, type OrderedBucket, scopeOf } from './version-requests.js';

export type OrderedFeedDeps = Pick<LeaderFeedDeps<VersionsQuery>, 'clock' | 'changeRequests' | 'leaders'> & {
  readonly bucket: OrderedBucket;
  /** The bucket's shard in the current map. */
  readonly currentShard: () => ShardId;
  /** The memory for the feed's recent versions. */
  readonly maxBytes: () => number;
  readonly onStop: () => void;
};

type FeedWaiter = Waiter & { readonly wake: (quietPosition: VersionPosition) => void };

const pageLimits = { maxBytes: 256 * 1024, maxCount: 4096 };
const maxFailoverNumbers = 16;

/**
 * While the feed lags, it reports its own end as the head, so that its readers wait instead of asking again at once. That
 * includes a value that vanished while the page was read.
 */
const withHeadAtPageEnd = (page: VersionPage): VersionPage => ({
  ...page,
  versions: [],
  isComplete: true,
  firstHead: page.upTo,
  head: { ...page.head, revision: page.upTo, vanishedAt: Math.min(page.head.vanishedAt, page.shardRevision) },
});

export class OrderedFeed {
  private readonly recentVersions: VersionTail;
  private readonly waiters: Waiters<FeedWaiter>;
  private shardId: ShardId;
  private leaderFeed: LeaderFeed<VersionsQuery>;
  /** For the latest failover numbers, the highest shard revision that is known to belong to this history. */
  private readonly revisionByFailover = new Map<number, number>();
  private lastUsedMs: number;
  private pagesSinceLastUse = 0;
  /** Only the responses to the latest request continue `lastPage`. */
  private latestQuery: VersionsQuery | undefined;
  private isStopped = false;

  /** Starts after the page `lastPage`. */
  constructor(
    private readonly deps: OrderedFeedDeps,
    private lastPage: VersionPage,
  ) {
    this.lastPage = withHeadAtPageEnd(lastPage);
    this.recentVersions = new VersionTail(lastPage.upTo);
    this.revisionByFailover.set(lastPage.failoverNumber, lastPage.shardRevision);
    this.lastUsedMs = deps.clock.nowMs();
    this.waiters = new Waiters(deps.clock, (waiter) => this.wake(waiter));
    this.shardId = deps.currentShard();
    this.leaderFeed = this.startLeaderFeed();
  }

  get bucket(): OrderedBucket {
    return this.deps.bucket;
  }

  get waitingCount(): number {
    return this.waiters.all.size;
  }

  /** Whether the feed knows more than a reader at this position. */
  hasUpdatesAfter(position: VersionPosition): boolean {
    return hasUpdates(this.lastPage.head, position);
  }

  /** The selected versions after the position. Undefined if only the leader can tell. */
  pageAfter(
    { after, shardRevision, failoverNumber }: VersionPosition,
    selection: KeySelection,
  ): VersionPage | undefined {
    this.lastUsedMs = this.deps.clock.nowMs();
    this.pagesSinceLastUse = 0;
    const { lastPage } = this;
    const provenUpTo =
      failoverNumber === 0 ? lastPage.shardRevision : (this.revisionByFailover.get(failoverNumber) ?? -1);
    if (after > lastPage.upTo || shardRevision > provenUpTo) return undefined;
    const tailPage = this.recentVersions.versionsAfter(after, (key) => isSelected(selection, key), pageLimits);
    return (
      tailPage && { ...lastPage, versions: tailPage.versions, upTo: tailPage.truncatedAtRevision ?? lastPage.upTo }
    );
  }

  /**
   * Resolves at the next change of a selected key, after `waitMs`, or when the feed stops. No selected key has changed
   * between the feed's position at the call and the position that it resolves with.
   */
  wait(selection: KeySelection, waitMs: number, request?: HeldRequest): Promise<VersionPosition> {
    return new Promise((wake) => {
      const waiter = { selection, filter: selection.filter, deadlineMs: this.deps.clock.nowMs() + waitMs, wake };
      this.waiters.add(waiter);
      this.waiters.checkDeadlinesAt(waiter.deadlineMs);
      if (request !== undefined) request.onCancel = () => this.wake(waiter);
    });
  }

  private wake(waiter: FeedWaiter): void {
    if (!this.waiters.all.has(waiter)) return;
    this.waiters.remove(waiter);
    waiter.wake(positionAfter(this.lastPage));
  }

  private wakeAll(): void {
    for (const waiter of [...this.waiters.all]) this.wake(waiter);
  }

  onLeaderChange(shardId: ShardId): void {
    this.leaderFeed.onLeaderChange(shardId);
  }

  private startLeaderFeed(): LeaderFeed<VersionsQuery> {
    return new LeaderFeed({
      ...this.deps,
      shardIds: [this.shardId],
      queryFor: (_, waitMs) => this.nextQuery(waitMs),
      onResponse: (query, response) => query !== this.latestQuery || this.onResponse(response),
      onContactLost: () => this.stop(),
    });
  }

  /** A split may have moved the bucket. Its revisions go on in the new shard. */
  private followSplit(): void {
    const shardId = this.deps.currentShard();
    if (shardId === this.shardId) return;
    this.leaderFeed.stop();
    this.shardId = shardId;
    this.leaderFeed = this.startLeaderFeed();
  }

  private nextQuery(waitMs: number): VersionsQuery {
    const everyVersion = { retainedUpTo: 0, isNewestOnly: false, withoutValues: false, maxCount: pageLimits.maxCount };
    const versions = { ...positionAfter(this.lastPage), ...everyVersion };
    this.latestQuery = { ...scopeOf(this.bucket, this.shardId, allKeysSelection), versions, waitMs, isFresh: false };
    return this.latestQuery;
  }

  /** Returns false if the response has neither a page nor a redirection. */
  private onResponse(response: ChangeFeedResponse | undefined): boolean {
    const page = response?.versions;
    if (!page) {
      this.followSplit();
      return response !== undefined && response.notLed.length > 0;
    }
    const range = { after: this.lastPage.upTo, upTo: page.upTo };
    const lacksVersion = !page.isComplete && (page.head.droppedUpTo > range.after || gapIn(page, range) !== undefined);
    if (page.isDiverged || lacksVersion || this.isUnused(this.deps.clock.nowMs())) this.stop();
    else this.applyPage(page);
    return true;
  }

  /** Called for each page. */
  private isUnused(nowMs: number): boolean {
    if (this.waitingCount > 0) return false;
    return nowMs - this.lastUsedMs > idleFeedLifetimeMs || ++this.pagesSinceLastUse > maxUnusedFeedResponses;
  }

  private applyPage(page: VersionPage): void {
    const { recentVersions, revisionByFailover } = this;
    // Trimmed first, so that the watchers that this page wakes find all of it.
    recentVersions.trim(this.deps.maxBytes());
    for (const version of page.versions) {
      recentVersions.add(version);
      for (const waiter of this.waiters.matching(version.key)) this.wake(waiter);
    }
    if (page.head.vanishedAt > this.lastPage.shardRevision) this.wakeAll();
    this.lastPage = withHeadAtPageEnd(page);
    revisionByFailover.set(page.failoverNumber, page.shardRevision);
    if (revisionByFailover.size > maxFailoverNumbers)
      revisionByFailover.delete(revisionByFailover.keys().next().value as number);
  }

  /** Idempotent. */
  stop(): void {
    if (this.isStopped) return;
    this.isStopped = true;
    this.leaderFeed.stop();
    this.deps.onStop();
    this.wakeAll();
  }
}
