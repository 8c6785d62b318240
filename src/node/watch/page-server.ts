/**
 * Builds one page of a watch with a source, and sends it to all watchers of a group. It owns what does not depend on the
 * kind of bucket: read admission, the encoding, and the choice between pushing a page and ending the request with it.
 *
 * Invariants:
 * 1. A page is encoded once, however many watchers get it.
 * 2. Only a caught-up page with events is pushed. Any other page ends the request, so a watcher that is behind sets the
 *    pace, and one that waits holds nothing but its place in a group.
 */
import type { Clock, NodeId } from '../../base/index.js';
import type { ResetReason } from '../../protocol/wire/index.js';
import { type HeldRequest, type LimitHitCounter, ReadAdmission, ReadQueues } from './read-admission.js';
import type { EventSink, PageFormat, WatchResult } from './response-format.js';
import {
  type CheckedWatchQuery,
  deadlineOf,
  earliestDeadlineOf,
  type PageInProgress,
  type WatchSourcePage,
  type WatchWaiter,
} from './watch-source.js';

const maxSuggestedNodes = 4;

/** The requests that get the same page. */
type Recipients = { readonly pageFormat: PageFormat; readonly waiters: readonly WatchWaiter[] };

export type PageServerDeps = {
  readonly clock: Clock;
  /** The other nodes that have replicas. */
  readonly otherNodes: () => readonly NodeId[];
  readonly countLimit: LimitHitCounter;
  readonly countResets: (reason: ResetReason, watchers: number) => void;
};

/** The request that a watcher would send after this page. */
export const nextQueryAfter = <Query extends CheckedWatchQuery>(query: Query, { since }: WatchResult): Query => ({
  ...query,
  since,
  foreignTokenReason: undefined,
  isFresh: false,
  isFromNow: false,
});

export class PageServer {
  private readonly readQueues: ReadQueues;
  private suggestionRotation = 0;
  private isStopped = false;

  constructor(private readonly deps: PageServerDeps) {
    this.readQueues = new ReadQueues(deps.clock, deps.countLimit);
  }

  /**
   * `buildPage` resolves with undefined if the group waits instead. `request` is the watcher whose cancellation ends the
   * building. Never rejects.
   */
  async buildAndSendPage(
    { pageFormat, waiters }: Recipients,
    buildPage: (page: PageInProgress) => Promise<WatchSourcePage | undefined>,
    request?: HeldRequest,
  ): Promise<void> {
    const readAdmission = new ReadAdmission(this.readQueues, earliestDeadlineOf(waiters), request);
    const events = pageFormat.newSink();
    let page: WatchSourcePage | undefined;
    let message: unknown;
    try {
      page = await buildPage({ events, readAdmission });
      message = page && events.finish(this.withSuggestedNodes(page.result));
    } catch (error) {
      for (const { responseSink } of waiters) responseSink.fail(error);
      page = undefined;
    }
    readAdmission.close(page && this.send(page, message, events.count > 0, waiters));
  }

  /** Sends a page that needs no read. Returns false, and sends nothing, if `buildPage` returns undefined. */
  sendFromMemory(
    { pageFormat, waiters }: Recipients,
    buildPage: (events: EventSink) => WatchSourcePage | undefined,
  ): boolean {
    const events = pageFormat.newSink();
    let page: WatchSourcePage | undefined;
    let message: unknown;
    try {
      page = buildPage(events);
      message = page && events.finish(page.result);
    } catch (error) {
      for (const { responseSink } of waiters) responseSink.fail(error);
      return true;
    }
    if (page !== undefined) this.send(page, message, events.count > 0, waiters);
    return page !== undefined;
  }

  /** Returns the results of `ResponseSink.respond`. */
  private send(
    page: WatchSourcePage,
    message: unknown,
    hasEvents: boolean,
    waiters: readonly WatchWaiter[],
  ): unknown[] {
    const { isCaughtUp, resetReason } = page.result;
    if (resetReason !== undefined) this.deps.countResets(resetReason, waiters.length);
    const nowMs = this.deps.clock.nowMs();
    const continuingWaiters: WatchWaiter[] = [];
    const endingWaiters: WatchWaiter[] = [];
    for (const waiter of waiters) {
      const canContinue = isCaughtUp && hasEvents && nowMs < deadlineOf(waiter);
      (canContinue && waiter.responseSink.push?.(message) === true ? continuingWaiters : endingWaiters).push(waiter);
    }
    if (continuingWaiters.length > 0) page.follow(continuingWaiters);
    // A stopping node may still lead, but will not answer the next request.
    const leader = endingWaiters.length > 0 && isCaughtUp && !this.isStopped ? page.leader() : undefined;
    return endingWaiters.map(({ responseSink }) => responseSink.respond(message, leader));
  }

  /**
   * Suggests other nodes to the watcher. The list rotates, so that a watcher eventually tries every node of a large
   * cluster.
   */
  private withSuggestedNodes(result: WatchResult): WatchResult {
    if (result.isLeaderUnreachable !== true) return result;
    const otherNodes = this.deps.otherNodes();
    const startIndex = this.suggestionRotation++ % Math.max(1, otherNodes.length);
    return {
      ...result,
      otherNodes: [...otherNodes.slice(startIndex), ...otherNodes.slice(0, startIndex)].slice(0, maxSuggestedNodes),
    };
  }

  /** Refuses the requests that wait for admission. */
  stop(): void {
    this.isStopped = true;
    this.readQueues.refuseWaiting();
  }
}
