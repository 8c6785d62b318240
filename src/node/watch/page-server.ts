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
import { type HeldRequest, type LimitCounter, ReadAdmission, ReadQueues } from './read-admission.js';
import type { WatchAnswer } from './response-format.js';
import type { CheckedWatchQuery, PageInProgress, SourcePage } from './watch-source.js';
import { earliestOf, type Waiter, type WatcherGroup } from './watcher-groups.js';

const maxOtherNodes = 4;

export type PageServerParts = {
  readonly clock: Clock;
  /** The other nodes that have replicas. */
  readonly otherNodes: () => readonly NodeId[];
  readonly countLimit: LimitCounter;
  readonly countResets: (reason: ResetReason, watchers: number) => void;
};

/** The request that a watcher would send after this page. */
export const queryAfter = <Query extends CheckedWatchQuery>(query: Query, { since }: WatchAnswer): Query => ({
  ...query,
  since,
  foreign: undefined,
  isFresh: false,
  isFromNow: false,
});

export class PageServer {
  private readonly reads: ReadQueues;
  private rotations = 0;
  private isStopped = false;

  constructor(private readonly parts: PageServerParts) {
    this.reads = new ReadQueues(parts.clock, parts.countLimit);
  }

  /**
   * `build` resolves with undefined if the group waits instead. `request` is the watcher whose cancellation ends the
   * building. Never rejects.
   */
  async serve(
    { pages, waiters }: Pick<WatcherGroup, 'pages' | 'waiters'>,
    build: (page: PageInProgress) => Promise<SourcePage | undefined>,
    request?: HeldRequest,
  ): Promise<void> {
    const turns = new ReadAdmission(this.reads, earliestOf(waiters), request);
    const events = pages.begin();
    let page: SourcePage | undefined;
    let message: unknown;
    try {
      page = await build({ events, turns });
      message = page && events.finish(this.withOtherNodes(page.answer));
    } catch (error) {
      for (const { asker } of waiters) asker.fail(error);
      page = undefined;
    }
    turns.close(page && this.send(page, message, events.count > 0, waiters));
  }

  /** Returns the results of `ResponseSink.answer`. */
  private send(page: SourcePage, message: unknown, hasEvents: boolean, waiters: readonly Waiter[]): unknown[] {
    const { isCaughtUp, resetReason } = page.answer;
    if (resetReason !== undefined) this.parts.countResets(resetReason, waiters.length);
    const nowMs = this.parts.clock.nowMs();
    const following: Waiter[] = [];
    const ending: Waiter[] = [];
    for (const waiter of waiters) {
      const { asker, endsMs } = waiter;
      const mayGoOn = isCaughtUp && hasEvents && nowMs < endsMs && asker.isCancelled !== true;
      (mayGoOn && asker.push?.(message) === true ? following : ending).push(waiter);
    }
    if (following.length > 0) page.follow(following);
    // A stopping node may still lead, but will not answer the next request.
    const leader = ending.length > 0 && isCaughtUp && !this.isStopped ? page.leader() : undefined;
    return ending.map(({ asker }) => asker.answer(message, leader));
  }

  /**
   * Suggests other nodes to the watcher. The list rotates, so that a watcher eventually tries every node of a large
   * cluster.
   */
  private withOtherNodes(answer: WatchAnswer): WatchAnswer {
    if (answer.lacksLeader !== true) return answer;
    const others = this.parts.otherNodes();
    const first = this.rotations++ % Math.max(1, others.length);
    return { ...answer, otherNodes: [...others.slice(first), ...others.slice(0, first)].slice(0, maxOtherNodes) };
  }

  /** Refuses the requests that wait for admission. */
  stop(): void {
    this.isStopped = true;
    this.reads.refuseWaiting();
  }
}
