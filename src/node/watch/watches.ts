/**
 * The entry point for watches on a node, for the NATS API and for JetStream consumers. It checks a request, and passes
 * it to the source for its kind of bucket.
 */

import { type NodeId, RingraftError } from '../../base/index.js';
import type { MapBucket, ResetReason } from '../../protocol/wire/index.js';
import { isLeaderless } from '../leaderless/index.js';
import { ChangeRequests, type ChangeRequestsDeps } from './change-requests.js';
import { IdentityCheck } from './identity-check.js';
import { LeaderResolver } from './leader-resolver.js';
import { LeaderlessWatches, type LeaderlessWatchesDeps } from './leaderless/leaderless-watches.js';
import { OrderedReads } from './ordered/ordered-reads.js';
import { OrderedWatches } from './ordered/ordered-watches.js';
import { isOrdered } from './ordered/version-requests.js';
import { PageServer } from './page-server.js';
import type { KeySelection } from './prefix-index.js';
import { RetainedRemovals } from './retained-removals.js';
import { ShardedWatches, type ShardedWatchesDeps } from './sharded/sharded-watches.js';
import type { ResponseSink, WatchQuery } from './watch-source.js';
import { bucketRemovedError } from './watched-map.js';

export type WatchesDeps = ChangeRequestsDeps &
  Pick<ShardedWatchesDeps, 'map' | 'router' | 'recentBytes'> &
  Pick<LeaderlessWatchesDeps, 'otherSites' | 'replicas'>;

/**
 * Throws unless the bucket is leaderless and this site mirrors the requesting site, which also writes the bucket.
 * Otherwise the local clocks would not account for that site's writes.
 */
function checkBidirectionalMirror({ name, merging }: MapBucket, isMirror: boolean): void {
  if (merging === undefined)
    throw new RingraftError(
      'BAD_REQUEST',
      `bucket ${name} is not leaderless, so it cannot be mirrored in both directions`,
    );
  if (isMirror) return;
  throw new RingraftError(
    'BAD_REQUEST',
    `bucket ${name} is not a mirror in the other cluster; run kvctl mirror create there as well`,
  );
}

export class Watches {
  private readonly changeRequests: ChangeRequests;
  private readonly leaders: LeaderResolver;
  private readonly pageServer: PageServer;
  private readonly sources: {
    readonly sharded: ShardedWatches;
    readonly ordered: OrderedWatches;
    readonly leaderless: LeaderlessWatches;
  };
  readonly ordered: OrderedReads;
  private readonly identityCheck = new IdentityCheck(() => this.changeRequests.fetchConfirmedMap());
  private isStopped = false;

  constructor(private readonly deps: WatchesDeps) {
    const { clock, map, localSource } = deps;
    const changeRequests = new ChangeRequests(deps);
    const leaders = new LeaderResolver(map, clock, (node) => changeRequests.isBackedOff(node));
    const pageServer = new PageServer({
      clock,
      otherNodes: () => this.otherNodes,
      countLimit: (name) => localSource.countLimitHit?.(name),
      countResets: (reason, watchers) => localSource.countResets?.(reason, watchers),
    });
    const sharedDeps = {
      ...deps,
      changeRequests,
      leaders,
      pageServer,
      checkBucketWatchable: (bucket: MapBucket) => this.checkBucketWatchable(bucket),
    };
    this.changeRequests = changeRequests;
    this.leaders = leaders;
    this.pageServer = pageServer;
    this.ordered = new OrderedReads({ ...sharedDeps, shardAt: (position) => map.layout.shardAt(position) });
    this.sources = {
      sharded: new ShardedWatches(sharedDeps),
      ordered: new OrderedWatches({ ...sharedDeps, reads: this.ordered }),
      leaderless: new LeaderlessWatches(sharedDeps),
    };
    map.setLeaderListener((shardId) => {
      this.sources.sharded.onLeaderChange(shardId);
      this.ordered.onLeaderChange(shardId);
    });
  }

  /** The number of requests that wait for a change. */
  get waitingCount(): number {
    return Object.values(this.sources).reduce((sum, { waitingCount }) => sum + waitingCount, 0);
  }

  private get otherNodes(): readonly NodeId[] {
    const { map, nodeId } = this.deps;
    const nodes = new Set(map.layout.shards.flatMap((shardId) => map.replicasOf(shardId)));
    return [...nodes].filter((node) => node !== nodeId);
  }

  get shardCount(): number {
    return this.deps.map.layout.shards.length;
  }

  /**
   * Rejects with NOT_FOUND once the bucket is removed, and with NO_LEADER if no starting position can be found in time.
   */
  watchOnce<Message>(query: WatchQuery<Message>): Promise<Message> {
    return new Promise((respond, fail) => this.watch(query, { respond, fail }));
  }

  /**
   * Like `watchOnce`, with callbacks, so that a waiting request retains only those callbacks and its selection of keys.
   */
  watch<Message>(query: WatchQuery<Message>, responseSink: ResponseSink<Message>): void {
    const { bucket, selection, since, isForSite } = query;
    const { current } = this.deps.map;
    // Another site merges what it receives and deletes nothing on a reset, so the history of its tokens need not be
    // checked.
    if (since === undefined || current === undefined || isForSite === true) {
      this.dispatchToSource(query, responseSink, undefined);
      return;
    }
    const presentedToken = { bucket, selection, since };
    const verdict = this.identityCheck.verdictOf(current, presentedToken);
    if (verdict !== 'unknown') {
      this.dispatchToSource(query, responseSink, verdict === 'own' ? undefined : verdict);
      return;
    }
    this.identityCheck.resolveWithManager(presentedToken).then(
      (reason) => this.dispatchToSource(query, responseSink, reason),
      (error) => responseSink.fail(error),
    );
  }

  listRetainedRemovals({ id }: MapBucket, selection: KeySelection): RetainedRemovals {
    const { map } = this.deps;
    return new RetainedRemovals({ changeRequests: this.changeRequests, leaders: this.leaders, map }, id, selection);
  }

  /** `foreignTokenReason` says why the token does not belong to the bucket. */
  private dispatchToSource<Message>(
    query: WatchQuery<Message>,
    responseSink: ResponseSink<Message>,
    foreignTokenReason: ResetReason | undefined,
  ): void {
    try {
      this.checkRequest(query);
    } catch (error) {
      responseSink.fail(error);
      return;
    }
    const { bucket } = query;
    const { sharded, ordered, leaderless } = this.sources;
    const waiter = {
      deadlineMs: this.deps.clock.nowMs() + query.timeoutMs,
      responseSink: responseSink as ResponseSink,
    };
    if (isOrdered(bucket)) ordered.watch({ ...query, bucket, foreignTokenReason }, waiter);
    else if (isLeaderless(bucket)) leaderless.watch({ ...query, bucket, foreignTokenReason }, waiter);
    else sharded.watch({ ...query, foreignTokenReason }, waiter);
  }

  private checkBucketWatchable(bucket: MapBucket): void {
    const { map } = this.deps;
    if (this.isStopped)
      throw new RingraftError('BUSY', 'this node is stopping; retry, so that another node can serve the watch');
    // The caller may have found the bucket in an older cluster map, and no later map change would end this watch.
    if (map.isRemoved(bucket)) throw bucketRemovedError(map, bucket.id, bucket.name);
  }

  private checkRequest({ bucket, isForSite }: WatchQuery): void {
    const { map } = this.deps;
    this.checkBucketWatchable(bucket);
    if (isForSite === true) checkBidirectionalMirror(bucket, map.isMirror(bucket));
  }

  /** Called when the cluster map has changed. */
  onMapChange(): void {
    for (const source of Object.values(this.sources)) source.onMapChange();
  }

  /** Responds to all waiting requests, so that their watchers move to another node. */
  stop(): void {
    this.isStopped = true;
    this.pageServer.stop();
    for (const source of Object.values(this.sources)) source.stop();
    this.changeRequests.close();
  }
}
