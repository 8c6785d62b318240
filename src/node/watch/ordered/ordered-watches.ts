/** The watches of ordered buckets. */
import type { Clock } from '../../../base/index.js';
import { identityIn } from '../identity-check.js';
import type { Leaders } from '../leaders.js';
import { type PageServer, queryAfter } from '../page-server.js';
import { selectionOf } from '../resume-token.js';
import type { CheckedWatchQuery, PageInProgress, SourcePage, WatchSource } from '../watch-source.js';
import type { WatchedMap } from '../watched-map.js';
import type { Waiter } from '../watcher-groups.js';
import type { OrderedReads } from './ordered-reads.js';
import { OrderedRequest } from './ordered-request.js';
import type { OrderedBucket } from './version-requests.js';

export type OrderedWatchesParts = {
  readonly clock: Clock;
  readonly cluster: string;
  readonly map: WatchedMap;
  readonly leaders: Leaders;
  readonly pages: PageServer;
  readonly reads: OrderedReads;
};

export class OrderedWatches implements WatchSource<OrderedBucket> {
  constructor(private readonly parts: OrderedWatchesParts) {}

  get waiting(): number {
    return this.parts.reads.waiting;
  }

  ask(query: CheckedWatchQuery<OrderedBucket>, waiter: Waiter): void {
    const group = { pages: query.pages, waiters: [waiter] };
    void this.parts.pages.serve(group, (page) => this.build(query, waiter, page), waiter.asker);
  }

  private async build(
    query: CheckedWatchQuery<OrderedBucket>,
    waiter: Waiter,
    page: PageInProgress,
  ): Promise<SourcePage> {
    const { clock, cluster, map, reads, leaders } = this.parts;
    const { bucket, selection, pages } = query;
    const identity = pages.hasLineage === true ? identityIn(map.current, bucket.id) : undefined;
    const timeoutMs = Math.max(0, waiter.endsMs - clock.nowMs());
    const parts = { clock, reads, selectionNumber: selectionOf(cluster, selection) };
    const answer = await new OrderedRequest(parts, { ...query, ...page, identity, timeoutMs }).answer();
    return {
      answer,
      follow: () => this.ask(queryAfter(query, answer), waiter),
      leader: () => leaders.ofAll([reads.shardOf(bucket)]),
    };
  }

  onMap(): void {
    this.parts.reads.release((bucket) => this.parts.map.isRemoved(bucket));
  }

  stop(): void {
    this.parts.reads.release(() => true);
  }
}
