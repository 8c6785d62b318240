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
import type { RingraftClient } from '../../../client/core/index.js';
import type { MapBucket } from '../../../protocol/wire/index.js';
import type { ChangeRequests } from '../change-requests.js';
import { identityIn } from '../identity-check.js';
import type { LeaderResolver } from '../leader-resolver.js';
import type { PageServer } from '../page-server.js';
import { backfillKind } from '../read-admission.js';
import { selectionHashOf } from '../resume-token.js';
import {
  type CheckedWatchQuery,
  idleFeedLifetimeMs,
  type PageInProgress,
  type WatchSource,
  type WatchSourcePage,
} from '../watch-source.js';
import { bucketRemovedError, type WatchedMap } from '../watched-map.js';
import { earliestDeadlineOf, type WakePositions, WatcherGroup, type WatchWaiter } from '../watcher-groups.js';
import { BucketWatch } from './bucket-watch.js';
import type { CursorQuery, WatchRequestDeps } from './cursor.js';
import { RecentChanges } from './recent-changes.js';
import { SharedValues } from './shared-values.js';
import { WatchRequest } from './watch-request.js';

/** The cache of recent changes grows by `recentBytes` per watched bucket, for at most this many buckets. */
const maxRecentShares = 4;
const defaultRecentBytes = 1024 * 1024;
const sweepIntervalMs = 10_000;

export type ShardedWatchesDeps = {
  readonly clock: Clock;
  readonly cluster: string;
  readonly map: WatchedMap;
  readonly client: Pick<RingraftClient, 'getMany' | 'scan'>;
  readonly changeRequests: Pick<ChangeRequests, 'send'>;
  readonly leaders: LeaderResolver;
  readonly pageServer: PageServer;
  /** The size of the cache of recent changes, per bucket. */
  readonly recentBytes?: number;
  /** Throws if the bucket was removed, or this node is stopping. */
  readonly checkBucket: (bucket: MapBucket) => void;
};

/** Where a page starts: at the token of a new request, or at the position of a group that was woken. */
type PageStart = Pick<
  CursorQuery,
  'since' | 'isFresh' | 'isFromNow' | 'isStrict' | 'foreignReason' | 'hasHeartbeats' | 'wakePositions'
>;

export class ShardedWatches implements WatchSource {
  private readonly buckets = new Map<number, WatchRequestDeps>();
  private readonly recent: RecentChanges;
  private readonly sharedValues: SharedValues;
  private timer: Timer | undefined;
  private isStopped = false;

  constructor(private readonly deps: ShardedWatchesDeps) {
    const { recentBytes = defaultRecentBytes } = deps;
    this.recent = new RecentChanges(() => recentBytes * Math.min(maxRecentShares, this.buckets.size));
    this.sharedValues = new SharedValues(deps.clock);
    this.scheduleSweep();
  }

  get waitingCount(): number {
    let waitingCount = 0;
    for (const { watch } of this.buckets.values()) waitingCount += watch.watcherGroups.size;
    return waitingCount;
  }

  watch(query: CheckedWatchQuery, waiter: WatchWaiter): void {
    const { bucket, selection, pageFormat, since, isFresh, isFromNow, isStrict, foreignReason, hasHeartbeats } = query;
    const group = new WatcherGroup(selection, pageFormat, [waiter]);
    const start = { since, isFresh, isFromNow, isStrict, foreignReason, hasHeartbeats, wakePositions: undefined };
    const build = (page: PageInProgress) => this.build(this.depsOf(bucket), group, start, page);
    // A request without a token is a backfill. It waits for admission before it starts, because it then takes much less
    // memory while it waits.
    const buildWhenAdmitted = async (page: PageInProgress) => {
      await page.readAdmission.acquire(backfillKind(selection));
      this.deps.checkBucket(bucket);
      return build(page);
    };
    void this.deps.pageServer.serve(
      group,
      since === undefined && isFromNow !== true ? buildWhenAdmitted : build,
      waiter.responseSink,
    );
  }

  private wake(deps: WatchRequestDeps, group: WatcherGroup, wakePositions: WakePositions): void {
    const start = { since: undefined, isFresh: false, wakePositions };
    void this.deps.pageServer.serve(group, (page) => this.build(deps, group, start, page));
  }

  private async build(
    deps: WatchRequestDeps,
    group: WatcherGroup,
    start: PageStart,
    page: PageInProgress,
  ): Promise<WatchSourcePage | undefined> {
    const { watch, clock } = deps;
    const { selection, pageFormat } = group;
    // The whole group is answered by the earliest deadline of its requests.
    const deadlineMs = earliestDeadlineOf(group.waiters);
    watch.activeRequests++;
    watch.identity ??= identityIn(this.deps.map.current, watch.bucket.id);
    try {
      const request = new WatchRequest(deps, {
        ...start,
        ...page,
        bucket: watch.bucket,
        selection,
        timeoutMs: Math.max(0, deadlineMs - clock.nowMs()),
        identity: pageFormat.hasLineage === true ? watch.identity : undefined,
        maxTokenLength: pageFormat.maxTokenLength,
        selectionNumber: selectionHashOf(this.deps.cluster, selection),
        onWait: () => watch.watcherGroups.add(group),
      });
      const result = await request.run();
      const { cursor } = request;
      const follow = (waiters: WatchWaiter[]): void => {
        const continuingGroup = new WatcherGroup(selection, pageFormat, waiters);
        if (cursor.isAtHead) watch.watcherGroups.add(continuingGroup);
        else this.wake(deps, continuingGroup, cursor.position);
      };
      const leader = () => this.deps.leaders.commonLeaderOf(cursor.shards.map(({ shardId }) => shardId));
      return result && { result, follow, leader };
    } catch (error) {
      const mayStartOver =
        start.wakePositions === undefined && clock.nowMs() < deadlineMs && hasCode(error, unavailableCodes);
      if (!mayStartOver || !this.isOutdated(watch)) throw error;
      // The shards have been split or rolled back. Nothing has been sent yet, so the request starts over on a new feed.
      page.events.clear();
      return await this.build(this.depsOf(watch.bucket), group, start, page);
    } finally {
      watch.activeRequests--;
      watch.markUsed();
    }
  }

  private isOutdated({ feed, bucket }: BucketWatch): boolean {
    const { map } = this.deps;
    if (this.isStopped || map.isRemoved(bucket)) return false;
    return feed.isRewound || feed.shards.length !== map.layout.shards.length;
  }

  private depsOf(bucket: MapBucket): WatchRequestDeps {
    let deps = this.buckets.get(bucket.id);
    if (deps === undefined) {
      deps = this.newDeps(bucket);
      this.buckets.set(bucket.id, deps);
    }
    return deps;
  }

  private newDeps(bucket: MapBucket): WatchRequestDeps {
    const { clock, client, map, leaders } = this.deps;
    const { shards, shardAt } = map.layout;
    const changeRequests: WatchRequestDeps['changeRequests'] = {
      send: (node, request, onPushed) =>
        this.deps.changeRequests.send(node, { ...request, shardCount: shards.length }, onPushed),
    };
    const stopWatch = (): void => {
      if (!watch.isReleased) this.releaseWatch(watch);
    };
    const watch: BucketWatch = new BucketWatch({
      clock,
      client,
      changeRequests,
      leaders,
      bucket,
      shards,
      recent: this.recent,
      values: this.sharedValues,
      onWoken: (group, wakePositions) => this.wake(deps, group, wakePositions),
      // After a rollback the watchers get tokens of the old history, which the next feed then validates.
      onRewound: stopWatch,
      onUnused: stopWatch,
    });
    const deps = { clock, client, watch, changeRequests, leaders, shardAt, minShards: map.initialLayout.shards.length };
    return deps;
  }

  private scheduleSweep(): void {
    this.timer = this.deps.clock.after(sweepIntervalMs, () => {
      const nowMs = this.deps.clock.nowMs();
      for (const { watch } of this.buckets.values())
        if (!watch.isUsed && nowMs - watch.lastUsedMs > idleFeedLifetimeMs) this.releaseWatch(watch);
      this.scheduleSweep();
    });
  }

  private releaseWatch(watch: BucketWatch, reason?: RingraftError): void {
    this.buckets.delete(watch.bucket.id);
    watch.stop(reason);
  }

  onLeader(shardId: ShardId): void {
    for (const { watch } of this.buckets.values()) watch.feed.onLeader(shardId);
  }

  onMap(): void {
    const { map } = this.deps;
    for (const { watch } of this.buckets.values()) {
      const { bucket } = watch;
      if (map.isRemoved(bucket)) this.releaseWatch(watch, bucketRemovedError(map, bucket.id, bucket.name));
      // The watchers get tokens for the old shards, and ask again.
      else if (this.isOutdated(watch)) this.releaseWatch(watch);
    }
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    for (const { watch } of this.buckets.values()) this.releaseWatch(watch);
  }
}
