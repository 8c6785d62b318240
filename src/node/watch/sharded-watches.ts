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
} from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import { BucketWatch } from './bucket-watch.js';
import type { ChangeRequests } from './change-requests.js';
import type { CursorQuery, WatchRequestParts } from './cursor.js';
import { keptMs } from './feed-lifetime.js';
import { identityIn } from './identity-check.js';
import type { Leaders } from './leaders.js';
import type { PageServer } from './page-server.js';
import { backfillKind } from './read-admission.js';
import { RecentChanges } from './recent-changes.js';
import { selectionOf } from './resume-token.js';
import { SharedValues } from './shared-values.js';
import { WatchRequest } from './watch-request.js';
import type { CheckedWatchQuery, PageInProgress, SourcePage, WatchSource } from './watch-source.js';
import { errorOfRemoved, type WatchedMap } from './watched-map.js';
import { earliestOf, type Waiter, WatcherGroup, type Woken } from './watcher-groups.js';

/** The cache of recent changes grows by `recentBytes` per watched bucket, for at most this many buckets. */
const maxRecentShares = 4;
const usualRecentBytes = 1024 * 1024;
const sweepMs = 10_000;

export type ShardedWatchesParts = {
  readonly clock: Clock;
  readonly cluster: string;
  readonly map: WatchedMap;
  readonly client: Pick<RingraftClient, 'getMany' | 'scan'>;
  readonly questions: Pick<ChangeRequests, 'ask'>;
  readonly leaders: Leaders;
  readonly pages: PageServer;
  /** The size of the cache of recent changes, per bucket. */
  readonly recentBytes?: number;
  /** Throws if the bucket was removed, or this node is stopping. */
  readonly check: (bucket: MapBucket) => void;
};

/** Where a page starts: at the token of a new request, or at the position of a group that was woken. */
type Start = Pick<CursorQuery, 'since' | 'isFresh' | 'isFromNow' | 'isStrict' | 'foreign' | 'hasBeat' | 'woken'>;

export class ShardedWatches implements WatchSource {
  private readonly buckets = new Map<number, WatchRequestParts>();
  private readonly recent: RecentChanges;
  private readonly values: SharedValues;
  private timer: Timer | undefined;
  private isStopped = false;

  constructor(private readonly parts: ShardedWatchesParts) {
    const { recentBytes = usualRecentBytes } = parts;
    this.recent = new RecentChanges(() => recentBytes * Math.min(maxRecentShares, this.buckets.size));
    this.values = new SharedValues(parts.clock);
    this.sweepLater();
  }

  get waiting(): number {
    let waiting = 0;
    for (const { watch } of this.buckets.values()) waiting += watch.watcherGroups.size;
    return waiting;
  }

  ask(query: CheckedWatchQuery, waiter: Waiter): void {
    const { bucket, selection, pages, since, isFresh, isFromNow, isStrict, foreign, hasBeat } = query;
    const group = new WatcherGroup(selection, pages, [waiter]);
    const start = { since, isFresh, isFromNow, isStrict, foreign, hasBeat, woken: undefined };
    const build = (page: PageInProgress) => this.build(this.partsOf(bucket), group, start, page);
    // A request without a token is a backfill. It waits for admission before it starts, because it then takes much less
    // memory while it waits.
    const buildInTurn = async (page: PageInProgress) => {
      await page.turns.take(backfillKind(selection));
      this.parts.check(bucket);
      return build(page);
    };
    void this.parts.pages.serve(group, since === undefined && isFromNow !== true ? buildInTurn : build, waiter.asker);
  }

  private wake(parts: WatchRequestParts, group: WatcherGroup, woken: Woken): void {
    const start = { since: undefined, isFresh: false, woken };
    void this.parts.pages.serve(group, (page) => this.build(parts, group, start, page));
  }

  private async build(
    parts: WatchRequestParts,
    group: WatcherGroup,
    start: Start,
    page: PageInProgress,
  ): Promise<SourcePage | undefined> {
    const { watch, clock } = parts;
    const { selection, pages } = group;
    // The whole group is answered by the earliest deadline of its requests.
    const endsMs = earliestOf(group.waiters);
    watch.users++;
    watch.identity ??= identityIn(this.parts.map.current, watch.bucket.id);
    try {
      const request = new WatchRequest(parts, {
        ...start,
        ...page,
        bucket: watch.bucket,
        selection,
        timeoutMs: Math.max(0, endsMs - clock.nowMs()),
        identity: pages.hasLineage === true ? watch.identity : undefined,
        maxTokenLength: pages.maxTokenLength,
        selectionNumber: selectionOf(this.parts.cluster, selection),
        onWait: () => watch.watcherGroups.add(group),
      });
      const answer = await request.answer();
      const { cursor } = request;
      const follow = (waiters: Waiter[]): void => {
        const following = new WatcherGroup(selection, pages, waiters);
        if (cursor.isAtHead) watch.watcherGroups.add(following);
        else this.wake(parts, following, cursor.position);
      };
      const leader = () => this.parts.leaders.ofAll(cursor.shards.map(({ shardId }) => shardId));
      return answer && { answer, follow, leader };
    } catch (error) {
      const mayStartOver = start.woken === undefined && clock.nowMs() < endsMs && hasCode(error, unavailableCodes);
      if (!mayStartOver || !this.isOutdated(watch)) throw error;
      // The shards have been split or rolled back. Nothing has been sent yet, so the request starts over on a new feed.
      page.events.clear();
      return await this.build(this.partsOf(watch.bucket), group, start, page);
    } finally {
      watch.users--;
      watch.noteUse();
    }
  }

  private isOutdated({ feed, bucket }: BucketWatch): boolean {
    const { map } = this.parts;
    if (this.isStopped || map.isRemoved(bucket)) return false;
    return feed.isRewound || feed.shards.length !== map.layout.shards.length;
  }

  private partsOf(bucket: MapBucket): WatchRequestParts {
    let parts = this.buckets.get(bucket.id);
    if (parts === undefined) {
      parts = this.newParts(bucket);
      this.buckets.set(bucket.id, parts);
    }
    return parts;
  }

  private newParts(bucket: MapBucket): WatchRequestParts {
    const { clock, client, map, leaders } = this.parts;
    const { shards, shardAt } = map.layout;
    const questions: WatchRequestParts['questions'] = {
      ask: (node, request, onPushed) =>
        this.parts.questions.ask(node, { ...request, shardCount: shards.length }, onPushed),
    };
    const end = (): void => {
      if (!watch.isReleased) this.end(watch);
    };
    const watch: BucketWatch = new BucketWatch({
      clock,
      client,
      questions,
      leaders,
      bucket,
      shards,
      recent: this.recent,
      values: this.values,
      onWoken: (group, woken) => this.wake(parts, group, woken),
      // After a rollback the watchers get tokens of the old history, which the next feed then validates.
      onRewound: end,
      onUnused: end,
    });
    const parts = { clock, client, watch, questions, leaders, shardAt, minShards: map.founding.shards.length };
    return parts;
  }

  private sweepLater(): void {
    this.timer = this.parts.clock.after(sweepMs, () => {
      const nowMs = this.parts.clock.nowMs();
      for (const { watch } of this.buckets.values())
        if (!watch.isUsed && nowMs - watch.usedMs > keptMs) this.end(watch);
      this.sweepLater();
    });
  }

  private end(watch: BucketWatch, reason?: RingraftError): void {
    this.buckets.delete(watch.bucket.id);
    watch.stop(reason);
  }

  onLeader(shardId: ShardId): void {
    for (const { watch } of this.buckets.values()) watch.feed.onLeader(shardId);
  }

  onMap(): void {
    const { map } = this.parts;
    for (const { watch } of this.buckets.values()) {
      const { bucket } = watch;
      if (map.isRemoved(bucket)) this.end(watch, errorOfRemoved(map, bucket.id, bucket.name));
      // The watchers get tokens for the old shards, and ask again.
      else if (this.isOutdated(watch)) this.end(watch);
    }
  }

  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    for (const { watch } of this.buckets.values()) this.end(watch);
  }
}
