/**
 * Follows one ordered bucket for all its watchers on this node, with one request at the leader, which pushes each version.
 *
 * Invariants:
 * 1. The feed serves only a reader whose claim it has seen to be part of its own history.
 * 2. It stops when it cannot be sure to have every marker, or has lost the leader. Its readers then ask the leader.
 */
import { type Clock, pause, type Timer } from '../../../base/index.js';
import { hasNews, positionAfter, type VersionPage, type VersionPosition } from '../../../protocol/wire/index.js';
import { VersionTail } from '../../../storage/state-machine/index.js';
import { keptMs, maxUnusedResponses } from '../feed-lifetime.js';
import { isSelected, PrefixIndex, type Selection } from '../prefix-index.js';
import type { HeldRequest } from '../read-admission.js';
import { everyKey, type OrderedBucket, retryMs, type VersionRequests } from './version-requests.js';

export type OrderedFeedParts = {
  readonly clock: Clock;
  readonly requests: VersionRequests;
  readonly bucket: OrderedBucket;
  /** The memory for the feed's recent versions. */
  readonly maxBytes: () => number;
  readonly onStop: () => void;
};

type Waiter = { readonly selection: Selection; readonly timer: Timer; readonly wake: (quiet: VersionPosition) => void };

/** Short, because a leader that is cut off shows only when a poll times out. */
const pollMs = 1000;
const maxSilenceMs = 1000;
const pageLimits = { maxBytes: 256 * 1024, maxCount: 4096 };
const maxSpans = 16;

/**
 * While the feed lags, it reports its own end as the head, so that its readers wait instead of asking again at once. That
 * includes a value that vanished while the page was read.
 */
const endOf = (page: VersionPage): VersionPage => ({
  ...page,
  versions: [],
  isComplete: true,
  firstHead: page.upTo,
  head: { ...page.head, revision: page.upTo, vanishedAt: Math.min(page.head.vanishedAt, page.shardRevision) },
});

export class OrderedFeed {
  private readonly tail: VersionTail;
  private readonly waiters = new PrefixIndex<Waiter>();
  /** For the latest failover numbers, the highest shard revision that is known to belong to this history. */
  private readonly spans = new Map<number, number>();
  private usedMs: number;
  private unusedPages = 0;
  /** Identifies the poll loop that counts. */
  private loop = 0;
  private isStopped = false;

  /** Starts after the page `last`. */
  constructor(
    private readonly parts: OrderedFeedParts,
    private last: VersionPage,
  ) {
    this.last = endOf(last);
    this.tail = new VersionTail(last.upTo);
    this.spans.set(last.failoverNumber, last.shardRevision);
    this.usedMs = parts.clock.nowMs();
    this.pollAgain();
  }

  get bucket(): OrderedBucket {
    return this.parts.bucket;
  }

  get waiting(): number {
    return this.waiters.all.size;
  }

  /** Whether the feed knows more than a reader at this position. */
  isPast(position: VersionPosition): boolean {
    return hasNews(this.last.head, position);
  }

  /** The selected versions after the position. Undefined if only the leader can tell. */
  pageAfter({ after, shardRevision, failoverNumber }: VersionPosition, selection: Selection): VersionPage | undefined {
    this.usedMs = this.parts.clock.nowMs();
    this.unusedPages = 0;
    const { last } = this;
    const provenUpTo = failoverNumber === 0 ? last.shardRevision : (this.spans.get(failoverNumber) ?? -1);
    if (after > last.upTo || shardRevision > provenUpTo) return undefined;
    const found = this.tail.since(after, (key) => isSelected(selection, key), pageLimits);
    return found && { ...last, versions: found.versions, upTo: found.cutAt ?? last.upTo };
  }

  /**
   * Resolves at the next change of a selected key, after `waitMs`, or when the feed stops. No selected key has changed
   * between the feed's position at the call and the position that it resolves with.
   */
  wait(selection: Selection, waitMs: number, request?: HeldRequest): Promise<VersionPosition> {
    return new Promise((wake) => {
      const waiter: Waiter = { selection, wake, timer: this.parts.clock.after(waitMs, () => this.wake(waiter)) };
      this.waiters.add(selection, waiter);
      if (request !== undefined) request.onCancel = () => this.wake(waiter);
    });
  }

  private wake(waiter: Waiter): void {
    if (!this.waiters.all.has(waiter)) return;
    waiter.timer.cancel();
    this.waiters.remove(waiter.selection, waiter);
    waiter.wake(positionAfter(this.last));
  }

  private wakeAll(): void {
    for (const waiter of [...this.waiters.all]) this.wake(waiter);
  }

  /** Abandons the poll in flight, which may wait at a former leader. */
  pollAgain(): void {
    void this.poll(++this.loop);
  }

  private async poll(loop: number): Promise<void> {
    const { clock, requests, bucket } = this.parts;
    const counts = (): boolean => loop === this.loop && !this.isStopped;
    let heardMs = clock.nowMs();
    const hear = (page: VersionPage): void => {
      if (!counts()) return;
      heardMs = clock.nowMs();
      const lacksMarker = !page.isComplete && page.head.droppedUpTo > this.last.upTo;
      if (page.isDiverged || lacksMarker || this.isUnused(heardMs)) this.stop();
      else this.take(page);
    };
    while (counts()) {
      const query = { ...positionAfter(this.last), retainedUpTo: 0, isNewestOnly: false, withoutValues: false };
      const page = await requests.ask(bucket, everyKey, { ...query, maxCount: pageLimits.maxCount }, pollMs, hear);
      if (page !== undefined) hear(page);
      else if (!counts()) return;
      else if (clock.nowMs() - heardMs > pollMs + maxSilenceMs) this.stop();
      else await pause(clock, retryMs);
    }
  }

  /** Called for each page. */
  private isUnused(nowMs: number): boolean {
    if (this.waiting > 0) return false;
    return nowMs - this.usedMs > keptMs || ++this.unusedPages > maxUnusedResponses;
  }

  private take(page: VersionPage): void {
    const { tail, spans } = this;
    // Trimmed first, so that the watchers that this page wakes find all of it.
    tail.trim(this.parts.maxBytes());
    for (const version of page.versions) {
      tail.add(version);
      for (const waiter of [...this.waiters.of(version.key)]) {
        if (waiter.selection.filter?.matches(version.key) !== false) this.wake(waiter);
      }
    }
    if (page.head.vanishedAt > this.last.shardRevision) this.wakeAll();
    this.last = endOf(page);
    spans.set(page.failoverNumber, page.shardRevision);
    if (spans.size > maxSpans) spans.delete(spans.keys().next().value as number);
  }

  /** Idempotent. */
  stop(): void {
    if (this.isStopped) return;
    this.isStopped = true;
    this.parts.onStop();
    this.wakeAll();
  }
}
