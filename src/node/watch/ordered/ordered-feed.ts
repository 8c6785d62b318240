/**
 * Follows one ordered bucket for all its watchers on this node, with one request at the leader, which pushes each version.
 *
 * Invariants:
 * 1. The feed serves only a reader whose claim it has seen to be part of its own history.
 * 2. It stops when it cannot be sure to have every marker, or has lost the leader. Its readers then ask the leader.
 */
import { type Clock, pause, type Timer } from '../../../base/index.js';
import { hasUpdates, positionAfter, type VersionPage, type VersionPosition } from '../../../protocol/wire/index.js';
import { VersionTail } from '../../../storage/state-machine/index.js';
import { isSelected, type KeySelection, PrefixIndex } from '../prefix-index.js';
import type { HeldRequest } from '../read-admission.js';
import { idleFeedLifetimeMs, maxUnusedFeedResponses } from '../watch-source.js';
import { allKeysSelection, type OrderedBucket, retryDelayMs, type VersionRequests } from './version-requests.js';

export type OrderedFeedDeps = {
  readonly clock: Clock;
  readonly requests: VersionRequests;
  readonly bucket: OrderedBucket;
  /** The memory for the feed's recent versions. */
  readonly maxBytes: () => number;
  readonly onStop: () => void;
};

type FeedWaiter = {
  readonly selection: KeySelection;
  readonly timer: Timer;
  readonly wake: (quietPosition: VersionPosition) => void;
};

/** Short, because a leader that is cut off shows only when a poll times out. */
const pollWaitMs = 1000;
const maxSilenceMs = 1000;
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
  private readonly waiters = new PrefixIndex<FeedWaiter>();
  /** For the latest failover numbers, the highest shard revision that is known to belong to this history. */
  private readonly revisionByFailover = new Map<number, number>();
  private lastUsedMs: number;
  private pagesSinceLastUse = 0;
  /** Identifies the poll loop that counts. */
  private pollGeneration = 0;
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
    this.restartPoll();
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
      const waiter: FeedWaiter = { selection, wake, timer: this.deps.clock.after(waitMs, () => this.wake(waiter)) };
      this.waiters.add(selection, waiter);
      if (request !== undefined) request.onCancel = () => this.wake(waiter);
    });
  }

  private wake(waiter: FeedWaiter): void {
    if (!this.waiters.all.has(waiter)) return;
    waiter.timer.cancel();
    this.waiters.remove(waiter.selection, waiter);
    waiter.wake(positionAfter(this.lastPage));
  }

  private wakeAll(): void {
    for (const waiter of [...this.waiters.all]) this.wake(waiter);
  }

  /** Abandons the poll in flight, which may wait at a former leader. */
  restartPoll(): void {
    void this.poll(++this.pollGeneration);
  }

  private async poll(pollGeneration: number): Promise<void> {
    const { clock, requests, bucket } = this.deps;
    const isCurrentPoll = (): boolean => pollGeneration === this.pollGeneration && !this.isStopped;
    let lastResponseMs = clock.nowMs();
    const onPage = (page: VersionPage): void => {
      if (!isCurrentPoll()) return;
      lastResponseMs = clock.nowMs();
      const lacksMarker = !page.isComplete && page.head.droppedUpTo > this.lastPage.upTo;
      if (page.isDiverged || lacksMarker || this.isUnused(lastResponseMs)) this.stop();
      else this.applyPage(page);
    };
    while (isCurrentPoll()) {
      const query = { ...positionAfter(this.lastPage), retainedUpTo: 0, isNewestOnly: false, withoutValues: false };
      const page = await requests.send(
        bucket,
        allKeysSelection,
        { ...query, maxCount: pageLimits.maxCount },
        pollWaitMs,
        onPage,
      );
      if (page !== undefined) onPage(page);
      else if (!isCurrentPoll()) return;
      else if (clock.nowMs() - lastResponseMs > pollWaitMs + maxSilenceMs) this.stop();
      else await pause(clock, retryDelayMs);
    }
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
      for (const waiter of [...this.waiters.watchesMatching(version.key)]) {
        if (waiter.selection.filter?.matches(version.key) !== false) this.wake(waiter);
      }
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
    this.deps.onStop();
    this.wakeAll();
  }
}
