/**
 * Watchers who wait, together with all who wait for changes of the same keys. They know the same, which is everything that the feed knows, so
 * nothing is kept of it; and once something has changed, their answer is made once.
 *
 * Invariants:
 * 1. Whoever waits hears of every change from then on, or his time is over.
 * 2. Nobody joins an audience that was woken: he may know what the others are yet to be told.
 */
import { append, type Clock, type RingraftError, type Timer } from '../../base/index.js';
import type { Change } from '../../storage/state-machine/index.js';
import type { ShardFeed } from './bucket-feed.js';
import type { Pages } from './cursor.js';
import { PrefixIndex, type Selection } from './prefix-index.js';

/** By shard: up to which revision they know everything. Of the others it is up to where the feed does. */
export type Woken = ReadonlyMap<ShardFeed, number>;

/** Who is told the answer, or why there is none: one of the two, once. */
export type Asker<Message = unknown> = {
  /** May return a promise that resolves when the message has left the node, or was refused. */
  answer(message: Message): unknown;
  fail(reason: unknown): void;
};

/** One request. */
export type Waiter = { readonly endsMs: number; readonly asker: Asker };

/** Whose time is over is told so much later at most: nobody has a timer of his own. */
const lookEveryMs = 100;

export class WatcherGroup {
  woken: Map<ShardFeed, number> | undefined;
  private readonly prefix: string;
  private readonly isExact: boolean;

  constructor(
    { prefix, isExact }: Selection,
    readonly pages: Pages,
    public waiters: Waiter[],
  ) {
    // As text: a few bytes of a buffer hold all the memory that they were cut from.
    this.prefix = prefix.toString('latin1');
    this.isExact = isExact;
  }

  get selection(): Selection {
    return { prefix: Buffer.from(this.prefix, 'latin1'), isExact: this.isExact };
  }
}

function earliestOf(waiters: readonly Waiter[]): number {
  let earliestMs = Number.POSITIVE_INFINITY;
  for (const { endsMs } of waiters) earliestMs = Math.min(earliestMs, endsMs);
  return earliestMs;
}

const nothing: Woken = new Map();

export type WatcherGroupsParts = {
  readonly clock: Clock;
  /** They wait no more: there is something to tell them, or their time is over. */
  readonly onWoken: (audience: WatcherGroup, woken: Woken) => void;
};

export class WatcherGroups {
  private readonly waiting = new PrefixIndex<WatcherGroup>();
  private timer: Timer | undefined;
  /** When the timer looks who has waited for long enough. */
  private lookMs = Number.POSITIVE_INFINITY;
  private lookedMs = Number.NEGATIVE_INFINITY;

  constructor(private readonly parts: WatcherGroupsParts) {}

  /** Requests. */
  get size(): number {
    let size = 0;
    for (const { waiters } of this.waiting.all) size += waiters.length;
    return size;
  }

  /** All of them know everything that the feed knows. */
  add(audience: WatcherGroup): void {
    const { selection, pages, waiters } = audience;
    if (waiters.length === 0) return;
    let joined: WatcherGroup | undefined;
    for (const other of this.waiting.at(selection)) {
      if (other.pages === pages && other.woken === undefined) joined = other;
    }
    if (joined === undefined) {
      joined = new WatcherGroup(selection, pages, [...waiters]);
      this.waiting.add(selection, joined);
    } else append(joined.waiters, waiters);
    this.lookBy(earliestOf(waiters));
  }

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

  /** Those whose time is over wait no more. */
  private look(): void {
    const nowMs = Math.max(this.parts.clock.nowMs(), this.lookMs);
    this.lookedMs = nowMs;
    this.rest();
    const over: WatcherGroup[] = [];
    let nextMs = Number.POSITIVE_INFINITY;
    for (const audience of this.waiting.all) {
      const { waiters, pages } = audience;
      const endsMs = earliestOf(waiters);
      if (endsMs > nowMs || audience.woken !== undefined) {
        nextMs = Math.min(nextMs, endsMs);
        continue;
      }
      const { selection } = audience;
      const left = waiters.filter((waiter) => waiter.endsMs > nowMs);
      const ended = waiters.filter((waiter) => waiter.endsMs <= nowMs);
      over.push(new WatcherGroup(selection, pages, ended));
      audience.waiters = left;
      if (left.length === 0) this.waiting.remove(selection, audience);
      else nextMs = Math.min(nextMs, earliestOf(left));
    }
    if (nextMs < Number.POSITIVE_INFINITY) this.lookBy(nextMs);
    for (const audience of over) this.parts.onWoken(audience, nothing);
  }

  onChanges(shard: ShardFeed, changes: readonly Change[]): void {
    for (const { key, revision } of changes) {
      for (const audience of this.waiting.of(key)) this.wake(audience, shard, revision - 1);
    }
  }

  onGap(shard: ShardFeed, known: number): void {
    for (const audience of this.waiting.all) this.wake(audience, shard, known);
  }

  private wake(audience: WatcherGroup, shard: ShardFeed, known: number): void {
    const woken = audience.woken ?? this.wakeSoon(audience);
    if (!woken.has(shard)) woken.set(shard, known);
  }

  /** Other shards may have changes for them that came in the same message. */
  private wakeSoon(audience: WatcherGroup): Map<ShardFeed, number> {
    const woken = new Map<ShardFeed, number>();
    audience.woken = woken;
    void Promise.resolve().then(() => {
      this.remove(audience);
      this.parts.onWoken(audience, woken);
    });
    return woken;
  }

  /** All are answered: with the error, where there is one, else as if their time were over. */
  end(reason: RingraftError | undefined): void {
    for (const audience of [...this.waiting.all]) {
      if (reason === undefined) audience.woken ?? this.wakeSoon(audience);
      else {
        this.remove(audience);
        for (const { asker } of audience.waiters) asker.fail(reason);
      }
    }
  }

  private remove(audience: WatcherGroup): void {
    this.waiting.remove(audience.selection, audience);
    if (this.waiting.all.size === 0) this.rest();
  }
}
