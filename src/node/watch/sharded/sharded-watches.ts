/**
 * The watches of sharded buckets. Each watched bucket has one feed, which is stopped when it has had no watcher for a
 * while. Caught-up watchers wait in groups, and a group stays together for as long as its pages are pushed.
 */
import {
  type Clock,
  hasCode,
  type RingraftError,
  type ShardId,
  type Timer,
  unavailableCodes,
} from '../../../base/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { RouterParts } from '../../../router/index.js';
import type { ChangeRequests } from '../change-requests.js';
import type { LeaderResolver } from '../leader-resolver.js';
import type { PageServer } from '../page-server.js';
import { backfillReadKind } from '../read-admission.js';
import { selectionHashOf } from '../resume-token.js';
import {
  type CheckedWatchQuery,
  idleFeedLifetimeMs,
  type PageInProgress,
  type WatchSource,
  type WatchSourcePage,
  type WatchWaiter,
} from '../watch-source.js';
import { bucketRemovedError, type WatchedMap } from '../watched-map.js';
import { BucketWatch } from './bucket-watch.js';
import type { CursorQuery, WatchRequestDeps } from './cursor.js';
import { RecentChanges } from './recent-changes.js';
import { SharedValues } from './shared-values.js';
import { WatchRequest } from './watch-request.js';
import { type WakePositions, WatcherGroup } from './watcher-groups.js';

/** The cache of recent changes grows by `recentBytes` per watched bucket, for at most this many buckets. */
const maxBucketsGrowingCache = 4;
const defaultCacheBytesPerBucket = 1024 * 1024;
const sweepIntervalMs = 10_000;

export type ShardedWatchesDeps = {
  readonly clock: Clock;
  readonly cluster: string;
  readonly map: WatchedMap;
  readonly router: Pick<RouterParts, 'getMany' | 'scan'>;
  readonly changeRequests: Pick<ChangeRequests, 'send'>;
  readonly leaders: LeaderResolver;
  readonly pageServer: PageServer;
  /** The size of the cache of recent changes, per bucket. */
  readonly recentBytes?: number;
  /** Throws if the bucket was removed, or this node is stopping. */
  readonly checkBucketWatchable: (bucket: MapBucket) => void;
};

/** Where a page starts: at the token of a new request, or at the position of a group that was woken. */
type PageStart = Pick<
  CursorQuery,
  'since' | 'isFresh' | 'isFromNow' | 'isStrict' | 'foreignTokenReason' | 'hasHeartbeats' | 'wakePositions'
>;

export class ShardedWatches implements WatchSource {
  private readonly requestDepsByBucket = new Map<number, WatchRequestDeps>();
  private readonly recentChanges: RecentChanges;
  private readonly sharedValues: SharedValues;
  private sweepTimer: Timer | undefined;
  private isStopped = false;

  constructor(private readonly deps: ShardedWatchesDeps) {
    const { recentBytes = defaultCacheBytesPerBucket } = deps;
    this.recentChanges = new RecentChanges(
      () => recentBytes * Math.min(maxBucketsGrowingCache, this.requestDepsByBucket.size),
    );
    this.sharedValues = new SharedValues(deps.clock);
    this.scheduleIdleFeedSweep();
  }

  get waitingCount(): number {
    let waitingCount = 0;
    for (const { watch } of this.requestDepsByBucket.values()) waitingCount += watch.watcherGroups.size;
    return waitingCount;
  }

  watch(query: CheckedWatchQuery, waiter: WatchWaiter): void {
    const { bucket, selection, pageFormat, since, isFresh, isFromNow, isStrict, foreignTokenReason, hasHeartbeats } =
      query;
    const group = new WatcherGroup(selection, selectionHashOf(this.deps.cluster, selection), pageFormat, [waiter]);
    const start = { since, isFresh, isFromNow, isStrict, foreignTokenReason, hasHeartbeats, wakePositions: undefined };
    const buildPage = (page: PageInProgress) => this.buildPage(this.getOrStartBucketWatch(bucket), group, start, page);
    // A request without a token is a backfill. It waits for admission before it starts, because it then takes much less
    // memory while it waits.
    const buildWhenAdmitted = async (page: PageInProgress) => {
      await page.readAdmission.acquire(backfillReadKind(selection));
      this.deps.checkBucketWatchable(bucket);
      return buildPage(page);
    };
    void this.deps.pageServer.buildAndSendPage(
      group,
      since === undefined && isFromNow !== true ? buildWhenAdmitted : buildPage,
      waiter.responseSink,
    );
  }

  private catchUp(deps: WatchRequestDeps, group: WatcherGroup, wakePositions: WakePositions): void {
    const start = { since: undefined, isFresh: false, wakePositions };
    void this.deps.pageServer.buildAndSendPage(group, (page) => this.buildPage(deps, group, start, page));
  }

  private async buildPage(
    deps: WatchRequestDeps,
    group: WatcherGroup,
    start: PageStart,
    page: PageInProgress,
  ): Promise<WatchSourcePage | undefined> {
    const { watch, clock } = deps;
    // The whole group is answered by the earliest deadline of its requests.
    const { selection, selectionNumber, pageFormat, deadlineMs } = group;
    watch.activeRequests++;
    const identity = watch.tokenIdentity();
    try {
      const request = new WatchRequest(deps, {
        ...start,
        ...page,
        bucket: watch.bucket,
        selection,
        timeoutMs: Math.max(0, deadlineMs - clock.nowMs()),
        identity: pageFormat.hasLineage === true ? identity : undefined,
        maxTokenLength: pageFormat.maxTokenLength,
        selectionNumber,
        onWait: () => watch.watcherGroups.add(group),
      });
      const result = await request.run();
      const { cursor } = request;
      const follow = (waiters: WatchWaiter[]): void => {
        const continuingGroup = group.withWaiters(waiters);
        if (cursor.isAtHead) watch.watcherGroups.add(continuingGroup);
        else this.catchUp(deps, continuingGroup, cursor.position);
      };
      const leader = () => this.deps.leaders.commonLeaderOf(cursor.shards.map(({ shardId }) => shardId));
      return result && { result, follow, leader };
    } catch (error) {
      const mayStartOver =
        start.wakePositions === undefined && clock.nowMs() < deadlineMs && hasCode(error, unavailableCodes);
      if (!mayStartOver || !this.isFeedOutdated(watch)) throw error;
      // The shards have been split or rolled back. Nothing has been sent yet, so the request starts over on a new feed.
      page.events.clear();
      return await this.buildPage(this.getOrStartBucketWatch(watch.bucket), group, start, page);
    } finally {
      watch.activeRequests--;
      watch.markUsed();
    }
  }

  private isFeedOutdated({ feed, bucket }: BucketWatch): boolean {
    const { map } = this.deps;
    if (this.isStopped || map.isRemoved(bucket)) return false;
    return feed.isRewound || feed.shards.length !== map.layout.shards.length;
  }

  private getOrStartBucketWatch(bucket: MapBucket): WatchRequestDeps {
    return this.requestDepsByBucket.getOrInsertComputed(bucket.id, () => this.startBucketWatch(bucket));
  }

  private startBucketWatch(bucket: MapBucket): WatchRequestDeps {
    const { clock, router, map, leaders, changeRequests, pageServer } = this.deps;
    const { shards, shardAt } = map.layout;
    const stopWatch = (): void => {
      if (!watch.isReleased) this.releaseWatch(watch);
    };
    const watch: BucketWatch = new BucketWatch({
      clock,
      router,
      changeRequests,
      leaders,
      pageServer,
      map,
      bucket,
      shards,
      recentChanges: this.recentChanges,
      values: this.sharedValues,
      catchUp: (group, wakePositions) => this.catchUp(deps, group, wakePositions),
      // After a rollback the watchers get tokens of the old history, which the next feed then validates.
      onRewound: stopWatch,
      onUnused: stopWatch,
    });
    const deps = {
      clock,
      router,
      watch,
      changeRequests,
      leaders,
      shardAt,
      initialShardCount: map.initialLayout.shards.length,
    };
    return deps;
  }

  private scheduleIdleFeedSweep(): void {
    this.sweepTimer = this.deps.clock.after(sweepIntervalMs, () => {
      const nowMs = this.deps.clock.nowMs();
      for (const { watch } of this.requestDepsByBucket.values())
        if (!watch.isUsed && nowMs - watch.lastUsedMs > idleFeedLifetimeMs) this.releaseWatch(watch);
      this.scheduleIdleFeedSweep();
    });
  }

  private releaseWatch(watch: BucketWatch, reason?: RingraftError): void {
    this.requestDepsByBucket.delete(watch.bucket.id);
    watch.stop(reason);
  }

  onLeaderChange(shardId: ShardId): void {
    for (const { watch } of this.requestDepsByBucket.values()) watch.feed.leaderFeed.onLeaderChange(shardId);
  }

  onMapChange(): void {
    const { map } = this.deps;
    for (const { watch } of this.requestDepsByBucket.values()) {
      const { bucket } = watch;
      if (map.isRemoved(bucket)) this.releaseWatch(watch, bucketRemovedError(map, bucket.id, bucket.name));
      // The watchers get tokens for the old shards, and ask again.
      else if (this.isFeedOutdated(watch)) this.releaseWatch(watch);
    }
  }

  stop(): void {
    this.isStopped = true;
    this.sweepTimer?.cancel();
    for (const { watch } of this.requestDepsByBucket.values()) this.releaseWatch(watch);
  }
}
