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
import type { Change } from '../../storage/state-machine/index.js';
import type { ShardFeed } from './bucket-feed.js';
import { PrefixIndex, type Selection } from './prefix-index.js';
import type { HeldRequest } from './read-admission.js';
import type { Pages } from './response-format.js';

/** The position of a woken group in each shard that woke it. In the other shards it is at the feed's revision. */
export type Woken = ReadonlyMap<ShardFeed, number>;

/** Receives the outcome of a request: any number of pushed pages, and then exactly one call of `answer` or `fail`. */
export type ResponseSink<Message = unknown> = HeldRequest & {
  /** Sends a page at once, and leaves the request open. Returns false, and sends nothing, if the page must end it. */
  push?(message: Message): boolean;
  /**
   * May return a promise that resolves when the message has left the node, or was refused. `leader` is the node that
   * leads all watched shards, if there is one.
   */
  answer(message: Message, leader?: NodeId): unknown;
  fail(reason: unknown): void;
};

/** One waiting request. */
export type Waiter = { readonly endsMs: number; readonly asker: ResponseSink };

/** Timeouts fire up to this much late, because all requests share one timer. */
const lookEveryMs = 100;

export class WatcherGroup {
  woken: Map<ShardFeed, number> | undefined;
  private readonly prefix: string;
  private readonly isExact: boolean;
  readonly filter: Selection['filter'];

  constructor(
    { prefix, isExact, filter }: Selection,
    readonly pages: Pages,
    public waiters: Waiter[],
  ) {
    // Stored as a string, because a slice of a Buffer would retain the whole Buffer.
    this.prefix = prefix.toString('latin1');
    this.isExact = isExact;
    this.filter = filter;
  }

  get selection(): Selection {
    return { prefix: Buffer.from(this.prefix, 'latin1'), isExact: this.isExact, filter: this.filter };
  }
}

const deadlineOf = ({ endsMs, asker }: Waiter): number => (asker.isCancelled === true ? 0 : endsMs);

export function earliestOf(waiters: readonly Waiter[]): number {
  let earliestMs = Number.POSITIVE_INFINITY;
  for (const waiter of waiters) earliestMs = Math.min(earliestMs, deadlineOf(waiter));
  return earliestMs;
}

const nothing: Woken = new Map();

export type WatcherGroupsParts = {
  readonly clock: Clock;
  /** Called when a group stops waiting, because of a change or a timeout. */
  readonly onWoken: (group: WatcherGroup, woken: Woken) => void;
};

export class WatcherGroups {
  private readonly waiting = new PrefixIndex<WatcherGroup>();
  private timer: Timer | undefined;
  /** When the timer next checks for timeouts. */
  private lookMs = Number.POSITIVE_INFINITY;
  private lookedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly parts: WatcherGroupsParts) {}

  /** The number of waiting requests. */
  get size(): number {
    let size = 0;
    for (const { waiters } of this.waiting.all) size += waiters.length;
    return size;
  }

  get isEmpty(): boolean {
    return this.waiting.all.size === 0;
  }

  /** Makes the group's requests wait. They must all be caught up with the feed. */
  add(group: WatcherGroup): void {
    const { selection, pages, waiters } = group;
    if (waiters.length === 0) return;
    let joined: WatcherGroup | undefined;
    for (const other of this.waiting.at(selection)) {
      const isAlike = other.pages === pages && other.filter?.text === selection.filter?.text;
      if (isAlike && other.woken === undefined) joined = other;
    }
    if (joined === undefined) {
      joined = new WatcherGroup(selection, pages, [...waiters]);
      this.waiting.add(selection, joined);
    } else append(joined.waiters, waiters);
    for (const { asker } of waiters) asker.onCancel = this.lookSoon;
    this.lookBy(earliestOf(waiters));
  }

  private readonly lookSoon = (): void => this.lookBy(0);

  private lookBy(endsMs: number): void {
    const { clock } = this.parts;
    const atMs = Math.max(endsMs, this.lookedMs + lookEveryMs);
    if (atMs >= this.lookMs) return;
    this.timer?.cancel();
    this.lookMs = atMs;
    this.timer = clock.after(Math.max(0, atMs - clock.nowMs()), () => this.look());
  }

  private rest(): void {
    this.timer?.cancel();
    this.lookMs = Number.POSITIVE_INFINITY;
  }

  /** Wakes the requests that have timed out. */
  private look(): void {
    const nowMs = Math.max(this.parts.clock.nowMs(), this.lookMs);
    this.lookedMs = nowMs;
    this.rest();
    const over: WatcherGroup[] = [];
    let nextMs = Number.POSITIVE_INFINITY;
    for (const group of this.waiting.all) {
      const { waiters, pages } = group;
      const endsMs = earliestOf(waiters);
      if (endsMs > nowMs || group.woken !== undefined) {
        nextMs = Math.min(nextMs, endsMs);
        continue;
      }
      const { selection } = group;
      const left = waiters.filter((waiter) => deadlineOf(waiter) > nowMs);
      const ended = waiters.filter((waiter) => deadlineOf(waiter) <= nowMs);
      over.push(new WatcherGroup(selection, pages, ended));
      group.waiters = left;
      if (left.length === 0) this.waiting.remove(selection, group);
      else nextMs = Math.min(nextMs, earliestOf(left));
    }
    if (nextMs < Number.POSITIVE_INFINITY) this.lookBy(nextMs);
    for (const group of over) this.parts.onWoken(group, nothing);
  }

  onChanges(shard: ShardFeed, changes: readonly Change[]): void {
    for (const { key, revision } of changes) {
      for (const group of this.waiting.of(key)) {
        if (group.filter?.matches(key) !== false) this.wake(group, shard, revision - 1);
      }
    }
  }

  onGap(shard: ShardFeed, known: number): void {
    for (const group of this.waiting.all) this.wake(group, shard, known);
  }

  private wake(group: WatcherGroup, shard: ShardFeed, known: number): void {
    const woken = group.woken ?? this.wakeSoon(group);
    if (!woken.has(shard)) woken.set(shard, known);
  }

  /** Wakes the group in a microtask, because the same message may have changes for it in other shards. */
  private wakeSoon(group: WatcherGroup): Map<ShardFeed, number> {
    const woken = new Map<ShardFeed, number>();
    group.woken = woken;
    void Promise.resolve().then(() => {
      this.remove(group);
      this.parts.onWoken(group, woken);
    });
    return woken;
  }

  /** Ends all waiting requests: with the error if one is given, otherwise as if they had timed out. */
  end(reason: RingraftError | undefined): void {
    for (const group of [...this.waiting.all]) {
      if (reason === undefined) group.woken ?? this.wakeSoon(group);
      else {
        this.remove(group);
        for (const { asker } of group.waiters) asker.fail(reason);
      }
    }
  }

  private remove(group: WatcherGroup): void {
    this.waiting.remove(group.selection, group);
    if (this.isEmpty) this.rest();
  }
}
