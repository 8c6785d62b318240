/**
 * Keeps a subscription to one bucket open at each node that leads some of its shards. It finds those nodes, renews the
 * subscriptions, and notices silence. What is requested, and what becomes of a response, is left to the feed of the kind of
 * bucket (`sharded/bucket-feed.ts`, `ordered/ordered-feed.ts`).
 *
 * Invariants:
 * 1. Until the feed stops, each shard has a request in flight, or gets one within `retryDelayMs`.
 * 2. When contact with a shard's leader is lost, `onContactLost` is called.
 */
import type { Clock, NodeId, ShardId, Timer } from '../../base/index.js';
import type { ChangeFeedQuery, ChangeFeedResponse } from '../../protocol/wire/index.js';
import type { ChangeRequests } from './change-requests.js';
import type { LeaderResolver } from './leader-resolver.js';

/** How long a leader keeps a subscription. This also bounds the time to notice that the leader has died. */
const subscriptionMs = 1000;
/** The retry delay when no leader is known, or the leader is busy or does not respond. */
const retryDelayMs = 50;
/** A shard counts as lost after this long without a response from its leader, whatever happened to the requests. */
const maxSilenceMs = 2200;
/**
 * After a failed request, a shard counts as lost this much later. A leadership transfer takes less, and so does a retry
 * after one lost message.
 */
const lossGraceMs = 600;

/** A request in flight. Its pushed responses keep all its shards in contact. */
type OpenRequest = { readonly node: NodeId; contactUntilMs: number };

type ShardLink = {
  readonly shardId: ShardId;
  /** The latest request for the shard, while it is in flight. */
  request: OpenRequest | undefined;
  /** Until when earlier requests keep the shard in contact. */
  contactUntilMs: number;
};

/** From this time on the shard counts as lost: it may have changes that this node does not receive. */
const lostAtMsOf = ({ request, contactUntilMs }: ShardLink): number =>
  request === undefined ? contactUntilMs : Math.max(contactUntilMs, request.contactUntilMs);

function assignRequest(link: ShardLink, request: OpenRequest | undefined): void {
  link.contactUntilMs = lostAtMsOf(link);
  link.request = request;
}

export type LeaderFeedDeps<Query> = {
  readonly clock: Clock;
  readonly changeRequests: Pick<ChangeRequests, 'send'>;
  readonly leaders: LeaderResolver;
  readonly shardIds: readonly ShardId[];
  /** The request for what these shards have after the feed's position. */
  readonly queryFor: (shardIds: readonly ShardId[], waitMs: number) => Query;
  /**
   * Gets every response, also to a request that a later one has replaced, and undefined for a request that has timed out.
   * Returns false if the leader was too busy to serve the request.
   */
  readonly onResponse: (query: Query, response: ChangeFeedResponse | undefined) => boolean;
  readonly onContactLost: (shardId: ShardId) => void;
};

export class LeaderFeed<Query extends ChangeFeedQuery> {
  private readonly links = new Map<ShardId, ShardLink>();
  /** The shards whose leader has changed since they were requested. */
  private readonly linksWithNewLeader = new Set<ShardLink>();
  private retryTimer: Timer | undefined;
  /** Fires when the next shard would count as lost. */
  private lossTimer: { readonly atMs: number; readonly timer: Timer } | undefined;
  private lastLossCheckMs = Number.NEGATIVE_INFINITY;
  private isStopped = false;

  constructor(private readonly deps: LeaderFeedDeps<Query>) {
    const contactUntilMs = deps.clock.nowMs() + lossGraceMs;
    for (const shardId of deps.shardIds) this.links.set(shardId, { shardId, request: undefined, contactUntilMs });
    this.scheduleLossCheck(contactUntilMs);
    this.subscribeAtLeaders();
  }

  stop(): void {
    this.isStopped = true;
    this.retryTimer?.cancel();
    this.lossTimer?.timer.cancel();
  }

  isContactLost(shardId: ShardId, nowMs: number): boolean {
    return nowMs >= lostAtMsOf(this.linkOf(shardId));
  }

  /**
   * Called when the shard has a new leader. The feed switches to it without waiting for the old leader's response,
   * which never comes if that node is dead.
   */
  onLeaderChange(shardId: ShardId): void {
    const link = this.links.get(shardId);
    if (link?.request === undefined) return;
    this.linksWithNewLeader.add(link);
    this.scheduleRetry();
  }

  private linkOf(shardId: ShardId): ShardLink {
    return this.links.get(shardId) as ShardLink;
  }

  private scheduleRetry(): void {
    if (this.isStopped) return;
    this.retryTimer ??= this.deps.clock.after(retryDelayMs, () => {
      this.retryTimer = undefined;
      this.subscribeAtLeaders();
    });
  }

  /** Sends requests for the shards that have none in flight. */
  private subscribeAtLeaders(): void {
    if (this.isStopped) return;
    const { leaders } = this.deps;
    for (const link of this.linksWithNewLeader)
      if (link.request?.node !== leaders.nodeToAskFor(link.shardId)) assignRequest(link, undefined);
    this.linksWithNewLeader.clear();
    const links = [...this.links.values()];
    const idleLinks = links.filter(({ request }) => request === undefined);
    for (const [node, shardIds] of leaders.groupByNodeToAsk(idleLinks.map(({ shardId }) => shardId))) {
      // The new request covers all shards that the node leads. Otherwise requests would multiply, each for fewer shards.
      const requestedLinks = links.filter(({ request }) => request?.node === node);
      void this.subscribe(node, [...requestedLinks, ...shardIds.map((shardId) => this.linkOf(shardId))]);
    }
    if (idleLinks.some(({ request }) => request === undefined)) this.scheduleRetry();
  }

  private async subscribe(node: NodeId, links: readonly ShardLink[]): Promise<void> {
    const { clock, changeRequests, leaders, queryFor, onResponse } = this.deps;
    const request = { node, contactUntilMs: Number.NEGATIVE_INFINITY };
    for (const link of links) assignRequest(link, request);
    // A leader that has been silent is asked to respond at once, which shows sooner whether it is alive.
    const minContactUntilMs = clock.nowMs() + subscriptionMs + lossGraceMs / 2;
    const waitMs = links.every((link) => lostAtMsOf(link) > minContactUntilMs) ? subscriptionMs : 0;
    const query = queryFor(shardIdsOf(links), waitMs);
    const response = await changeRequests.send(node, query, (pushedResponse) => {
      if (this.isStopped) return;
      request.contactUntilMs = clock.nowMs() + maxSilenceMs;
      this.scheduleLossCheck(request.contactUntilMs);
      onResponse(query, pushedResponse);
    });
    if (this.isStopped) return;
    const isServed = onResponse(query, response) && response !== undefined;
    // The other shards have been requested again meanwhile, from this node or another.
    const ownLinks = links.filter((link) => link.request === request);
    leaders.recordResponse(node, shardIdsOf(ownLinks), response);
    const nowMs = clock.nowMs();
    for (const link of links) {
      const isOwn = link.request === request;
      if (isOwn) assignRequest(link, undefined);
      if (isServed && !response.notLed.includes(link.shardId)) link.contactUntilMs = nowMs + maxSilenceMs;
      else if (isOwn) link.contactUntilMs = Math.min(link.contactUntilMs, nowMs + lossGraceMs);
      if (link.contactUntilMs > nowMs) this.scheduleLossCheck(link.contactUntilMs);
    }
    if (ownLinks.length === 0) return;
    if (response !== undefined && !isServed) this.scheduleRetry();
    else this.subscribeAtLeaders();
  }

  private scheduleLossCheck(atMs: number): void {
    if (this.isStopped || atMs >= (this.lossTimer?.atMs ?? Number.POSITIVE_INFINITY)) return;
    const { clock } = this.deps;
    this.lossTimer?.timer.cancel();
    this.lossTimer = { atMs, timer: clock.after(Math.max(1, atMs - clock.nowMs()), () => this.reportLostShards()) };
  }

  private reportLostShards(): void {
    const previousCheckMs = this.lastLossCheckMs;
    const nowMs = this.deps.clock.nowMs();
    this.lastLossCheckMs = nowMs;
    this.lossTimer = undefined;
    for (const link of this.links.values()) {
      const lostAtMs = lostAtMsOf(link);
      if (lostAtMs > nowMs) this.scheduleLossCheck(lostAtMs);
      else if (lostAtMs > previousCheckMs) this.deps.onContactLost(link.shardId);
    }
  }
}

const shardIdsOf = (links: readonly ShardLink[]): ShardId[] => links.map(({ shardId }) => shardId);
