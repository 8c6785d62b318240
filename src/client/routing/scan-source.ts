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
import { type Inbox, isNoResponders } from '../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  codeOf,
  decodeScanPage,
  encodeScanRequest,
  type IndexQuery,
  type ScanPage,
  type ScanPair,
  scanSubject,
} from '../../protocol/wire/index.js';
import {
  boundsAfter,
  downMs,
  type inSnapshot,
  maxHops,
  outOfTime,
  refusalBackoff,
  type ScanBounds,
  type ScanHooks,
  sweepIntervalMs,
} from '../core/index.js';
import type { LinkBacklog } from './link-backlog.js';
import type { NodeLink } from './node-link.js';
import type { Presence } from './presence.js';
import type { NodeShards, RoutingTable, ShardRoute } from './routing-table.js';
import { firstPageTimeoutMs, PageWait, type ScanProgress } from './scan-progress.js';

export type ScanContext = {
  readonly cluster: string;
  readonly bucketId: BucketId;
  /** The bucket is leaderless. */
  readonly isMerging: boolean;
  /** The scan names the shards of the bootstrap: its bucket is leaderless, and it began below feature level 15. */
  readonly ignoresSplits?: boolean;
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
  /** The maximum number of items in one page. */
  readonly pageItems: number;
  readonly pageBytes: number;
  readonly progress: ScanProgress;
  readonly inbox: Inbox;
  readonly backlog: LinkBacklog;
  readonly routes: RoutingTable;
  readonly presence: Presence;
  readonly clock: Clock;
  readonly random: Random;
  readonly onMapDoubted: () => void;
  readonly onPassed: ((place: Buffer) => void) | undefined;
  /** Throws if the cluster was rolled back or bootstrapped again since the bucket was looked up. */
  readonly checkHistory: () => void;
  /** Adds expiry times to a page that lacks them; undefined if the caller does not need them. */
  readonly addExpiries: ((pairs: readonly ScanPair[]) => Promise<void>) | undefined;
  /** Level `one` reads from any replica. A scan with `onWeaker` switches to it when there is no leader. */
  level: ConsistencyLevel;
  /**
   * Called when no leader responds in time and the scan falls back to level `one`. If undefined, the scan fails
   * instead.
   */
  readonly onWeaker: (() => void) | undefined;
};

/** The share of a page's time limit that leaders get before the scan falls back to level `one`. */
const leadersShare = 0.4;
const maxForLeadersMs = 1000;

/** Shards and the key range still to be read from them. */
export type ScanPart = {
  readonly routes: readonly ShardRoute[];
  readonly bounds: ScanBounds;
  /** The node to read from, which has replicas of all these shards. If undefined, their leaders are read from. */
  readonly replica?: NodeLink | undefined;
};
/**
 * With `isMark`, this is not an item but the position up to which a page has scanned. It lets the merge advance without
 * waiting for the source's next item.
 */
export type SourceItem = ScanPair & { readonly isMark?: true };

function itemsOf({ pairs, more, resumeAfter: key }: ScanPage): readonly SourceItem[] {
  if (!more || key.length === 0 || pairs.at(-1)?.key.equals(key) === true) return pairs;
  return [...pairs, { key, value: emptyBytes, revision: 0, expiresAtMs: 0, isMark: true }];
}

/** The items of a page, and the part that remains after it. */
type PageOutcome = { readonly items: readonly SourceItem[]; readonly next: ScanPart | undefined };

/**
 * Whether the scan should choose among the nodes that respond to pings: any replica can serve it, and a silent route
 * between NATS servers may cut some of them off.
 */
const seeksReachable = ({ isMerging, level, presence }: ScanContext): boolean =>
  presence.hasRoutes && (isMerging || level === ConsistencyLevel.One);

/** Shards grouped by their leaders. */
function groupByLeaders(
  context: ScanContext,
  routes: readonly ShardRoute[],
  avoid: NodeLink | undefined,
): readonly NodeShards[] {
  if (seeksReachable(context)) context.presence.avoidOverdue(context.clock.nowMs());
  const groups = new Map<NodeLink, ShardRoute[]>();
  for (const route of routes) {
    const link = context.node ?? context.routes.choose(route, avoid, context.clock.nowMs());
    if (link === undefined) throw new RingraftError('NO_LEADER', `shard ${route.id} has no replicas`);
    const group = groups.get(link);
    if (group === undefined) groups.set(link, [route]);
    else group.push(route);
  }
  return [...groups].map(([link, of]) => ({ link, routes: of }));
}

export class ScanSource {
  private items: readonly SourceItem[] = [];
  private at = 0;
  private part: ScanPart | undefined;
  private fetching: Promise<void> | undefined;
  private fetched: PageOutcome | undefined;
  private failure: unknown;
  /** Whether the page is a prefetch. */
  private isAhead = false;
  /** The shards of the page being fetched that still belong to this source. */
  private remaining: readonly ShardRoute[] = [];

  constructor(
    private readonly context: ScanContext,
    part: ScanPart,
    /** Called with the parts that another node must serve, before the page that lacks them is used. */
    private readonly onSplit: (parts: readonly ScanPart[]) => void,
  ) {
    this.part = part;
  }

  /** The next item; undefined when `fill` has to be awaited first, or nothing is left. */
  peek(): SourceItem | undefined {
    return this.items[this.at];
  }

  shift(): void {
    this.at++;
  }

  get isDone(): boolean {
    return this.at >= this.items.length && this.part === undefined && this.fetching === undefined;
  }

  /** Starts to fetch the next page before it is needed. */
  prefetch(): void {
    if (this.part === undefined || this.fetching !== undefined) return;
    this.fetch();
    this.isAhead = true;
  }

  /** Starts to fetch the page after this one, if there is one and nothing was started yet. Never rejects. */
  fetch(): void {
    const { part } = this;
    if (part === undefined || this.fetching !== undefined) return;
    this.isAhead = false;
    this.fetching = this.fetchPage(part).then(
      (outcome) => {
        this.fetched = outcome;
      },
      (error: unknown) => {
        this.failure = error;
        // Shards that were split off in the meantime are separate sources now.
        this.part = this.context.snapshot === undefined ? { routes: this.remaining, bounds: part.bounds } : part;
      },
    );
  }

  /** Requires that `peek` has no item. Resolves when it has one or the source is done. Rejects as operations do. */
  async fill(): Promise<void> {
    while (this.at >= this.items.length && !this.isDone) {
      this.fetch();
      await this.fetching;
      this.fetching = undefined;
      if (this.failure !== undefined) {
        // A prefetch may have failed long ago, so it is retried.
        if (!this.isAhead) throw this.failure;
        this.failure = undefined;
        continue;
      }
      const outcome = this.fetched;
      this.fetched = undefined;
      this.items = outcome?.items ?? [];
      this.at = 0;
      this.part = outcome?.next;
    }
  }

  private async fetchPage(part: ScanPart): Promise<PageOutcome> {
    const { context } = this;
    this.remaining = part.routes;
    const { progress, onWeaker } = context;
    const { limitMs } = progress;
    if (progress.leftMs <= 0) throw outOfTime();
    if (context.snapshot !== undefined) return this.fetchFromSnapshot(part, part.replica as NodeLink, limitMs);
    if (onWeaker === undefined || context.level === ConsistencyLevel.One) return this.fetchWithin(part, limitMs);
    const forLeadersMs = Math.min(leadersShare * limitMs, maxForLeadersMs);
    try {
      return await this.fetchWithin(part, forLeadersMs);
    } catch (error) {
      if (!isRingraftError(error, 'NO_LEADER') && !isRingraftError(error, 'TIMEOUT')) throw error;
      // If the caller's deadline has passed, that is no evidence against the leaders.
      if (progress.leftMs <= 0) throw error;
      if ((context.level as ConsistencyLevel) !== ConsistencyLevel.One) onWeaker();
      context.level = ConsistencyLevel.One;
    }
    // Shards that were split off in the meantime are separate sources now.
    return this.fetchWithin({ routes: this.remaining, bounds: part.bounds }, limitMs - forLeadersMs);
  }

  private async fetchWithin(part: ScanPart, limitMs: number): Promise<PageOutcome> {
    const { clock, random, progress, ignoresSplits, routes: table } = this.context;
    const attempt = new PageAttempt(this.context, part, new PageWait(progress, limitMs));
    for (let backOffs = 0; ; ) {
      // The map may change during a scan.
      this.context.checkHistory();
      attempt.routes = ignoresSplits
        ? attempt.routes.map(({ arcStart }) => table.foundingRouteAt(arcStart))
        : table.present(attempt.routes);
      const { replica, routes } = attempt;
      const [group, ...others] =
        replica === undefined ? groupByLeaders(this.context, routes, attempt.avoid) : [{ link: replica, routes }];
      if (group === undefined) return { items: [], next: undefined };
      if (others.length > 0) {
        this.onSplit(others.map((other) => ({ routes: other.routes, bounds: part.bounds })));
        attempt.routes = group.routes;
        this.remaining = group.routes;
      }
      const page = await attempt.ask(group.link);
      if (page !== undefined) {
        const led = attempt.routes.filter((route) => !page.notLed.includes(route.id));
        const notLed = attempt.routes.filter((route) => page.notLed.includes(route.id));
        for (const route of notLed) this.context.routes.onSilent(route, group.link);
        if (led.length > 0) {
          progress.notePage(attempt.wait.silences);
          if (notLed.length > 0) this.onSplit([{ routes: notLed, bounds: part.bounds }]);
          const next = page.more ? { routes: led, bounds: this.boundsBehind(part, page), replica } : undefined;
          if (!page.tellsExpiry) await this.context.addExpiries?.(page.pairs);
          return { items: itemsOf(page), next };
        }
        attempt.noteNoLeader(group.link);
        this.context.onMapDoubted();
      }
      attempt.throwIfOver();
      if (replica !== undefined) attempt.replica = undefined;
      else if (attempt.hops++ >= maxHops || page !== undefined) {
        await pause(clock, refusalBackoff.equalJitterMs(random, backOffs++));
        attempt.hops = 0;
      }
    }
  }

  /** No other node has this part of the snapshot, so the page is requested from this one until the time is up. */
  private async fetchFromSnapshot(part: ScanPart, link: NodeLink, limitMs: number): Promise<PageOutcome> {
    const { clock, random, progress } = this.context;
    const attempt = new PageAttempt(this.context, part, new PageWait(progress, limitMs));
    for (let backOffs = 0; ; backOffs++) {
      this.context.checkHistory();
      const page = await attempt.ask(link);
      if (page !== undefined) {
        progress.notePage(attempt.wait.silences);
        return {
          items: itemsOf(page),
          next: page.more ? { ...part, bounds: this.boundsBehind(part, page) } : undefined,
        };
      }
      if (attempt.isNodeGone && attempt.wait.isOver) {
        throw new RingraftError(
          'SNAPSHOT_LOST',
          `node ${link.id} holds part of the snapshot and is unreachable; start the scan again`,
        );
      }
      attempt.throwIfOver();
      await pause(clock, refusalBackoff.equalJitterMs(random, backOffs));
    }
  }

  private boundsBehind(part: ScanPart, page: ScanPage): ScanBounds {
    const last = page.resumeAfter.length > 0 ? page.resumeAfter : page.pairs.at(-1)?.key;
    if (last === undefined)
      throw new RingraftError('BAD_REQUEST', 'invalid scan page: it has no position to resume from');
    // Copy the key, so that the scan does not retain the page's buffer.
    return boundsAfter(part.bounds, Buffer.from(last), this.context.reverse);
  }
}

/** The requests for one page, until one succeeds. */
class PageAttempt {
  avoid: NodeLink | undefined;
  hops = 0;
  routes: readonly ShardRoute[];
  replica: NodeLink | undefined;
  /** Whether NATS has reported that the node does not listen, and the node has not responded since. */
  isNodeGone = false;
  private lastError: RingraftError | undefined;

  constructor(
    private readonly context: ScanContext,
    private readonly part: ScanPart,
    readonly wait: PageWait,
  ) {
    this.routes = part.routes;
    this.replica = part.replica;
  }

  /**
   * Returns the page, or undefined if the request should be retried here or elsewhere. Throws errors that are final.
   */
  async ask(link: NodeLink): Promise<ScanPage | undefined> {
    const { clock, query } = this.context;
    // A look-up of unique values is part of a write, and does not wait behind scans.
    if ((query?.entries?.length ?? 0) > 0) return this.send(link);
    const { pageSlots } = link;
    const leader = this.routes[0]?.leader;
    if (!pageSlots.tryTake() && !(await pageSlots.wait(clock, this.wait.leftMs))) return undefined;
    try {
      // During the wait, the scan may have ended, or another node may have become the leader.
      const hasMoved = leader === link && this.routes[0]?.leader !== link;
      return hasMoved || this.context.progress.leftMs <= 0 ? undefined : await this.send(link);
    } finally {
      pageSlots.release();
    }
  }

  private async send(link: NodeLink): Promise<ScanPage | undefined> {
    const { inbox, backlog, clock, cluster, progress } = this.context;
    const requestMs = this.wait.requestMs;
    const sentMs = clock.nowMs();
    let givenMs = requestMs;
    // On a slow link, a second copy of the page would only queue behind the first.
    const graceMs = (): number => {
      const ms = this.wait.isOver || backlog.isDrained(sentMs + requestMs) ? 0 : sweepIntervalMs;
      givenMs += ms;
      return ms;
    };
    try {
      const payload = encodeScanRequest(this.request(requestMs));
      const subject = inbox.route(scanSubject(cluster, link.id));
      const { payload: answer } = await inbox.request(subject, payload, requestMs, false, undefined, 0, graceMs);
      this.isNodeGone = false;
      const page = decodeScanPage(answer);
      if (page.code === 0) return page;
      throw new RingraftError(
        codeOf(page.code) ?? 'BAD_REQUEST',
        page.message || `the node responded with code ${page.code}`,
      );
    } catch (error) {
      // The caller's deadline passed while pages were arriving, so the node is not at fault. A timer may fire slightly
      // early.
      if (isRingraftError(error, 'TIMEOUT') && progress.hasBegun && progress.leftMs < 1) return undefined;
      if (isRingraftError(error, 'TIMEOUT')) this.wait.noteSilence(givenMs, clock.nowMs() - sentMs);
      this.onFailure(link, error);
      if (isRingraftError(error, 'TIMEOUT') && seeksReachable(this.context)) await this.context.presence.pingAll();
      return undefined;
    }
  }

  private request(requestMs: number): Parameters<typeof encodeScanRequest>[0] {
    const { bucketId, query, keysOnly, reverse, withOver, pageItems, pageBytes } = this.context;
    const { gte, lt } = this.part.bounds;
    return {
      bucketId,
      gte,
      lt: lt ?? emptyBytes,
      limit: this.share(pageItems),
      keysOnly,
      reverse,
      level: this.context.level,
      shards: this.routes.map((route) => route.id),
      maxBytes: pageBytes,
      mapEpoch: this.context.routes.map.epoch,
      mapBranches: this.context.routes.branches,
      shardCount: this.context.routes.shards.length,
      withOver,
      ...(this.context.isMerging && !this.context.ignoresSplits && { namesHalves: true }),
      ...(this.context.snapshot !== undefined && { snapshot: this.context.snapshot.id }),
      ...(this.context.withMemberExpiries === true && { withMemberExpiries: true }),
      ...(this.context.withSizes === true && { withSizes: true }),
      ...(this.context.isBulk === true && { isBulk: true }),
      timeoutMs: requestMs < firstPageTimeoutMs ? Math.ceil(requestMs) : 0,
      ...(query === undefined ? {} : { query }),
      ...(this.context.filter !== undefined && { filter: this.context.filter }),
    };
  }

  /**
   * The expected share of a page's items in these shards, plus three standard deviations. Keys are spread randomly over
   * the shards, so the limit is rarely too small, and then another page is requested.
   */
  private share(pageItems: number): number {
    const { snapshot, shards } = this.context;
    const expected = snapshot ? pageItems / snapshot.nodes.length : (pageItems * this.routes.length) / shards.length;
    return Math.min(pageItems, Math.ceil(expected + 3 * Math.sqrt(expected)) + 1);
  }

  private onFailure(link: NodeLink, error: unknown): void {
    const { routes, clock, onMapDoubted } = this.context;
    if (!isRingraftError(error)) throw error;
    if (isNoResponders(error)) {
      this.isNodeGone = true;
      routes.onUnreachable(link, clock.nowMs() + downMs);
      this.noteNoLeader(link);
      onMapDoubted();
    } else if (error.code === 'TIMEOUT') {
      for (const route of this.routes) routes.onSilent(route, link);
      this.avoid = link;
      // An attempt that the time limit cut short is less informative than the earlier error.
      if (!this.wait.isOver) this.lastError = error;
      onMapDoubted();
    } else if (error.code === 'BUSY' || error.code === 'NO_QUORUM') {
      this.lastError = error;
      this.hops = maxHops;
      // After a rollback, a node returns BUSY forever for a bucket or index that only this client's map has.
      if (error.code === 'BUSY') onMapDoubted();
    } else if (error.code === 'NOT_LEADER' || error.code === 'WRONG_SHARD') {
      for (const route of this.routes) routes.onSilent(route, link);
      this.noteNoLeader(link);
      this.hops = maxHops;
      onMapDoubted();
    } else {
      throw error;
    }
  }

  noteNoLeader(link: NodeLink): void {
    this.avoid = link;
    const shards = this.routes.map((route) => route.id).join(', ');
    const message = this.context.snapshot
      ? `node ${link.id} cannot serve the snapshot`
      : `no node leads shard ${shards}`;
    this.lastError = new RingraftError('NO_LEADER', message);
  }

  throwIfOver(): void {
    if (!this.wait.isOver) return;
    const { limitMs } = this.wait;
    const { hasBegun, leftMs } = this.context.progress;
    if (this.lastError === undefined && hasBegun && leftMs <= 0) throw outOfTime();
    if (this.lastError === undefined || this.lastError.code === 'TIMEOUT') {
      throw new RingraftError('TIMEOUT', `the scan received no page within ${limitMs} ms`, { cause: this.lastError });
    }
    throw new RingraftError(this.lastError.code, `${this.lastError.message}; gave up after ${limitMs} ms`);
  }
}
