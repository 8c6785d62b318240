/** The watches of ordered buckets. */
import type { Clock } from '../../../base/index.js';
import { tokenIdentityFromMap } from '../identity-check.js';
import type { LeaderResolver } from '../leader-resolver.js';
import { nextQueryAfter, type PageServer } from '../page-server.js';
import { selectionHashOf } from '../resume-token.js';
import type { CheckedWatchQuery, PageInProgress, WatchSource, WatchSourcePage, WatchWaiter } from '../watch-source.js';
import type { WatchedMap } from '../watched-map.js';
import type { OrderedReads } from './ordered-reads.js';
import { OrderedRequest } from './ordered-request.js';
import type { OrderedBucket } from './version-requests.js';

export type OrderedWatchesDeps = {
  readonly clock: Clock;
  readonly cluster: string;
  readonly map: WatchedMap;
  readonly leaders: LeaderResolver;
  readonly pageServer: PageServer;
  readonly reads: OrderedReads;
};

export class OrderedWatches implements WatchSource<OrderedBucket> {
  constructor(private readonly deps: OrderedWatchesDeps) {}

  get waitingCount(): number {
    return this.deps.reads.waitingCount;
  }

  watch(query: CheckedWatchQuery<OrderedBucket>, waiter: WatchWaiter): void {
    const group = { pageFormat: query.pageFormat, waiters: [waiter] };
    void this.deps.pageServer.buildAndSendPage(
      group,
      (page) => this.buildPage(query, waiter, page),
      waiter.responseSink,
    );
  }

  private async buildPage(
    query: CheckedWatchQuery<OrderedBucket>,
    waiter: WatchWaiter,
    page: PageInProgress,
  ): Promise<WatchSourcePage> {
    const { clock, cluster, map, reads, leaders } = this.deps;
    const { bucket, selection, pageFormat } = query;
    const identity = pageFormat.hasLineage === true ? tokenIdentityFromMap(map.current, bucket.id) : undefined;
    const timeoutMs = Math.max(0, waiter.deadlineMs - clock.nowMs());
    const deps = { clock, reads, selectionNumber: selectionHashOf(cluster, selection) };
    const result = await new OrderedRequest(deps, { ...query, ...page, identity, timeoutMs }).run();
    return {
      result,
      follow: () => this.watch(nextQueryAfter(query, result), waiter),
      leader: () => leaders.commonLeaderOf([reads.shardOf(bucket)]),
    };
  }

  onMapChange(): void {
    this.deps.reads.stopFeedsWhere((bucket) => this.deps.map.isRemoved(bucket));
  }

  stop(): void {
    this.deps.reads.stopFeedsWhere(() => true);
  }
}
