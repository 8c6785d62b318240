/**
 * Reads ordered buckets for this node's watchers and JetStream clients: from the bucket's feed where it reaches, and
 * otherwise from the leader.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import { noClaim, positionAfter, type VersionPage, type VersionQuery } from '../../../protocol/wire/index.js';
import type { Selection } from '../prefix-index.js';
import { backfillKind, type ReadAdmission } from '../read-admission.js';
import { OrderedFeed } from './ordered-feed.js';
import { everyKey, type OrderedBucket, VersionRequests, type VersionRequestsParts } from './version-requests.js';

/** A query for all retained versions, from which others are derived. */
export const retainedVersions: VersionQuery = {
  ...noClaim,
  after: 0,
  retainedUpTo: Number.MAX_SAFE_INTEGER,
  isNewestOnly: false,
  withoutValues: false,
  maxCount: 4096,
};

export type Following = {
  /** The page must reflect everything that was committed before the call. */
  readonly isFresh: boolean;
  /** How long to wait for a change if the reader has caught up and there is none. */
  readonly waitMs: number;
  /** How long to try to reach the leader. */
  readonly timeoutMs: number;
  readonly turns?: ReadAdmission;
};

const outlineTimeoutMs = 5000;
const maxBytesOfFeed = 1024 * 1024;
const maxBytesOfFeeds = 8 * 1024 * 1024;

export class OrderedReads {
  private readonly requests: VersionRequests;
  private readonly feeds = new Map<BucketId, OrderedFeed>();
  /** A linearizable read of one page. */
  readonly read: VersionRequests['read'] = (...asked) => this.requests.read(...asked);

  constructor(private readonly parts: VersionRequestsParts) {
    this.requests = new VersionRequests(parts);
  }

  get waiting(): number {
    let waiting = 0;
    for (const feed of this.feeds.values()) waiting += feed.waiting;
    return waiting;
  }

  /** A linearizable read of one page of the retained versions after a revision, without their values. */
  outline(bucket: OrderedBucket, after: number): Promise<VersionPage> {
    const query = { ...retainedVersions, after, withoutValues: true };
    return this.read(bucket, everyKey, query, outlineTimeoutMs);
  }

  /** The next page of a reader that follows the bucket. It may have values even if the query wants none. */
  async follow(bucket: OrderedBucket, selection: Selection, asked: VersionQuery, how: Following): Promise<VersionPage> {
    const { clock, check } = this.parts;
    const endsMs = clock.nowMs() + how.waitMs;
    const request = how.turns?.request;
    let query = asked;
    for (let isFresh = how.isFresh; ; isFresh = false) {
      check(bucket);
      const isLive = !isFresh && query.after >= query.retainedUpTo;
      let page = isLive ? this.feeds.get(bucket.id)?.pageAfter(query, selection) : undefined;
      if (page === undefined) {
        await how.turns?.take(query.after < query.retainedUpTo ? backfillKind(selection) : 'changes');
        page = await this.read(bucket, selection, query, how.timeoutMs);
      }
      const mayLackRemoval =
        (!page.isComplete && page.head.droppedUpTo > query.after) || page.head.vanishedAt > query.shardRevision;
      const isQuiet =
        page.versions.length === 0 && page.upTo === page.head.revision && !page.isDiverged && !mayLackRemoval;
      if (!isQuiet || clock.nowMs() >= endsMs || request?.isCancelled === true) return page;
      how.turns?.release();
      check(bucket);
      query = { ...query, ...positionAfter(page) };
      const feed = this.feedOf(bucket, page);
      if (feed.isPast(query)) continue;
      const quiet = await feed.wait(selection, endsMs - clock.nowMs(), request);
      if (quiet.after >= query.after && quiet.shardRevision >= query.shardRevision) query = { ...query, ...quiet };
    }
  }

  private feedOf(bucket: OrderedBucket, last: VersionPage): OrderedFeed {
    let feed = this.feeds.get(bucket.id);
    if (feed === undefined) {
      const maxBytes = (): number => Math.min(maxBytesOfFeed, maxBytesOfFeeds / this.feeds.size);
      const onStop = (): void => void this.feeds.delete(bucket.id);
      feed = new OrderedFeed({ clock: this.parts.clock, requests: this.requests, bucket, maxBytes, onStop }, last);
      this.feeds.set(bucket.id, feed);
    }
    return feed;
  }

  shardOf(bucket: OrderedBucket): ShardId {
    return this.requests.shardOf(bucket);
  }

  onLeader(shardId: ShardId): void {
    for (const feed of this.feeds.values()) if (this.requests.shardOf(feed.bucket) === shardId) feed.pollAgain();
  }

  /** Stops the feeds of these buckets. Their waiting readers get the error of `check`. */
  release(isEnded: (bucket: OrderedBucket) => boolean): void {
    for (const feed of [...this.feeds.values()]) if (isEnded(feed.bucket)) feed.stop();
  }
}
