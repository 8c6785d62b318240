/**
 * A table of in-flight items by request id, which it assigns sequentially.
 *
 * It is not a `Map` because of garbage collection. Under churn a `Map` keeps moving to a new backing table, and each
 * old table references its successor and its former contents. Once one of them is in V8's old generation, all later
 * ones survive until a major collection. That can cost a busy client a third of its time.
 *
 * Invariants:
 * 1. The item with number n is in slot n modulo the number of slots. A number whose slot is taken is skipped.
 * 2. At least half of the slots are free, so a free number is found in a few steps.
 */
import { assert } from '../../base/index.js';

const minSlots = 64;
const maxSlots = 2 ** 31;

export class NumberedTable<Item> {
  private items: (Item | undefined)[] = new Array(minSlots).fill(undefined);
  private numbers = new Uint32Array(minSlots);
  private count = 0;
  private last = 0;

  get size(): number {
    return this.count;
  }

  /** Returns the item's number: 32 bits, not 0, and unique within the table. */
  add(item: Item): number {
    if (this.count * 2 >= this.items.length) this.grow();
    const slot = this.slotOf(this.nextNumber());
    this.items[slot] = item;
    this.numbers[slot] = this.last;
    this.count++;
    return this.last;
  }

  /** Consumes and returns the next free number without storing an item. */
  nextNumber(): number {
    do this.last = (this.last + 1) >>> 0;
    while (this.last === 0 || this.items[this.slotOf(this.last)] !== undefined);
    return this.last;
  }

  get(number: number): Item | undefined {
    const slot = this.slotOf(number);
    return this.numbers[slot] === number ? this.items[slot] : undefined;
  }

  delete(number: number): void {
    const slot = this.slotOf(number);
    if (this.numbers[slot] !== number || this.items[slot] === undefined) return;
    this.items[slot] = undefined;
    this.count--;
  }

  private slotOf(number: number): number {
    return number & (this.items.length - 1);
  }

  private grow(): void {
    const { items, numbers } = this;
    const slots = items.length * 2;
    assert(slots <= maxSlots, 'the table must not exceed its maximum number of slots');
    this.items = new Array(slots).fill(undefined);
    this.numbers = new Uint32Array(slots);
    for (let at = 0; at < items.length; at++) {
      const item = items[at];
      if (item === undefined) continue;
      const number = numbers[at] as number;
      const slot = this.slotOf(number);
      this.items[slot] = item;
      this.numbers[slot] = number;
    }
  }
}
