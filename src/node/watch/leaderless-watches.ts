/** The watches of leaderless buckets, which are served from this node's own replicas where it has them. */
import { type BucketId, type Clock, RingraftError } from '../../base/index.js';
import { leaderlessShards, type MapBucket } from '../../protocol/wire/index.js';
import type { LeaderlessBucket, WatchedReplicas } from '../leaderless/index.js';
import { identityIn } from './identity-check.js';
import { LeaderlessRequest } from './leaderless-request.js';
import { Listeners } from './listeners.js';
import { type PageServer, queryAfter } from './page-server.js';
import type { WatchAnswer } from './response-format.js';
import { headOf, selectionOf } from './resume-token.js';
import type { CheckedWatchQuery, PageInProgress, SourcePage, WatchSource } from './watch-source.js';
import { errorOfRemoved, type WatchedMap } from './watched-map.js';
import type { Waiter } from './watcher-groups.js';

export type LeaderlessWatchesParts = {
  readonly clock: Clock;
  readonly cluster: string;
  readonly map: WatchedMap;
  readonly pages: PageServer;
  /** Observes the watch requests of other sites, and the responses to them. */
  readonly otherSites?: {
    heard(bucket: MapBucket, since: string | undefined, settled: string | undefined): void;
    told(bucket: MapBucket, answer: WatchAnswer): void;
  };
  /** The data source for leaderless buckets; undefined if this node serves none. */
  readonly copies?: WatchedReplicas | undefined;
  /** Throws if the bucket was removed, or this node is stopping. */
  readonly check: (bucket: MapBucket) => void;
};

type Query = CheckedWatchQuery<LeaderlessBucket>;

export class LeaderlessWatches implements WatchSource<LeaderlessBucket> {
  private readonly listeners: Listeners;

  constructor(private readonly parts: LeaderlessWatchesParts) {
    this.listeners = new Listeners(parts.clock);
    parts.copies?.follow((bucketId, key) => this.listeners.onChange(bucketId, key));
  }

  get waiting(): number {
    return this.listeners.size;
  }

  ask(query: Query, waiter: Waiter): void {
    const group = { pages: query.pages, waiters: [waiter] };
    void this.parts.pages.serve(group, (page) => this.build(query, waiter, page), waiter.asker);
  }

  private async build(query: Query, waiter: Waiter, page: PageInProgress): Promise<SourcePage> {
    const { clock, cluster, map, check } = this.parts;
    const { bucket, selection, pages, isForSite = false } = query;
    const { asker, endsMs } = waiter;
    check(bucket);
    const parts = { clock, copies: this.copiesFor(query), selectionNumber: selectionOf(cluster, selection) };
    const identity = pages.hasLineage === true && !isForSite ? identityIn(map.current, bucket.id) : undefined;
    const active = { ...query, ...page, identity, timeoutMs: Math.max(0, endsMs - clock.nowMs()) };
    const otherSites = isForSite ? this.parts.otherSites : undefined;
    otherSites?.heard(bucket, query.since, query.settled);
    const answer = await this.listeners.during(bucket.id, selection, (listener) => {
      if (asker.isCancelled === true) listener.release(undefined);
      else asker.onCancel = () => listener.release(undefined);
      return new LeaderlessRequest({ ...parts, listener }, active).answer();
    });
    otherSites?.told(bucket, answer);
    return { answer, follow: () => this.ask(queryAfter(query, answer), waiter), leader: () => undefined };
  }

  /** Throws BUSY if they cannot serve the request yet. */
  private copiesFor({ since }: Query): WatchedReplicas {
    const { copies, map } = this.parts;
    if (copies === undefined) throw new RingraftError('BUSY', 'this node is still starting; retry shortly');
    // The token is from a node that has finished a split which this node is still making.
    const shardCount = (since !== undefined && headOf(since)?.shards) || 0;
    if (shardCount > copies.arcs.shards.length && map.current && shardCount <= leaderlessShards(map.current).length) {
      throw new RingraftError('BUSY', 'this node is splitting its leaderless replicas; retry shortly');
    }
    return copies;
  }

  onMap(): void {
    const { map } = this.parts;
    for (const id of this.listeners.bucketIds as readonly BucketId[]) {
      if (map.isRemoved({ id })) this.listeners.release(id, errorOfRemoved(map, id));
    }
  }

  stop(): void {
    this.listeners.release();
  }
}
