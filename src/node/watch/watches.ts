/**
 * The entry point for watches on a node: serves the long polls of `kv.watch`. The feed of a bucket is stopped after it
 * has had no watcher for a while.
 */

import {
  type BucketId,
  hasCode,
  levelFor,
  RingraftError,
  type ShardId,
  supports,
  type Timer,
  unavailableCodes,
} from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import { type ClusterMap, leaderlessShards, type MapBucket, type ResetReason } from '../../protocol/wire/index.js';
import { isLeaderless, type LeaderlessBucket, type WatchedReplicas } from '../leaderless/index.js';
import { BucketWatch, type ShardAt } from './bucket-watch.js';
import { ChangeRequests, type ChangeRequestsParts } from './change-requests.js';
import type { ActiveWatchQuery, WatchQuery, WatchRequestParts } from './cursor.js';
import { IdentityCheck, identityIn } from './identity-check.js';
import { LeaderlessRequest } from './leaderless-request.js';
import { type LeaderLocations, Leaders } from './leaders.js';
import { Listeners } from './listeners.js';
import { OrderedReads } from './ordered/ordered-reads.js';
import { OrderedRequest } from './ordered/ordered-request.js';
import { isOrdered, type OrderedBucket } from './ordered/version-requests.js';
import type { Selection } from './prefix-index.js';
import { backfillKind, ReadAdmission, ReadQueues } from './read-admission.js';
import { RecentChanges } from './recent-changes.js';
import type { WatchAnswer } from './response-format.js';
import { headOf, selectionOf } from './resume-token.js';
import { RetainedRemovals } from './retained-removals.js';
import { SharedValues } from './shared-values.js';
import { WatchRequest } from './watch-request.js';
import { earliestOf, type ResponseSink, WatcherGroup, type Woken } from './watcher-groups.js';

/** The cache of recent changes grows by `recentBytes` per watched bucket, for at most this many buckets. */
const maxRecentShares = 4;
const usualRecentBytes = 1024 * 1024;
const keptMs = 60_000;
const maxOtherNodes = 4;
const sweepMs = 10_000;

/** The placement of shards on the ring. */
export type Layout = {
  readonly shardAt: ShardAt;
  /** The shards of user keys, in ring order. */
  readonly shards: readonly ShardId[];
};

/** A live view of the cluster map. */
export type WatchedMap = LeaderLocations & {
  readonly level: number;
  /** If absent, resume tokens do not identify their cluster, bucket and history. */
  readonly current?: ClusterMap;
  /** A snapshot of the current shards. A later split does not change the returned object. */
  readonly layout: Layout;
  /** The shards before any split. */
  readonly founding: Layout;
  isRemoved(bucket: Pick<MapBucket, 'id'>): boolean;
  /** Whether the bucket mirrors a bucket of another cluster. */
  follows(bucket: Pick<MapBucket, 'id'>): boolean;
};

export type WatchesParts = ChangeRequestsParts & {
  readonly map: WatchedMap;
  readonly client: Pick<RingraftClient, 'getMany' | 'scan'>;
  /** The size of the cache of recent changes, per bucket. */
  readonly recentBytes?: number;
  /** Observes the watch requests of other sites, and the responses to them. */
  readonly otherSites?: {
    heard(bucket: MapBucket, since: string | undefined, settled: string | undefined): void;
    told(bucket: MapBucket, answer: WatchAnswer): void;
  };
  /** The data source for leaderless buckets; undefined if this node serves none. */
  readonly copies?: WatchedReplicas | undefined;
};

/**
 * Throws unless the bucket is leaderless and this site mirrors the requesting site, which also writes the bucket.
 * Otherwise the local clocks would not account for that site's writes.
 */
function checkSite({ name, merging }: MapBucket, isFollowing: boolean): void {
  if (merging === undefined) throw new RingraftError('BAD_REQUEST', `bucket ${name} has leaders: one site writes it`);
  if (isFollowing) return;
  throw new RingraftError('BAD_REQUEST', `bucket ${name} follows nobody there: run kvctl mirror create there as well`);
}

export class Watches {
  private readonly questions: ChangeRequests;
  private readonly leaders: Leaders;
  private readonly buckets = new Map<number, WatchRequestParts>();
  private referrals = 0;
  private timer: Timer | undefined;
  private isStopped = false;
  private readonly listeners: Listeners;
  private readonly reads: ReadQueues;
  private readonly recent: RecentChanges;
  private readonly values: SharedValues;
  readonly ordered: OrderedReads;
  private readonly identities = new IdentityCheck(() => this.questions.askForMap());

  constructor(private readonly parts: WatchesParts) {
    this.listeners = new Listeners(parts.clock);
    parts.map.followLeaders((shardId) => {
      for (const { watch } of this.buckets.values()) watch.feed.onLeader(shardId);
      this.ordered.onLeader(shardId);
    });
    parts.copies?.follow((bucketId, key) => this.listeners.onChange(bucketId, key));
    this.reads = new ReadQueues(parts.clock, (name) => parts.own.countLimit?.(name));
    const { recentBytes = usualRecentBytes } = parts;
    this.recent = new RecentChanges(() => recentBytes * Math.min(maxRecentShares, this.buckets.size));
    this.values = new SharedValues(parts.clock);
    this.questions = new ChangeRequests(parts);
    this.leaders = new Leaders(parts.map, parts.clock, (node) => this.questions.isResting(node));
    this.ordered = new OrderedReads({
      ...{ clock: parts.clock, questions: this.questions, leaders: this.leaders },
      shardAt: (position) => parts.map.layout.shardAt(position),
      check: (bucket) => this.check(bucket),
    });
    this.sweepLater();
  }

  /** The number of requests that wait for a change. */
  get waiting(): number {
    let waiting = this.listeners.size + this.ordered.waiting;
    for (const { watch } of this.buckets.values()) waiting += watch.watcherGroups.size;
    return waiting;
  }

  get shardCount(): number {
    return this.parts.map.layout.shards.length;
  }

  /**
   * Rejects with NOT_FOUND once the bucket is removed, and with NO_LEADER if no starting position can be found in time.
   */
  answer<Message>(query: WatchQuery<Message>): Promise<Message> {
    return new Promise((answer, fail) => this.ask(query, { answer, fail }));
  }

  /**
   * Like `answer`, with callbacks, so that a waiting request retains only those callbacks and its selection of keys.
   */
  ask<Message>(query: WatchQuery<Message>, asker: ResponseSink<Message>): void {
    const { bucket, selection, since, isForSite } = query;
    const { current } = this.parts.map;
    // Another site merges what it receives and deletes nothing on a reset, so the history of its tokens need not be
    // checked.
    if (since === undefined || current === undefined || isForSite === true) {
      this.askJudged(query, asker, undefined);
      return;
    }
    const presented = { bucket, selection, since };
    const verdict = this.identities.verdictOf(current, presented);
    if (verdict !== 'unknown') {
      this.askJudged(query, asker, verdict === 'own' ? undefined : verdict);
      return;
    }
    this.identities.askManager(presented).then(
      (reason) => this.askJudged(query, asker, reason),
      (error) => asker.fail(error),
    );
  }

  /** Throws BUSY below the feature level that it needs. */
  removals({ id }: MapBucket, selection: Selection): RetainedRemovals {
    const { map } = this.parts;
    if (!supports(map.level, 'retainedRemovals')) {
      const what = `a watch resumes from feature level ${levelFor('retainedRemovals')} on`;
      throw new RingraftError('BUSY', `${what}: some node is not updated yet`);
    }
    return new RetainedRemovals({ questions: this.questions, leaders: this.leaders, map }, id, selection);
  }

  private askJudged<Message>(
    query: WatchQuery<Message>,
    asker: ResponseSink<Message>,
    foreign: ResetReason | undefined,
  ): void {
    try {
      this.askNow(query, asker, foreign);
    } catch (error) {
      asker.fail(error);
    }
  }

  private check(bucket: MapBucket): void {
    if (this.isStopped) throw new RingraftError('BUSY', 'this node is stopping');
    // The caller may have found the bucket in an older cluster map, and no later map change would end this watch.
    if (this.parts.map.isRemoved(bucket)) throw this.errorOfRemoved(bucket.id, bucket.name);
  }

  private askNow<Message>(
    query: WatchQuery<Message>,
    asker: ResponseSink<Message>,
    foreign: ResetReason | undefined,
  ): void {
    this.check(query.bucket);
    if (!supports(this.parts.map.level, 'watches')) {
      throw new RingraftError(
        'BUSY',
        `watches begin at feature level ${levelFor('watches')}: some node is not updated yet`,
      );
    }
    const { bucket, selection, pages, timeoutMs } = query;
    if (selection.filter !== undefined && !supports(this.parts.map.level, 'wildcardFilters')) {
      const what = `a filter needs feature level ${levelFor('wildcardFilters')}`;
      throw new RingraftError('BAD_REQUEST', `${what}: some node is not updated yet`);
    }
    if (query.isForSite === true) checkSite(bucket, this.parts.map.follows(bucket));
    if (isLeaderless(bucket) || isOrdered(bucket)) {
      const events = pages.begin();
      const turns = new ReadAdmission(this.reads, this.parts.clock.nowMs() + timeoutMs, asker);
      const hasLineage = pages.hasLineage === true && query.isForSite !== true;
      const identity = hasLineage ? identityIn(this.parts.map.current, bucket.id) : undefined;
      const active = { ...query, events, turns, identity, foreign };
      (isOrdered(bucket) ? this.answerOrdered({ ...active, bucket }) : this.answerLeaderless({ ...active, bucket }))
        .then((answer) => events.finish(this.withOtherNodes(this.counted(answer))))
        .then(
          (message) => turns.close([asker.answer(message)]),
          (error) => {
            turns.close();
            asker.fail(error);
          },
        );
      return;
    }
    const { clock } = this.parts;
    const endsMs = clock.nowMs() + timeoutMs;
    const { since, isFresh, isFromNow, isStrict, hasBeat } = query;
    const group = new WatcherGroup(selection, pages, [{ endsMs, asker: asker as ResponseSink }]);
    const asked = { since, isFresh, isFromNow, isStrict, foreign, hasBeat };
    const parts = this.partsOf(bucket);
    const turns = new ReadAdmission(this.reads, endsMs, asker);
    const serve = (): Promise<void> =>
      this.serve(parts, group, { ...asked, turns, timeoutMs: Math.max(0, endsMs - clock.nowMs()) });
    // A request without a token is a backfill. It waits for admission before it starts, because it then takes much less
    // memory while it waits.
    if (since === undefined && isFromNow !== true)
      turns.take(backfillKind(selection)).then(serve, (error) => asker.fail(error));
    else void serve();
  }

  /** Serves one new request, or a whole group that was woken. */
  private async serve(
    parts: WatchRequestParts,
    group: WatcherGroup,
    asked: Pick<
      ActiveWatchQuery,
      'since' | 'timeoutMs' | 'isFresh' | 'isFromNow' | 'isStrict' | 'foreign' | 'hasBeat' | 'turns'
    >,
    woken?: Woken,
  ): Promise<void> {
    const { watch, clock } = parts;
    const { since, timeoutMs, isFresh, isFromNow, isStrict, foreign, hasBeat, turns } = asked;
    const { selection, pages, waiters } = group;
    const events = pages.begin();
    const beganMs = clock.nowMs();
    watch.users++;
    watch.identity ??= identityIn(this.parts.map.current, watch.bucket.id);
    try {
      const request = new WatchRequest(parts, {
        bucket: watch.bucket,
        selection,
        since,
        timeoutMs,
        isFresh,
        isFromNow,
        isStrict,
        hasBeat,
        events,
        turns,
        woken,
        foreign,
        identity: pages.hasLineage === true ? watch.identity : undefined,
        maxTokenLength: pages.maxTokenLength,
        selectionNumber: selectionOf(this.parts.cluster, selection),
        onWait: () => watch.watcherGroups.add(group),
      });
      const answer = await request.answer();
      if (answer === undefined) return;
      const message = events.finish(this.withOtherNodes(this.counted(answer, waiters.length)));
      turns.close(waiters.map(({ asker }) => asker.answer(message)));
    } catch (error) {
      const leftMs = timeoutMs - (clock.nowMs() - beganMs);
      // The shards have been split or rolled back. Nothing has been sent yet, so the request starts over on a new feed.
      if (woken === undefined && leftMs > 0 && hasCode(error, unavailableCodes) && this.isOutdated(watch)) {
        await this.serve(this.partsOf(watch.bucket), group, { ...asked, timeoutMs: leftMs });
      } else for (const { asker } of waiters) asker.fail(error);
    } finally {
      turns.close();
      watch.users--;
      watch.usedMs = clock.nowMs();
    }
  }

  private counted(answer: WatchAnswer, watchers = 1): WatchAnswer {
    if (answer.resetReason !== undefined) this.parts.own.countResets?.(answer.resetReason, watchers);
    return answer;
  }

  /**
   * Suggests other nodes to the watcher. The list rotates, so that a watcher eventually tries every node of a large
   * cluster.
   */
  private withOtherNodes(answer: WatchAnswer): WatchAnswer {
    if (answer.lacksLeader !== true) return answer;
    const { map, nodeId } = this.parts;
    const nodes = new Set(map.layout.shards.flatMap((shardId) => map.replicasOf(shardId)));
    const others = [...nodes].filter((node) => node !== nodeId);
    const first = this.referrals++ % Math.max(1, others.length);
    return { ...answer, otherNodes: [...others.slice(first), ...others.slice(0, first)].slice(0, maxOtherNodes) };
  }

  private isOutdated({ feed, bucket }: BucketWatch): boolean {
    const { map } = this.parts;
    if (this.isStopped || map.isRemoved(bucket)) return false;
    return feed.isRewound || feed.shards.length !== map.layout.shards.length;
  }

  private answerOrdered(query: ActiveWatchQuery & { readonly bucket: OrderedBucket }): Promise<WatchAnswer> {
    const { clock, cluster } = this.parts;
    const selectionNumber = selectionOf(cluster, query.selection);
    return new OrderedRequest({ clock, reads: this.ordered, selectionNumber }, query).answer();
  }

  private answerLeaderless(query: ActiveWatchQuery & { readonly bucket: LeaderlessBucket }): Promise<WatchAnswer> {
    const { clock, copies, map, cluster } = this.parts;
    const { bucket, selection } = query;
    if (copies === undefined) throw new RingraftError('BUSY', 'this node has only begun to start');
    // The token is from a node that has finished a split which this node is still making.
    const shardCount = (query.since !== undefined && headOf(query.since)?.shards) || 0;
    if (shardCount > copies.arcs.shards.length && map.current && shardCount <= leaderlessShards(map.current).length) {
      throw new RingraftError('BUSY', 'this node is splitting its leaderless replicas');
    }
    const parts = { clock, copies, selectionNumber: selectionOf(cluster, selection) };
    const otherSites = query.isForSite === true ? this.parts.otherSites : undefined;
    otherSites?.heard(bucket, query.since, query.settled);
    return this.listeners.during(bucket.id, selection, async (listener) => {
      const { request } = query.turns;
      if (request?.isCancelled === true) listener.release(undefined);
      else if (request !== undefined) request.onCancel = () => listener.release(undefined);
      const answer = await new LeaderlessRequest({ ...parts, listener }, query).answer();
      otherSites?.told(bucket, answer);
      return answer;
    });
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
    const { clock, client, map } = this.parts;
    const questions: WatchRequestParts['questions'] = {
      ask: (node, request) => this.questions.ask(node, { ...request, shardCount: shards.length }),
    };
    const leaders = this.leaders;
    const onWoken = (group: WatcherGroup, woken: Woken): void => {
      // The whole group is answered by the earliest deadline of its requests.
      const endsMs = earliestOf(group.waiters);
      const timeoutMs = Math.max(0, endsMs - clock.nowMs());
      const turns = new ReadAdmission(this.reads, endsMs);
      void this.serve(parts, group, { since: undefined, timeoutMs, isFresh: false, turns }, woken);
    };
    const { shards, shardAt } = map.layout;
    // A shard was rolled back, so this watch ends. Its watchers get tokens of the old history, which the next feed then
    // validates.
    const onRewound = (): void => {
      if (!watch.isReleased) this.end(bucket.id, watch);
    };
    const watch: BucketWatch = new BucketWatch({
      onRewound,
      clock,
      client,
      questions,
      leaders,
      bucket,
      shards,
      recent: this.recent,
      values: this.values,
      onWoken,
    });
    const parts = { clock, client, watch, questions, leaders, shardAt, minShards: map.founding.shards.length };
    return parts;
  }

  private sweepLater(): void {
    this.timer = this.parts.clock.after(sweepMs, () => {
      const nowMs = this.parts.clock.nowMs();
      for (const [id, { watch }] of this.buckets) {
        if (!watch.isUsed && nowMs - watch.usedMs > keptMs) this.end(id, watch);
      }
      this.sweepLater();
    });
  }

  private end(id: number, watch: BucketWatch, reason?: RingraftError): void {
    this.buckets.delete(id);
    watch.stop(reason);
  }

  /**
   * A bucket that a restore has replaced is not reported as missing. Its watchers retry, and get a reset from the new
   * bucket.
   */
  private errorOfRemoved(id: BucketId, name?: string): RingraftError {
    const successor = this.parts.map.current?.buckets.find(({ replaces }) => replaces?.includes(id));
    if (successor !== undefined) return new RingraftError('BUSY', `bucket ${successor.name} was replaced: ask again`);
    return new RingraftError('NOT_FOUND', `${name === undefined ? 'the bucket' : `bucket ${name}`} was removed`);
  }

  /** Called when the cluster map has changed. */
  onMap(): void {
    this.ordered.release((bucket) => this.parts.map.isRemoved(bucket));
    for (const id of this.listeners.bucketIds) {
      if (!this.parts.map.isRemoved({ id: id as BucketId })) continue;
      this.listeners.release(id, this.errorOfRemoved(id as BucketId));
    }
    for (const [id, { watch }] of this.buckets) {
      const { bucket } = watch;
      // The watchers get tokens for the old shards, and poll again.
      if (this.isOutdated(watch)) this.end(id, watch);
      if (!this.parts.map.isRemoved(bucket)) continue;
      this.end(id, watch, this.errorOfRemoved(bucket.id, bucket.name));
    }
  }

  /** Responds to all waiting requests, so that their watchers move to another node. */
  stop(): void {
    this.isStopped = true;
    this.timer?.cancel();
    this.reads.refuseWaiting();
    for (const [id, { watch }] of this.buckets) this.end(id, watch);
    this.listeners.release();
    this.ordered.release(() => true);
    this.questions.close();
  }
}
