/**
 * A part of a scan: some shards, thought to be led by one node, and the interval of keys still to come from them.
 *
 * Invariants:
 * 1. Every key within `bounds` of the source's shards is still to come; every key in `items` lies before all of them.
 * 2. When a node does not lead some of the shards, these become sources of their own with the bounds of the request
 *    that said so: nothing is skipped, nothing comes twice.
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
  ConsistencyLevel,
  codeOf,
  decodeScanPage,
  encodeScanRequest,
  type IndexQuery,
  type ScanPage,
  type ScanPair,
  scanSubject,
} from '../../protocol/wire/index.js';
import { type Inbox, isNoResponders } from './inbox.js';
import type { NodeLink } from './node-link.js';
import type { Presence } from './presence.js';
import { backOffMs, downMs, maxHops } from './retry-policy.js';
import type { NodeShards, RoutingTable, ShardRoute } from './routing-table.js';
import { boundsAfter, type ScanBounds } from './scan-bounds.js';
import { outOfTime } from './scan-hooks.js';
import { PageWait, type ScanProgress, usualPatienceMs } from './scan-progress.js';

export type ScanContext = {
  readonly cluster: string;
  readonly bucketId: BucketId;
  /** The bucket is leaderless. */
  readonly isMerging: boolean;
  /** All that may have something of the interval. */
  readonly shards: readonly ShardRoute[];
  /** The only node to ask; undefined: any that has the shards. */
  readonly node: NodeLink | undefined;
  /** undefined: keys are asked for, in their order. */
  readonly query: IndexQuery | undefined;
  readonly keysOnly: boolean;
  readonly reverse: boolean;
  readonly withOver: boolean;
  readonly withMemberExpiries?: boolean;
  /** Most items of one page. */
  readonly pageItems: number;
  readonly pageBytes: number;
  readonly progress: ScanProgress;
  readonly inbox: Inbox;
  readonly routes: RoutingTable;
  readonly presence: Presence;
  readonly clock: Clock;
  readonly random: Random;
  readonly onMapDoubted: () => void;
  readonly onPassed: ((place: Buffer) => void) | undefined;
  /** Throws once the bucket is of a history that is lost. */
  readonly checkHistory: () => void;
  /** For pages that do not tell when their pairs expire; undefined: nobody wants to know. */
  readonly addExpiries: ((pairs: readonly ScanPair[]) => Promise<void>) | undefined;
  /** Level `one` asks any replica; becomes that in the middle of a scan where it may, and there is no leader. */
  level: ConsistencyLevel;
  /** What to do when no leader can be had in time; undefined: the scan fails. */
  readonly onWeaker: (() => void) | undefined;
};

/** Of the time of a page, what leaders get where replicas may answer in their stead. */
const leadersShare = 0.4;
const maxForLeadersMs = 1000;

/** Shards with what is left to read of them. */
export type ScanPart = {
  readonly routes: readonly ShardRoute[];
  readonly bounds: ScanBounds;
  /** The node to ask, which has replicas of all of them; undefined: their leaders. */
  readonly replica?: NodeLink | undefined;
};
/** `isMark`: it is no item, but the place up to which a page has looked. The merge passes it instead of waiting for the source's next item. */
export type SourceItem = ScanPair & { readonly isMark?: true };

function itemsOf({ pairs, more, resumeAfter: key }: ScanPage): readonly SourceItem[] {
  if (!more || key.length === 0 || pairs.at(-1)?.key.equals(key) === true) return pairs;
  return [...pairs, { key, value: emptyBytes, revision: 0, expiresAtMs: 0, isMark: true }];
}

/** A page of some shards, and what is left of them. */
type PageOutcome = { readonly items: readonly SourceItem[]; readonly next: ScanPart | undefined };

/** Whether any replica can serve the scan, and a silent route may hide some of them. */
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
  /** The page was asked for before anybody waited for it. */
  private isAhead = false;
  /** Shards of the page being fetched that are still this source's. */
  private remaining: readonly ShardRoute[] = [];

  constructor(
    private readonly context: ScanContext,
    part: ScanPart,
    /** Called with the parts that turned out to be elsewhere, before the page that lacks them is used. */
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

  /** `fetch` before anybody waits for the page. */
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
        // What was split off meanwhile is a source of its own by now.
        this.part = { routes: this.remaining, bounds: part.bounds };
      },
    );
  }

  /** Requires that `peek` has nothing. Afterwards it has, or the source is done; or rejects as operations do. */
  async fill(): Promise<void> {
    while (this.at >= this.items.length && !this.isDone) {
      this.fetch();
      await this.fetching;
      this.fetching = undefined;
      if (this.failure !== undefined) {
        // It may have failed long ago, when nobody waited for it.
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
    if (onWeaker === undefined || context.level === ConsistencyLevel.One) return this.fetchWithin(part, limitMs);
    const forLeadersMs = Math.min(leadersShare * limitMs, maxForLeadersMs);
    try {
      return await this.fetchWithin(part, forLeadersMs);
    } catch (error) {
      if (!isRingraftError(error, 'NO_LEADER') && !isRingraftError(error, 'TIMEOUT')) throw error;
      // That the caller's time is over says nothing about the leaders.
      if (progress.leftMs <= 0) throw error;
      if ((context.level as ConsistencyLevel) !== ConsistencyLevel.One) onWeaker();
      context.level = ConsistencyLevel.One;
    }
    // What was split off meanwhile is a source of its own by now.
    return this.fetchWithin({ routes: this.remaining, bounds: part.bounds }, limitMs - forLeadersMs);
  }

  private async fetchWithin(part: ScanPart, limitMs: number): Promise<PageOutcome> {
    const { clock, random, progress, isMerging, routes: table } = this.context;
    const attempt = new PageAttempt(this.context, part, new PageWait(progress, limitMs));
    for (let backOffs = 0; ; ) {
      // A scan may take longer than its map holds.
      this.context.checkHistory();
      attempt.routes = isMerging
        ? attempt.routes.map(({ arcStart }) => table.mergingRouteAt(arcStart))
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
        await pause(clock, backOffMs(random, backOffs++));
        attempt.hops = 0;
      }
    }
  }

  private boundsBehind(part: ScanPart, page: ScanPage): ScanBounds {
    const last = page.resumeAfter.length > 0 ? page.resumeAfter : page.pairs.at(-1)?.key;
    if (last === undefined) throw new RingraftError('BAD_REQUEST', 'a page of a scan does not say where it ended');
    // Copied: the page's memory must not live as long as the scan.
    return boundsAfter(part.bounds, Buffer.from(last), this.context.reverse);
  }
}

/** One page's requests, until one is answered. */
class PageAttempt {
  avoid: NodeLink | undefined;
  hops = 0;
  routes: readonly ShardRoute[];
  replica: NodeLink | undefined;
  private lastError: RingraftError | undefined;

  constructor(
    private readonly context: ScanContext,
    private readonly part: ScanPart,
    readonly wait: PageWait,
  ) {
    this.routes = part.routes;
    this.replica = part.replica;
  }

  /** The page, or undefined when the request should go elsewhere or again. Throws what no retry can better. */
  async ask(link: NodeLink): Promise<ScanPage | undefined> {
    const { inbox, clock, cluster, progress } = this.context;
    const requestMs = this.wait.requestMs;
    const sentMs = clock.nowMs();
    try {
      const payload = encodeScanRequest(this.request(requestMs));
      const { payload: answer } = await inbox.request(scanSubject(cluster, link.id), payload, requestMs);
      const page = decodeScanPage(answer);
      if (page.code === 0) return page;
      throw new RingraftError(
        codeOf(page.code) ?? 'BAD_REQUEST',
        page.message || `the node answered code ${page.code}`,
      );
    } catch (error) {
      // The caller's time ran out while pages were coming: that says nothing about the node. A timer may fire a little early.
      if (isRingraftError(error, 'TIMEOUT') && progress.hasBegun && progress.leftMs < 1) return undefined;
      if (isRingraftError(error, 'TIMEOUT')) this.wait.noteSilence(requestMs, clock.nowMs() - sentMs);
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
      ...(this.context.withMemberExpiries === true && { withMemberExpiries: true }),
      timeoutMs: requestMs < usualPatienceMs ? Math.ceil(requestMs) : 0,
      ...(query === undefined ? {} : { query }),
    };
  }

  /**
   * Of the items of a page, those that come from these shards, and some: keys are spread over the shards at random, so a page
   * that is too small is rare, and another one is asked for then.
   */
  private share(pageItems: number): number {
    const expected = (pageItems * this.routes.length) / this.context.shards.length;
    return Math.min(pageItems, Math.ceil(expected + 3 * Math.sqrt(expected)) + 1);
  }

  private onFailure(link: NodeLink, error: unknown): void {
    const { routes, clock, onMapDoubted } = this.context;
    if (!isRingraftError(error)) throw error;
    if (isNoResponders(error)) {
      routes.onUnreachable(link, clock.nowMs() + downMs);
      this.noteNoLeader(link);
      onMapDoubted();
    } else if (error.code === 'TIMEOUT') {
      for (const route of this.routes) routes.onSilent(route, link);
      this.avoid = link;
      // An attempt cut short by the limit says less than what was known before.
      if (!this.wait.isOver) this.lastError = error;
      onMapDoubted();
    } else if (error.code === 'BUSY' || error.code === 'NO_QUORUM') {
      this.lastError = error;
      this.hops = maxHops;
      // A node that was rolled back says BUSY for ever about a bucket or index that only this client's map has.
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
    this.lastError = new RingraftError('NO_LEADER', `no node leads shard ${shards}`);
  }

  throwIfOver(): void {
    if (!this.wait.isOver) return;
    const { limitMs } = this.wait;
    const { hasBegun, leftMs } = this.context.progress;
    if (this.lastError === undefined && hasBegun && leftMs <= 0) throw outOfTime();
    if (this.lastError === undefined || this.lastError.code === 'TIMEOUT') {
      throw new RingraftError('TIMEOUT', `no page of the scan within ${limitMs} ms`, { cause: this.lastError });
    }
    throw new RingraftError(this.lastError.code, `${this.lastError.message}; gave up after ${limitMs} ms`);
  }
}
