/**
 * The entry point for watches on a node, for the NATS API and for JetStream consumers. It checks a request, and passes
 * it to the source for its kind of bucket.
 */

import { levelFor, type NodeId, RingraftError, supports } from '../../base/index.js';
import type { MapBucket, ResetReason } from '../../protocol/wire/index.js';
import { isLeaderless } from '../leaderless/index.js';
import { ChangeRequests, type ChangeRequestsParts } from './change-requests.js';
import { IdentityCheck } from './identity-check.js';
import { LeaderlessWatches, type LeaderlessWatchesParts } from './leaderless-watches.js';
import { Leaders } from './leaders.js';
import { OrderedReads } from './ordered/ordered-reads.js';
import { OrderedWatches } from './ordered/ordered-watches.js';
import { isOrdered } from './ordered/version-requests.js';
import { PageServer } from './page-server.js';
import type { Selection } from './prefix-index.js';
import { RetainedRemovals } from './retained-removals.js';
import { ShardedWatches, type ShardedWatchesParts } from './sharded-watches.js';
import type { WatchQuery } from './watch-source.js';
import { errorOfRemoved } from './watched-map.js';
import type { ResponseSink } from './watcher-groups.js';

export type WatchesParts = ChangeRequestsParts &
  Pick<ShardedWatchesParts, 'map' | 'client' | 'recentBytes'> &
  Pick<LeaderlessWatchesParts, 'otherSites' | 'copies'>;

/**
 * Throws unless the bucket is leaderless and this site mirrors the requesting site, which also writes the bucket.
 * Otherwise the local clocks would not account for that site's writes.
 */
function checkSite({ name, merging }: MapBucket, isFollowing: boolean): void {
  if (merging === undefined)
    throw new RingraftError(
      'BAD_REQUEST',
      `bucket ${name} is not leaderless, so it cannot be mirrored in both directions`,
    );
  if (isFollowing) return;
  throw new RingraftError(
    'BAD_REQUEST',
    `bucket ${name} is not a mirror in the other cluster; run kvctl mirror create there as well`,
  );
}

export class Watches {
  private readonly questions: ChangeRequests;
  private readonly leaders: Leaders;
  private readonly pages: PageServer;
  private readonly sources: {
    readonly sharded: ShardedWatches;
    readonly ordered: OrderedWatches;
    readonly leaderless: LeaderlessWatches;
  };
  readonly ordered: OrderedReads;
  private readonly identities = new IdentityCheck(() => this.questions.askForMap());
  private isStopped = false;

  constructor(private readonly parts: WatchesParts) {
    const { clock, map, own } = parts;
    const questions = new ChangeRequests(parts);
    const leaders = new Leaders(map, clock, (node) => questions.isResting(node));
    const pages = new PageServer({
      clock,
      otherNodes: () => this.otherNodes,
      countLimit: (name) => own.countLimit?.(name),
      countResets: (reason, watchers) => own.countResets?.(reason, watchers),
    });
    const shared = { ...parts, questions, leaders, pages, check: (bucket: MapBucket) => this.check(bucket) };
    this.questions = questions;
    this.leaders = leaders;
    this.pages = pages;
    this.ordered = new OrderedReads({ ...shared, shardAt: (position) => map.layout.shardAt(position) });
    this.sources = {
      sharded: new ShardedWatches(shared),
      ordered: new OrderedWatches({ ...shared, reads: this.ordered }),
      leaderless: new LeaderlessWatches(shared),
    };
    map.followLeaders((shardId) => {
      this.sources.sharded.onLeader(shardId);
      this.ordered.onLeader(shardId);
    });
  }

  /** The number of requests that wait for a change. */
  get waiting(): number {
    return Object.values(this.sources).reduce((sum, { waiting }) => sum + waiting, 0);
  }

  private get otherNodes(): readonly NodeId[] {
    const { map, nodeId } = this.parts;
    const nodes = new Set(map.layout.shards.flatMap((shardId) => map.replicasOf(shardId)));
    return [...nodes].filter((node) => node !== nodeId);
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
      this.askSource(query, asker, undefined);
      return;
    }
    const presented = { bucket, selection, since };
    const verdict = this.identities.verdictOf(current, presented);
    if (verdict !== 'unknown') {
      this.askSource(query, asker, verdict === 'own' ? undefined : verdict);
      return;
    }
    this.identities.askManager(presented).then(
      (reason) => this.askSource(query, asker, reason),
      (error) => asker.fail(error),
    );
  }

  /** Throws BUSY below the feature level that it needs. */
  removals({ id }: MapBucket, selection: Selection): RetainedRemovals {
    const { map } = this.parts;
    if (!supports(map.level, 'retainedRemovals')) {
      const what = `resuming a watch requires feature level ${levelFor('retainedRemovals')}`;
      throw new RingraftError('BUSY', `${what}; upgrade all nodes`);
    }
    return new RetainedRemovals({ questions: this.questions, leaders: this.leaders, map }, id, selection);
  }

  /** `foreign` says why the token does not belong to the bucket. */
  private askSource<Message>(
    query: WatchQuery<Message>,
    asker: ResponseSink<Message>,
    foreign: ResetReason | undefined,
  ): void {
    try {
      this.checkRequest(query);
    } catch (error) {
      asker.fail(error);
      return;
    }
    const { bucket } = query;
    const { sharded, ordered, leaderless } = this.sources;
    const waiter = { endsMs: this.parts.clock.nowMs() + query.timeoutMs, asker: asker as ResponseSink };
    if (isOrdered(bucket)) ordered.ask({ ...query, bucket, foreign }, waiter);
    else if (isLeaderless(bucket)) leaderless.ask({ ...query, bucket, foreign }, waiter);
    else sharded.ask({ ...query, foreign }, waiter);
  }

  private check(bucket: MapBucket): void {
    const { map } = this.parts;
    if (this.isStopped)
      throw new RingraftError('BUSY', 'this node is stopping; retry, so that another node can serve the watch');
    // The caller may have found the bucket in an older cluster map, and no later map change would end this watch.
    if (map.isRemoved(bucket)) throw errorOfRemoved(map, bucket.id, bucket.name);
  }

  private checkRequest({ bucket, selection, isForSite }: WatchQuery): void {
    const { map } = this.parts;
    this.check(bucket);
    if (!supports(map.level, 'watches')) {
      throw new RingraftError('BUSY', `watches require feature level ${levelFor('watches')}; upgrade all nodes`);
    }
    if (selection.filter !== undefined && !supports(map.level, 'wildcardFilters')) {
      const what = `a filter requires feature level ${levelFor('wildcardFilters')}`;
      throw new RingraftError('BAD_REQUEST', `${what}; upgrade all nodes`);
    }
    if (isForSite === true) checkSite(bucket, map.follows(bucket));
  }

  /** Called when the cluster map has changed. */
  onMap(): void {
    for (const source of Object.values(this.sources)) source.onMap();
  }

  /** Responds to all waiting requests, so that their watchers move to another node. */
  stop(): void {
    this.isStopped = true;
    this.pages.stop();
    for (const source of Object.values(this.sources)) source.stop();
    this.questions.close();
  }
}
