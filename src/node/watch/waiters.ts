/**
 * The watchers of one bucket that wait for a change, indexed by the keys that they watch. They share one timer.
 *
 * Invariant: `onDeadline` is called at most `deadlineCheckIntervalMs` late.
 */
import type { Clock, Timer } from '../../base/index.js';
import { type KeySelection, PrefixIndex } from './prefix-index.js';

const deadlineCheckIntervalMs = 100;

export type Waiter = {
  readonly selection: KeySelection;
  /** The filter of `selection`. It is read for every change, and a waiter may build its selection on demand. */
  readonly filter: KeySelection['filter'];
  /** Infinite while the waiter has no deadline. */
  readonly deadlineMs: number;
};

export class Waiters<Member extends Waiter> {
  private readonly index = new PrefixIndex<Member>();
  private timer: Timer | undefined;
  /** When the timer next checks the deadlines. */
  private nextCheckMs = Number.POSITIVE_INFINITY;
  private lastCheckMs = Number.NEGATIVE_INFINITY;

  /** `onDeadline` is called again at the next check, unless it removes the waiter or moves its deadline. */
  constructor(
    private readonly clock: Clock,
    private readonly onDeadline: (waiter: Member, nowMs: number) => void,
  ) {}

  get all(): ReadonlySet<Member> {
    return this.index.all;
  }

  add(waiter: Member): void {
    this.index.add(waiter.selection, waiter);
  }

  remove(waiter: Member): void {
    this.index.remove(waiter.selection, waiter);
    if (this.all.size === 0) this.cancelTimer();
  }

  /** The waiters with exactly this prefix or key, whatever their filters are. */
  withSelection(selection: KeySelection): Iterable<Member> {
    return this.index.watchesWithSelection(selection);
  }

  /** The waiters that watch the key. */
  matching(key: Buffer): readonly Member[] {
    return this.index.watchesMatching(key).filter(({ filter }) => filter?.matches(key) !== false);
  }

  /** Call it when a waiter gets a deadline, or an earlier one. */
  checkDeadlinesAt(deadlineMs: number): void {
    const { clock } = this;
    const atMs = Math.max(deadlineMs, this.lastCheckMs + deadlineCheckIntervalMs);
    if (atMs >= this.nextCheckMs) return;
    this.timer?.cancel();
    this.nextCheckMs = atMs;
    this.timer = clock.after(Math.max(0, atMs - clock.nowMs()), () => this.checkDeadlines());
  }

  private cancelTimer(): void {
    this.timer?.cancel();
    this.nextCheckMs = Number.POSITIVE_INFINITY;
  }

  private checkDeadlines(): void {
    const nowMs = Math.max(this.clock.nowMs(), this.nextCheckMs);
    this.lastCheckMs = nowMs;
    this.cancelTimer();
    let nextDeadlineMs = Number.POSITIVE_INFINITY;
    for (const waiter of this.all) {
      if (waiter.deadlineMs <= nowMs) this.onDeadline(waiter, nowMs);
      if (this.all.has(waiter)) nextDeadlineMs = Math.min(nextDeadlineMs, waiter.deadlineMs);
    }
    this.checkDeadlinesAt(nextDeadlineMs);
  }
}
