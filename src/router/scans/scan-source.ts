/**
 * One input of a merged scan: some shards that one node is expected to serve, and the key range still to be read from
 * them.
 *
 * Invariants:
 * 1. Every key of the source's shards within `bounds` is still to be read, and every key in `items` precedes all of
 *    them.
 * 2. If a node does not serve some of the shards, they become a new source with the bounds of the request that found
 *    this out. So no key is skipped or returned twice.
 */
import {
  type BucketId,
  type Clock,
  emptyBytes,
  isRingraftError,
  pause,
  type Random,
  RingraftError,
} from '../../base/index.js';
import {
  avoidDownNodeMs,
  boundsAfter,
  type inSnapshot,
  maxImmediateRetries,
  refusalBackoff,
  type ScanBounds,
  type ScanHooks,
  scanTimeoutError,
  sweepIntervalMs,
} from '../../protocol/calls/index.js';
import { type Inbox, isNoResponders } from '../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  decodeScanPage,
  encodeScanRequest,
  errorCodeOf,
  type IndexQuery,
  type ScanPair,
  type ShardScanPage,
  scanSubject,
} from '../../protocol/wire/index.js';
import type { NodeShards, RoutingTable, ShardRoute } from '../cluster-map/routing-table.js';
import type { LinkBacklog } from '../links/link-backlog.js';
import type { NodeLink } from '../links/node-link.js';
import type { NodeReachability } from '../links/node-reachability.js';
import { firstPageTimeoutMs, PageDeadline, type ScanProgress } from './scan-progress.js';

export type ScanContext = {
  readonly cluster: string;
  readonly bucketId: BucketId;
  /** The bucket is leaderless. */
  readonly isLeaderless: boolean;
  /** All shards that may hold keys of the range. */
  readonly shards: readonly ShardRoute[];
  /** If set, only this node is read from. */
  readonly node: NodeLink | undefined;
  /** If set, each source reads one node's part of this snapshot, and has no `routes`. */
  readonly snapshot?: ScanHooks[typeof inSnapshot] | undefined;
  /** The index query; undefined for a scan in key order. */
  readonly query: IndexQuery | undefined;
  /** The text of a `WildcardFilter`. */
  readonly filter?: string | undefined;
  readonly keysOnly: boolean;
  readonly reverse: boolean;
  readonly withOver: boolean;
  readonly withMemberExpiries?: boolean;
  readonly withSizes?: boolean;
  readonly isBulk?: boolean;
  /** Leaves out the keys of locks that the range does not name. */
  readonly hidesLockKeys?: boolean;
  /** The maximum number of items in one page. It grows with the hidden keys, which take places in the pages. */
  pageItems: number;
  readonly pageBytes: number;
  readonly progress: ScanProgress;
  readonly inbox: Inbox;
  readonly backlog: LinkBacklog;
  readonly routes: RoutingTable;
  readonly reachability: NodeReachability;
  readonly clock: Clock;
  readonly random: Random;
  readonly onMapDoubted: () => void;
  readonly onProgress: ((position: Buffer) => void) | undefined;
  /** Throws if the cluster was rolled back or bootstrapped again since the bucket was looked up. */
  readonly checkHistory: () => void;
  /** Level `one` reads from any replica. A scan with `onFallback` switches to it when there is no leader. */
  level: ConsistencyLevel;
  /**
   * Called when no leader responds in time and the scan falls back to level `one`. If undefined, the scan fails
   * instead.
   */
  readonly onFallback: (() => void) | undefined;
};

/** The share of a page's time limit that leaders get before the scan falls back to level `one`. */
const leaderTimeFraction = 0.4;
const maxLeaderWaitMs = 1000;

/** Shards and the key range still to be read from them. */
export type ScanPart = {
  readonly routes: readonly ShardRoute[];
  readonly bounds: ScanBounds;
  /** The node to read from, which has replicas of all these shards. If undefined, their leaders are read from. */
  readonly replica?: NodeLink | undefined;
};
/**
 * With `isPositionMarker`, this is not an item but the position up to which a page has scanned. It lets the merge advance without
 * waiting for the source's next item.
 */
export type SourceItem = ScanPair & { readonly isPositionMarker?: true };

function itemsOf({ pairs, more, resumeAfter: key }: ShardScanPage): readonly SourceItem[] {
  if (!more || key.length === 0 || pairs.at(-1)?.key.equals(key) === true) return pairs;
  return [...pairs, { key, value: emptyBytes, revision: 0, expiresAtMs: 0, isPositionMarker: true }];
}

/** The items of a page, and the part that remains after it. */
type PageOutcome = { readonly items: readonly SourceItem[]; readonly next: ScanPart | undefined };

/**
 * Whether the scan should choose among the nodes that respond to pings: any replica can serve it, and a silent route
 * between NATS servers may cut some of them off.
 */
const prefersPingedNodes = ({ isLeaderless, level, reachability }: ScanContext): boolean =>
  reachability.mayCrossRoutes && (isLeaderless || level === ConsistencyLevel.One);

/** Shards grouped by their leaders. */
function groupByLeaders(
  context: ScanContext,
  routes: readonly ShardRoute[],
  avoidedLink: NodeLink | undefined,
): readonly NodeShards[] {
  if (prefersPingedNodes(context)) context.reachability.markOverdueUnreachable(context.clock.nowMs());
  const groups = new Map<NodeLink, ShardRoute[]>();
  for (const route of routes) {
    const link = context.node ?? context.routes.choose(route, avoidedLink, context.clock.nowMs());
    if (link === undefined) throw new RingraftError('NO_LEADER', `shard ${route.id} has no replicas`);
    const group = groups.get(link);
    if (group === undefined) groups.set(link, [route]);
    else group.push(route);
  }
  return [...groups].map(([link, linkRoutes]) => ({ link, routes: linkRoutes }));
}

export class ScanSource {
  private items: readonly SourceItem[] = [];
  private nextIndex = 0;
  private part: ScanPart | undefined;
  private pendingFetch: Promise<void> | undefined;
  private fetchedPage: PageOutcome | undefined;
  private failure: unknown;
  /** Whether the page is a prefetch. */
  private isPrefetch = false;
  /** The shards of the page being fetched that still belong to this source. */
  private remainingRoutes: readonly ShardRoute[] = [];

  constructor(
    private readonly context: ScanContext,
    part: ScanPart,
    /** Called with the parts that another node must serve, before the page that lacks them is used. */
    private readonly handOffToOtherSources: (parts: readonly ScanPart[]) => void,
  ) {
    this.part = part;
  }

  /** The next item; undefined when `waitForItems` has to be awaited first, or nothing is left. */
  peek(): SourceItem | undefined {
    return this.items[this.nextIndex];
  }

  shift(): void {
    this.nextIndex++;
  }

  get isDone(): boolean {
    return this.nextIndex >= this.items.length && this.part === undefined && this.pendingFetch === undefined;
  }

  /** Starts to fetch the next page before it is needed. */
  prefetch(): void {
    if (this.part === undefined || this.pendingFetch !== undefined) return;
    this.startFetch();
    this.isPrefetch = true;
  }

  /** Starts to fetch the page after this one, if there is one and nothing was started yet. Never rejects. */
  startFetch(): void {
    const { part } = this;
    if (part === undefined || this.pendingFetch !== undefined) return;
    this.isPrefetch = false;
    this.pendingFetch = this.fetchPage(part).then(
      (outcome) => {
        this.fetchedPage = outcome;
      },
      (error: unknown) => {
        this.failure = error;
        // Shards that were split off in the meantime are separate sources now.
        this.part = this.context.snapshot === undefined ? { routes: this.remainingRoutes, bounds: part.bounds } : part;
      },
    );
  }

  /** Requires that `peek` has no item. Resolves when it has one or the source is done. Rejects as operations do. */
  async waitForItems(): Promise<void> {
    while (this.nextIndex >= this.items.length && !this.isDone) {
      this.startFetch();
      await this.pendingFetch;
      this.pendingFetch = undefined;
      if (this.failure !== undefined) {
        // A prefetch may have failed long ago, so it is retried.
        if (!this.isPrefetch) throw this.failure;
        this.failure = undefined;
        continue;
      }
      const outcome = this.fetchedPage;
      this.fetchedPage = undefined;
      this.items = outcome?.items ?? [];
      this.nextIndex = 0;
      this.part = outcome?.next;
    }
  }

  private async fetchPage(part: ScanPart): Promise<PageOutcome> {
    const { context } = this;
    this.remainingRoutes = part.routes;
    const { progress, onFallback } = context;
    const { limitMs } = progress;
    if (progress.remainingMs <= 0) throw scanTimeoutError();
    if (context.snapshot !== undefined) return this.fetchFromSnapshot(part, part.replica as NodeLink, limitMs);
    if (onFallback === undefined || context.level === ConsistencyLevel.One) return this.fetchPageWithin(part, limitMs);
    const leaderWaitMs = Math.min(leaderTimeFraction * limitMs, maxLeaderWaitMs);
    try {
      return await this.fetchPageWithin(part, leaderWaitMs);
    } catch (error) {
      if (!isRingraftError(error, 'NO_LEADER') && !isRingraftError(error, 'TIMEOUT')) throw error;
      // If the caller's deadline has passed, that is no evidence against the leaders.
      if (progress.remainingMs <= 0) throw error;
      if ((context.level as ConsistencyLevel) !== ConsistencyLevel.One) onFallback();
      context.level = ConsistencyLevel.One;
    }
    // Shards that were split off in the meantime are separate sources now.
    return this.fetchPageWithin({ routes: this.remainingRoutes, bounds: part.bounds }, limitMs - leaderWaitMs);
  }

  private async fetchPageWithin(part: ScanPart, limitMs: number): Promise<PageOutcome> {
    const { clock, random, progress, routes: routingTable } = this.context;
    const attempt = new PageAttempt(this.context, part, new PageDeadline(progress, limitMs));
    for (let backOffs = 0; ;) {
      // The map may change during a scan.
      this.context.checkHistory();
      attempt.routes = routingTable.present(attempt.routes);
      const { replica, routes } = attempt;
      const [group, ...otherGroups] =
        replica === undefined ? groupByLeaders(this.context, routes, attempt.avoidedLink) : [{ link: replica, routes }];
      if (group === undefined) return { items: [], next: undefined };
      if (otherGroups.length > 0) {
        this.handOffToOtherSources(
          otherGroups.map((otherGroup) => ({ routes: otherGroup.routes, bounds: part.bounds })),
        );
        attempt.routes = group.routes;
        this.remainingRoutes = group.routes;
      }
      const page = await attempt.requestPage(group.link);
      if (page !== undefined) {
        const ledRoutes = attempt.routes.filter((route) => !page.notLed.includes(route.id));
        const notLedRoutes = attempt.routes.filter((route) => page.notLed.includes(route.id));
        for (const route of notLedRoutes) this.context.routes.onSilent(route, group.link);
        if (ledRoutes.length > 0) {
          progress.recordPage(attempt.deadline.timedOutAttempts);
          if (notLedRoutes.length > 0) this.handOffToOtherSources([{ routes: notLedRoutes, bounds: part.bounds }]);
          const next = page.more ? { routes: ledRoutes, bounds: this.boundsAfterPage(part, page), replica } : undefined;
          return { items: itemsOf(page), next };
        }
        attempt.recordNoLeader(group.link);
        this.context.onMapDoubted();
      }
      attempt.throwIfExpired();
      if (replica !== undefined) attempt.replica = undefined;
      else if (attempt.immediateRetries++ >= maxImmediateRetries || page !== undefined) {
        await pause(clock, refusalBackoff.equalJitterMs(random, backOffs++));
        attempt.immediateRetries = 0;
      }
    }
  }

  /** No other node has this part of the snapshot, so the page is requested from this one until the time is up. */
  private async fetchFromSnapshot(part: ScanPart, link: NodeLink, limitMs: number): Promise<PageOutcome> {
    const { clock, random, progress } = this.context;
    const attempt = new PageAttempt(this.context, part, new PageDeadline(progress, limitMs));
    for (let backOffs = 0; ; backOffs++) {
      this.context.checkHistory();
      const page = await attempt.requestPage(link);
      if (page !== undefined) {
        progress.recordPage(attempt.deadline.timedOutAttempts);
        return {
          items: itemsOf(page),
          next: page.more ? { ...part, bounds: this.boundsAfterPage(part, page) } : undefined,
        };
      }
      if (attempt.isNodeGone && attempt.deadline.isExpired) {
        throw new RingraftError(
          'SNAPSHOT_LOST',
          `node ${link.id} holds part of the snapshot and is unreachable; start the scan again`,
        );
      }
      attempt.throwIfExpired();
      await pause(clock, refusalBackoff.equalJitterMs(random, backOffs));
    }
  }

  private boundsAfterPage(part: ScanPart, page: ShardScanPage): ScanBounds {
    const lastKey = page.resumeAfter.length > 0 ? page.resumeAfter : page.pairs.at(-1)?.key;
    if (lastKey === undefined)
      throw new RingraftError('BAD_REQUEST', 'invalid scan page: it has no position to resume from');
    // Copy the key, so that the scan does not retain the page's buffer.
    return boundsAfter(part.bounds, Buffer.from(lastKey), this.context.reverse);
  }
}

/** The requests for one page, until one succeeds. */
class PageAttempt {
  avoidedLink: NodeLink | undefined;
  immediateRetries = 0;
  routes: readonly ShardRoute[];
  replica: NodeLink | undefined;
  /** Whether NATS has reported that the node does not listen, and the node has not responded since. */
  isNodeGone = false;
  private lastError: RingraftError | undefined;

  constructor(
    private readonly context: ScanContext,
    private readonly part: ScanPart,
    readonly deadline: PageDeadline,
  ) {
    this.routes = part.routes;
    this.replica = part.replica;
  }

  /**
   * Returns the page, or undefined if the request should be retried here or elsewhere. Throws errors that are final.
   */
  async requestPage(link: NodeLink): Promise<ShardScanPage | undefined> {
    const { clock, query } = this.context;
    // A look-up of unique values is part of a write, and does not wait behind scans.
    if ((query?.entries?.length ?? 0) > 0) return this.send(link);
    const { pageSlots } = link;
    const leader = this.routes[0]?.leader;
    if (!pageSlots.tryAcquire() && !(await pageSlots.wait(clock, this.deadline.remainingMs))) return undefined;
    try {
      // During the wait, the scan may have ended, or another node may have become the leader.
      const hasMoved = leader === link && this.routes[0]?.leader !== link;
      return hasMoved || this.deadline.isExpired ? undefined : await this.send(link);
    } finally {
      pageSlots.release();
    }
  }

  private async send(link: NodeLink): Promise<ShardScanPage | undefined> {
    const { inbox, backlog, clock, cluster, progress } = this.context;
    const requestTimeoutMs = this.deadline.requestTimeoutMs;
    const sentMs = clock.nowMs();
    let allowedMs = requestTimeoutMs;
    // On a slow link, a second copy of the page would only queue behind the first.
    const graceMs = (): number => {
      const ms = this.deadline.isExpired || backlog.isDownlinkDrained(sentMs + requestTimeoutMs) ? 0 : sweepIntervalMs;
      allowedMs += ms;
      return ms;
    };
    try {
      const payload = encodeScanRequest(this.buildRequest(requestTimeoutMs));
      const subject = inbox.route(scanSubject(cluster, link.id));
      const { payload: response } = await inbox.request(
        subject,
        payload,
        requestTimeoutMs,
        false,
        undefined,
        0,
        graceMs,
      );
      this.isNodeGone = false;
      const page = decodeScanPage(response);
      if (page.code === 0) return page;
      throw new RingraftError(
        errorCodeOf(page.code) ?? 'BAD_REQUEST',
        page.message || `the node responded with code ${page.code}`,
      );
    } catch (error) {
      // The caller's deadline passed while pages were arriving, so the node is not at fault. A timer may fire slightly
      // early.
      if (isRingraftError(error, 'TIMEOUT') && progress.hasReceivedPage && progress.remainingMs < 1) return undefined;
      if (isRingraftError(error, 'TIMEOUT')) this.deadline.recordTimeout(allowedMs, clock.nowMs() - sentMs);
      this.onFailure(link, error);
      if (isRingraftError(error, 'TIMEOUT') && prefersPingedNodes(this.context))
        await this.context.reachability.pingAll();
      return undefined;
    }
  }

  private buildRequest(requestTimeoutMs: number): Parameters<typeof encodeScanRequest>[0] {
    const { bucketId, query, keysOnly, reverse, withOver, pageItems, pageBytes } = this.context;
    const { gte, lt } = this.part.bounds;
    return {
      bucketId,
      gte,
      lt: lt ?? emptyBytes,
      limit: this.pageLimit(pageItems),
      keysOnly,
      reverse,
      level: this.context.level,
      shards: this.routes.map((route) => route.id),
      maxBytes: pageBytes,
      mapEpoch: this.context.routes.map.epoch,
      mapBranches: this.context.routes.branches,
      shardCount: this.context.routes.shards.length,
      withOver,
      ...(this.context.isLeaderless && { namesHalves: true }),
      ...(this.context.snapshot !== undefined && { snapshot: this.context.snapshot.id }),
      ...(this.context.withMemberExpiries === true && { withMemberExpiries: true }),
      ...(this.context.withSizes === true && { withSizes: true }),
      ...(this.context.isBulk === true && { isBulk: true }),
      timeoutMs: requestTimeoutMs < firstPageTimeoutMs ? Math.ceil(requestTimeoutMs) : 0,
      ...(query === undefined ? {} : { query }),
      ...(this.context.filter !== undefined && { filter: this.context.filter }),
    };
  }

  /**
   * The expected share of a page's items in these shards, plus three standard deviations. Keys are spread randomly over
   * the shards, so the limit is rarely too small, and then another page is requested.
   */
  private pageLimit(pageItems: number): number {
    const { snapshot, shards } = this.context;
    const expectedItems = snapshot
      ? pageItems / snapshot.nodes.length
      : (pageItems * this.routes.length) / shards.length;
    return Math.min(pageItems, Math.ceil(expectedItems + 3 * Math.sqrt(expectedItems)) + 1);
  }

  private onFailure(link: NodeLink, error: unknown): void {
    const { routes, clock, onMapDoubted } = this.context;
    if (!isRingraftError(error)) throw error;
    if (isNoResponders(error)) {
      this.isNodeGone = true;
      routes.onUnreachable(link, clock.nowMs() + avoidDownNodeMs);
      this.recordNoLeader(link);
      onMapDoubted();
    } else if (error.code === 'TIMEOUT') {
      for (const route of this.routes) routes.onSilent(route, link);
      this.avoidedLink = link;
      // An attempt that the time limit cut short is less informative than the earlier error.
      if (!this.deadline.isExpired) this.lastError = error;
      onMapDoubted();
    } else if (error.code === 'BUSY' || error.code === 'NO_QUORUM') {
      this.lastError = error;
      this.immediateRetries = maxImmediateRetries;
      // After a rollback, a node returns BUSY forever for a bucket or index that only this client's map has.
      if (error.code === 'BUSY') onMapDoubted();
    } else if (error.code === 'NOT_LEADER' || error.code === 'WRONG_SHARD') {
      for (const route of this.routes) routes.onSilent(route, link);
      this.recordNoLeader(link);
      this.immediateRetries = maxImmediateRetries;
      onMapDoubted();
    } else {
      throw error;
    }
  }

  recordNoLeader(link: NodeLink): void {
    this.avoidedLink = link;
    const shards = this.routes.map((route) => route.id).join(', ');
    const message = this.context.snapshot
      ? `node ${link.id} cannot serve the snapshot`
      : `no node leads shard ${shards}`;
    this.lastError = new RingraftError('NO_LEADER', message);
  }

  throwIfExpired(): void {
    if (!this.deadline.isExpired) return;
    const { limitMs } = this.deadline;
    const { hasReceivedPage, remainingMs } = this.context.progress;
    if (this.lastError === undefined && hasReceivedPage && remainingMs <= 0) throw scanTimeoutError();
    if (this.lastError === undefined || this.lastError.code === 'TIMEOUT') {
      throw new RingraftError('TIMEOUT', `the scan received no page within ${limitMs} ms`, { cause: this.lastError });
    }
    throw new RingraftError(this.lastError.code, `${this.lastError.message}; gave up after ${limitMs} ms`);
  }
}
