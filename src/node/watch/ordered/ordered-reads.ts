/**
 * Reads ordered buckets for this node's watchers and JetStream clients: from the bucket's feed where it reaches, and
 * otherwise from the leader.
 */
import { type BucketId, defaultWorkLimits, type ShardId, WorkQueue } from '../../../base/index.js';
import { noHistoryClaim, positionAfter, type VersionPage, type VersionQuery } from '../../../protocol/wire/index.js';
import type { KeySelection } from '../prefix-index.js';
import { backfillReadKind, type ReadAdmission } from '../read-admission.js';
import { OrderedFeed } from './ordered-feed.js';
import { allKeysSelection, type OrderedBucket, VersionRequests, type VersionRequestsDeps } from './version-requests.js';

/** A query for all retained versions, from which others are derived. */
export const retainedVersionsQuery: VersionQuery = {
  ...noHistoryClaim,
  after: 0,
  retainedUpTo: Number.MAX_SAFE_INTEGER,
  isNewestOnly: false,
  withoutValues: false,
  maxCount: 4096,
};

export type FollowOptions = {
  /** The page must reflect everything that was committed before the call. */
  readonly isFresh: boolean;
  /** How long to wait for a change if the reader has caught up and there is none. */
  readonly waitMs: number;
  /** How long to try to reach the leader. */
  readonly timeoutMs: number;
  readonly readAdmission?: ReadAdmission;
};

const outlineTimeoutMs = 5000;
const maxBytesPerFeed = 1024 * 1024;
const maxTotalFeedBytes = 8 * 1024 * 1024;
/**
 * The pages of consumers' listings wait on this node. In the leader's queue they would crowd out the reads that a client's
 * request waits for, such as the opening of the next consumer.
 */
const listingLimits = { ...defaultWorkLimits, maxWaiting: 20_000, maxWaitMs: 30_000 };

export class OrderedReads {
  private readonly requests: VersionRequests;
  private readonly feeds = new Map<BucketId, OrderedFeed>();
  private readonly listingQueues = new Map<ShardId, WorkQueue>();
  /** The pages of pins that are waiting or being read, by pin and position. */
  private readonly pinnedReads = new Map<string, Promise<VersionPage>>();
  /** A linearizable read of one page. */
  readonly read: VersionRequests['read'] = (...args) => this.requests.read(...args);

  constructor(private readonly deps: VersionRequestsDeps) {
    this.requests = new VersionRequests(deps);
  }

  get waitingCount(): number {
    let waitingCount = 0;
    for (const feed of this.feeds.values()) waitingCount += feed.waitingCount;
    return waitingCount;
  }

  /** A linearizable read of one page of the retained versions after a revision, without their values. */
  readWithoutValues(bucket: OrderedBucket, after: number): Promise<VersionPage> {
    const query = { ...retainedVersionsQuery, after, withoutValues: true };
    return this.read(bucket, allKeysSelection, query, outlineTimeoutMs);
  }

  /** The next page of a reader that follows the bucket. It may have values even if the query wants none. */
  async follow(
    bucket: OrderedBucket,
    selection: KeySelection,
    initialQuery: VersionQuery,
    options: FollowOptions,
  ): Promise<VersionPage> {
    const { clock, checkBucketWatchable } = this.deps;
    const deadlineMs = clock.nowMs() + options.waitMs;
    const request = options.readAdmission?.request;
    let query = initialQuery;
    for (let isFresh = options.isFresh; ; isFresh = false) {
      checkBucketWatchable(bucket);
      const isLive = !isFresh && query.after >= query.retainedUpTo;
      let page = isLive ? this.feeds.get(bucket.id)?.pageAfter(query, selection) : undefined;
      if (page === undefined) {
        await options.readAdmission?.acquire(
          query.after < query.retainedUpTo ? backfillReadKind(selection) : 'changes',
        );
        page = await (query.pin === undefined
          ? this.read(bucket, selection, query, options.timeoutMs)
          : this.readPinned(bucket, selection, query, options.timeoutMs));
      }
      const mayLackRemoval =
        (!page.isComplete && page.head.droppedUpTo > query.after) || page.head.vanishedAt > query.shardRevision;
      const hasNothingNew =
        page.versions.length === 0 && page.upTo === page.head.revision && !page.isDiverged && !mayLackRemoval;
      if (!hasNothingNew || clock.nowMs() >= deadlineMs || request?.isCancelled === true) return page;
      options.readAdmission?.releaseBeforeWaiting();
      checkBucketWatchable(bucket);
      query = { ...query, ...positionAfter(page) };
      const feed = this.getOrStartFeed(bucket, page);
      if (feed.hasUpdatesAfter(query)) continue;
      const quietPosition = await feed.wait(selection, deadlineMs - clock.nowMs(), request);
      if (quietPosition.after >= query.after && quietPosition.shardRevision >= query.shardRevision)
        query = { ...query, ...quietPosition };
    }
  }

  /** The readers of one pin have the same selection and query, so those at the same position share a page. */
  private readPinned(
    bucket: OrderedBucket,
    selection: KeySelection,
    query: VersionQuery,
    timeoutMs: number,
  ): Promise<VersionPage> {
    const [key, shardId] = [`${query.pin} ${query.after}`, this.shardOf(bucket)];
    const queue = this.listingQueues.get(shardId) ?? new WorkQueue(this.deps.clock, 'listings', listingLimits);
    this.listingQueues.set(shardId, queue);
    const page =
      this.pinnedReads.get(key) ??
      queue
        .run(Number.POSITIVE_INFINITY, () => this.read(bucket, selection, query, timeoutMs))
        .finally(() => this.pinnedReads.delete(key));
    this.pinnedReads.set(key, page);
    return page;
  }

  private getOrStartFeed(bucket: OrderedBucket, lastPage: VersionPage): OrderedFeed {
    let feed = this.feeds.get(bucket.id);
    if (feed === undefined) {
      const maxBytes = (): number => Math.min(maxBytesPerFeed, maxTotalFeedBytes / this.feeds.size);
      const onStop = (): void => void this.feeds.delete(bucket.id);
      const currentShard = (): ShardId => this.shardOf(bucket);
      feed = new OrderedFeed({ ...this.deps, bucket, currentShard, maxBytes, onStop }, lastPage);
      this.feeds.set(bucket.id, feed);
    }
    return feed;
  }

  shardOf(bucket: OrderedBucket): ShardId {
    return this.requests.shardOf(bucket);
  }

  onLeaderChange(shardId: ShardId): void {
    for (const feed of this.feeds.values()) feed.onLeaderChange(shardId);
  }

  /** Stops the feeds of these buckets. Their waiting readers get the error of `checkBucketWatchable`. */
  stopFeedsWhere(isEnded: (bucket: OrderedBucket) => boolean): void {
    for (const feed of [...this.feeds.values()]) if (isEnded(feed.bucket)) feed.stop();
  }
}
