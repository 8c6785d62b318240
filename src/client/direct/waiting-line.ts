/**
 * The FIFO queue of operations that wait for admission. A multi-key batch is one item, and its operations are created
 * only as they are admitted, so that a million keys do not need a million objects.
 */
import type { PendingOperation } from './pending-operation.js';

type Lazy = { readonly count: number; next: number; readonly make: (at: number) => PendingOperation | undefined };
type Item = { readonly pending: PendingOperation } | Lazy;

/** The number of consumed slots at the front from which the array is compacted. */
const compactAt = 1024;

export class WaitingLine {
  /** Slots before `head` are consumed and cleared, because one item may retain a batch of many megabytes. */
  private items: (Item | undefined)[] = [];
  private head = 0;
  /** The next operation of the lazy item at the head, created but not yet taken. */
  private made: PendingOperation | undefined;

  /** The number of queued items. A batch counts as one. */
  get length(): number {
    return this.items.length - this.head;
  }

  push(pending: PendingOperation): void {
    this.items.push({ pending });
  }

  /** `make(at)` is called once for each position below `count`, in order. It returns undefined to skip a position. */
  pushLazily(count: number, make: (at: number) => PendingOperation | undefined): void {
    if (count > 0) this.items.push({ count, next: 0, make });
  }

  peek(): PendingOperation | undefined {
    while (this.head < this.items.length) {
      const item = this.items[this.head] as Item;
      if ('pending' in item) return item.pending;
      while (this.made === undefined && item.next < item.count) this.made = item.make(item.next++);
      if (this.made !== undefined) return this.made;
      this.drop();
    }
    return undefined;
  }

  /** Removes the operation that `peek` returned. */
  shift(): void {
    if (this.made !== undefined) this.made = undefined;
    else this.drop();
  }

  private drop(): void {
    this.items[this.head++] = undefined;
    if (this.head < compactAt || this.head * 2 < this.items.length) return;
    this.items = this.items.slice(this.head);
    this.head = 0;
  }

  /**
   * Removes the operations that are past their deadline. Operations not yet created expire only if `nowMs` is infinite.
   */
  expire(nowMs: number, onExpired: (pending: PendingOperation) => void): void {
    if (this.length === 0) return;
    const isEnd = nowMs === Number.POSITIVE_INFINITY;
    const expired: PendingOperation[] = [];
    if (this.made !== undefined && nowMs >= this.made.deadlineMs) {
      expired.push(this.made);
      this.made = undefined;
    }
    const isExpired = (item: Item): boolean => 'pending' in item && nowMs >= item.pending.deadlineMs;
    const line = this.items.slice(this.head) as Item[];
    for (const item of line) {
      if ('pending' in item) {
        if (isExpired(item)) expired.push(item.pending);
      } else if (isEnd) {
        while (item.next < item.count) {
          const pending = item.make(item.next++);
          if (pending !== undefined) expired.push(pending);
        }
      }
    }
    this.items = isEnd ? [] : line.filter((item) => !isExpired(item));
    this.head = 0;
    for (const pending of expired) onExpired(pending);
  }
}
