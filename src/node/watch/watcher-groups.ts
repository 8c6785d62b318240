/**
 * Groups the waiting watch requests by their selection. All of them are caught up with the feed, so no position is
 * stored per watcher, and after a change one response is built for the whole group.
 *
 * Invariants:
 * 1. A waiting request is woken by the next matching change, or times out.
 * 2. No request joins a group that has been woken, because it may already have the changes that the group has yet to be
 *    sent.
 */
import { append, type Clock, type NodeId, type RingraftError, type Timer } from '../../base/index.js';
import type { ChangeRingEntry } from '../../storage/state-machine/index.js';
import { type KeySelection, PrefixIndex } from './prefix-index.js';
import type { HeldRequest } from './read-admission.js';
import type { PageFormat } from './response-format.js';
import type { ShardFeed } from './sharded/bucket-feed.js';

/** The position of a woken group in each shard that woke it. In the other shards it is at the feed's revision. */
export type WakePositions = ReadonlyMap<ShardFeed, number>;

/** Receives the outcome of a request: any number of pushed pages, and then exactly one call of `respond` or `fail`. */
export type ResponseSink<Message = unknown> = HeldRequest & {
  /** Sends a page at once, and leaves the request open. Returns false, and sends nothing, if the page must end it. */
  push?(message: Message): boolean;
  /**
   * May return a promise that resolves when the message has left the node, or was refused. `leader` is the node that
   * leads all watched shards, if there is one.
   */
  respond(message: Message, leader?: NodeId): unknown;
  fail(reason: unknown): void;
};

/** One waiting request. */
export type WatchWaiter = { readonly deadlineMs: number; readonly responseSink: ResponseSink };

/** Timeouts fire up to this much late, because all requests share one timer. */
const timeoutCheckIntervalMs = 100;

export class WatcherGroup {
  wakePositions: Map<ShardFeed, number> | undefined;
  private readonly prefix: string;
  private readonly isExact: boolean;
  readonly filter: KeySelection['filter'];

  constructor(
    { prefix, isExact, filter }: KeySelection,
    readonly pageFormat: PageFormat,
    public waiters: WatchWaiter[],
  ) {
    // Stored as a string, because a slice of a Buffer would retain the whole Buffer.
    this.prefix = prefix.toString('latin1');
    this.isExact = isExact;
    this.filter = filter;
  }

  get selection(): KeySelection {
    return { prefix: Buffer.from(this.prefix, 'latin1'), isExact: this.isExact, filter: this.filter };
  }
}

const deadlineOf = ({ deadlineMs, responseSink }: WatchWaiter): number =>
  responseSink.isCancelled === true ? 0 : deadlineMs;

export function earliestDeadlineOf(waiters: readonly WatchWaiter[]): number {
  let earliestMs = Number.POSITIVE_INFINITY;
  for (const waiter of waiters) earliestMs = Math.min(earliestMs, deadlineOf(waiter));
  return earliestMs;
}

const noWakePositions: WakePositions = new Map();

export type WatcherGroupsDeps = {
  readonly clock: Clock;
  /** Called when a group stops waiting, because of a change or a timeout. */
  readonly onWoken: (group: WatcherGroup, wakePositions: WakePositions) => void;
};

export class WatcherGroups {
  private readonly waitingGroups = new PrefixIndex<WatcherGroup>();
  private timer: Timer | undefined;
  /** When the timer next checks for timeouts. */
  private nextCheckMs = Number.POSITIVE_INFINITY;
  private lastCheckMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly deps: WatcherGroupsDeps) {}

  /** The number of waiting requests. */
  get size(): number {
    let size = 0;
    for (const { waiters } of this.waitingGroups.all) size += waiters.length;
    return size;
  }

  get isEmpty(): boolean {
    return this.waitingGroups.all.size === 0;
  }

  /** Makes the group's requests wait. They must all be caught up with the feed. */
  add(group: WatcherGroup): void {
    const { selection, pageFormat, waiters } = group;
    if (waiters.length === 0) return;
    let targetGroup: WatcherGroup | undefined;
    for (const candidate of this.waitingGroups.watchesWithSelection(selection)) {
      const isCompatible = candidate.pageFormat === pageFormat && candidate.filter?.text === selection.filter?.text;
      if (isCompatible && candidate.wakePositions === undefined) targetGroup = candidate;
    }
    if (targetGroup === undefined) {
      targetGroup = new WatcherGroup(selection, pageFormat, [...waiters]);
      this.waitingGroups.add(selection, targetGroup);
    } else append(targetGroup.waiters, waiters);
    for (const { responseSink } of waiters) responseSink.onCancel = this.checkTimeoutsSoon;
    this.scheduleTimeoutCheck(earliestDeadlineOf(waiters));
  }

  private readonly checkTimeoutsSoon = (): void => this.scheduleTimeoutCheck(0);

  private scheduleTimeoutCheck(deadlineMs: number): void {
    const { clock } = this.deps;
    const atMs = Math.max(deadlineMs, this.lastCheckMs + timeoutCheckIntervalMs);
    if (atMs >= this.nextCheckMs) return;
    this.timer?.cancel();
    this.nextCheckMs = atMs;
    this.timer = clock.after(Math.max(0, atMs - clock.nowMs()), () => this.wakeTimedOutWaiters());
  }

  private cancelTimer(): void {
    this.timer?.cancel();
    this.nextCheckMs = Number.POSITIVE_INFINITY;
  }

  /** Wakes the requests that have timed out. */
  private wakeTimedOutWaiters(): void {
    const nowMs = Math.max(this.deps.clock.nowMs(), this.nextCheckMs);
    this.lastCheckMs = nowMs;
    this.cancelTimer();
    const expiredGroups: WatcherGroup[] = [];
    let nextDeadlineMs = Number.POSITIVE_INFINITY;
    for (const group of this.waitingGroups.all) {
      const { waiters, pageFormat } = group;
      const deadlineMs = earliestDeadlineOf(waiters);
      if (deadlineMs > nowMs || group.wakePositions !== undefined) {
        nextDeadlineMs = Math.min(nextDeadlineMs, deadlineMs);
        continue;
      }
      const { selection } = group;
      const remainingWaiters = waiters.filter((waiter) => deadlineOf(waiter) > nowMs);
      const expiredWaiters = waiters.filter((waiter) => deadlineOf(waiter) <= nowMs);
      expiredGroups.push(new WatcherGroup(selection, pageFormat, expiredWaiters));
      group.waiters = remainingWaiters;
      if (remainingWaiters.length === 0) this.waitingGroups.remove(selection, group);
      else nextDeadlineMs = Math.min(nextDeadlineMs, earliestDeadlineOf(remainingWaiters));
    }
    if (nextDeadlineMs < Number.POSITIVE_INFINITY) this.scheduleTimeoutCheck(nextDeadlineMs);
    for (const group of expiredGroups) this.deps.onWoken(group, noWakePositions);
  }

  onChanges(shard: ShardFeed, changes: readonly ChangeRingEntry[]): void {
    for (const { key, revision } of changes) {
      for (const group of this.waitingGroups.watchesMatching(key)) {
        if (group.filter?.matches(key) !== false) this.wake(group, shard, revision - 1);
      }
    }
  }

  onGap(shard: ShardFeed, knownRevision: number): void {
    for (const group of this.waitingGroups.all) this.wake(group, shard, knownRevision);
  }

  private wake(group: WatcherGroup, shard: ShardFeed, knownRevision: number): void {
    const wakePositions = group.wakePositions ?? this.wakeSoon(group);
    if (!wakePositions.has(shard)) wakePositions.set(shard, knownRevision);
  }

  /** Wakes the group in a microtask, because the same message may have changes for it in other shards. */
  private wakeSoon(group: WatcherGroup): Map<ShardFeed, number> {
    const wakePositions = new Map<ShardFeed, number>();
    group.wakePositions = wakePositions;
    void Promise.resolve().then(() => {
      this.remove(group);
      this.deps.onWoken(group, wakePositions);
    });
    return wakePositions;
  }

  /** Ends all waiting requests: with the error if one is given, otherwise as if they had timed out. */
  end(reason: RingraftError | undefined): void {
    for (const group of [...this.waitingGroups.all]) {
      if (reason === undefined) group.wakePositions ?? this.wakeSoon(group);
      else {
        this.remove(group);
        for (const { responseSink } of group.waiters) responseSink.fail(reason);
      }
    }
  }

  private remove(group: WatcherGroup): void {
    this.waitingGroups.remove(group.selection, group);
    if (this.isEmpty) this.cancelTimer();
  }
}
