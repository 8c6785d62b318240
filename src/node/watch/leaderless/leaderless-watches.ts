/** The watches of leaderless buckets, which are served from this node's own replicas where it has them. */
import { type BucketId, type Clock, RingraftError } from '../../../base/index.js';
import { leaderlessShards, type MapBucket } from '../../../protocol/wire/index.js';
import type { LeaderlessBucket, WatchedReplicas } from '../../leaderless/index.js';
import { tokenIdentityFromMap } from '../identity-check.js';
import { nextQueryAfter, type PageServer } from '../page-server.js';
import type { WatchResult } from '../response-format.js';
import { parseTokenHead, selectionHashOf } from '../resume-token.js';
import { Waiters } from '../waiters.js';
import type { CheckedWatchQuery, PageInProgress, WatchSource, WatchSourcePage, WatchWaiter } from '../watch-source.js';
import { bucketRemovedError, type WatchedMap } from '../watched-map.js';
import { KeyChangeListener } from './key-change-listener.js';
import { LeaderlessRequest } from './leaderless-request.js';

export type LeaderlessWatchesDeps = {
  readonly clock: Clock;
  readonly cluster: string;
  readonly map: WatchedMap;
  readonly pageServer: PageServer;
  /** Observes the watch requests of other sites, and the responses to them. */
  readonly otherSites?: {
    recordProgressFromRequest(bucket: MapBucket, since: string | undefined, settledToken: string | undefined): void;
    onPageSent(bucket: MapBucket, result: WatchResult): void;
  };
  /** The data source for leaderless buckets; undefined if this node serves none. */
  readonly replicas?: WatchedReplicas | undefined;
  /** Throws if the bucket was removed, or this node is stopping. */
  readonly checkBucketWatchable: (bucket: MapBucket) => void;
};

type LeaderlessQuery = CheckedWatchQuery<LeaderlessBucket>;

export class LeaderlessWatches implements WatchSource<LeaderlessBucket> {
  private readonly listenersByBucket = new Map<BucketId, Waiters<KeyChangeListener>>();

  constructor(private readonly deps: LeaderlessWatchesDeps) {
    deps.replicas?.onKeyChange((bucketId, key) => {
      const listeners = this.listenersByBucket.get(bucketId as BucketId);
      if (listeners !== undefined) for (const listener of listeners.matching(key)) listener.notify();
    });
  }

  get waitingCount(): number {
    let waitingCount = 0;
    for (const listeners of this.listenersByBucket.values()) waitingCount += listeners.all.size;
    return waitingCount;
  }

  watch(query: LeaderlessQuery, waiter: WatchWaiter): void {
    const group = { pageFormat: query.pageFormat, waiters: [waiter] };
    void this.deps.pageServer.buildAndSendPage(
      group,
      (page) => this.buildPage(query, waiter, page),
      waiter.responseSink,
    );
  }

  private async buildPage(query: LeaderlessQuery, waiter: WatchWaiter, page: PageInProgress): Promise<WatchSourcePage> {
    const { clock, cluster, map, checkBucketWatchable } = this.deps;
    const { bucket, selection, pageFormat, isForSite = false } = query;
    const { responseSink, deadlineMs } = waiter;
    checkBucketWatchable(bucket);
    const deps = { clock, replicas: this.replicasFor(query), selectionNumber: selectionHashOf(cluster, selection) };
    const identity =
      pageFormat.hasLineage === true && !isForSite ? tokenIdentityFromMap(map.current, bucket.id) : undefined;
    const activeQuery = { ...query, ...page, identity, timeoutMs: Math.max(0, deadlineMs - clock.nowMs()) };
    const otherSites = isForSite ? this.deps.otherSites : undefined;
    otherSites?.recordProgressFromRequest(bucket, query.since, query.settledToken);
    const result = await this.withListener(query, (listener) => {
      if (responseSink.isCancelled === true) listener.release(undefined);
      else responseSink.onCancel = () => listener.release(undefined);
      return new LeaderlessRequest({ ...deps, listener }, activeQuery).run();
    });
    otherSites?.onPageSent(bucket, result);
    return { result, follow: () => this.watch(nextQueryAfter(query, result), waiter), leader: () => undefined };
  }

  /** Registers a listener for the duration of `use`. */
  private async withListener<T>(
    { bucket, selection }: LeaderlessQuery,
    use: (listener: KeyChangeListener) => Promise<T>,
  ): Promise<T> {
    const { clock } = this.deps;
    const listeners = this.listenersByBucket.getOrInsertComputed(
      bucket.id,
      () => new Waiters(clock, (due) => due.notify()),
    );
    const listener = new KeyChangeListener(clock, listeners, selection);
    try {
      return await use(listener);
    } finally {
      listeners.remove(listener);
      if (listeners.all.size === 0) this.listenersByBucket.delete(bucket.id);
    }
  }

  /** Throws BUSY if they cannot serve the request yet. */
  private replicasFor({ since }: LeaderlessQuery): WatchedReplicas {
    const { replicas, map } = this.deps;
    if (replicas === undefined) throw new RingraftError('BUSY', 'this node is still starting; retry shortly');
    // The token is from a node that has finished a split which this node is still making.
    const shardCount = (since !== undefined && parseTokenHead(since)?.shards) || 0;
    if (shardCount > replicas.arcs.shards.length && map.current && shardCount <= leaderlessShards(map.current).length) {
      throw new RingraftError('BUSY', 'this node is splitting its leaderless replicas; retry shortly');
    }
    return replicas;
  }

  onMapChange(): void {
    const { map } = this.deps;
    for (const [id, listeners] of this.listenersByBucket) {
      if (map.isRemoved({ id })) for (const listener of listeners.all) listener.release(bucketRemovedError(map, id));
    }
  }

  stop(): void {
    for (const listeners of this.listenersByBucket.values())
      for (const listener of listeners.all) listener.release(undefined);
  }
}
