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
import { assert } from '../../../base/index.js';

const minSlots = 64;
const maxSlots = 2 ** 31;

export class RequestIdTable<Item> {
  private items: (Item | undefined)[] = new Array(minSlots).fill(undefined);
  private ids = new Uint32Array(minSlots);
  private count = 0;
  private lastId = 0;

  get size(): number {
    return this.count;
  }

  /** Returns the item's number: 32 bits, not 0, and unique within the table. */
  add(item: Item): number {
    if (this.count * 2 >= this.items.length) this.grow();
    const slot = this.slotOf(this.nextId());
    this.items[slot] = item;
    this.ids[slot] = this.lastId;
    this.count++;
    return this.lastId;
  }

  /** Consumes and returns the next free number without storing an item. */
  nextId(): number {
    do this.lastId = (this.lastId + 1) >>> 0;
    while (this.lastId === 0 || this.items[this.slotOf(this.lastId)] !== undefined);
    return this.lastId;
  }

  get(id: number): Item | undefined {
    const slot = this.slotOf(id);
    return this.ids[slot] === id ? this.items[slot] : undefined;
  }

  delete(id: number): void {
    const slot = this.slotOf(id);
    if (this.ids[slot] !== id || this.items[slot] === undefined) return;
    this.items[slot] = undefined;
    this.count--;
  }

  private slotOf(id: number): number {
    return id & (this.items.length - 1);
  }

  private grow(): void {
    const { items, ids } = this;
    const slots = items.length * 2;
    assert(slots <= maxSlots, 'the table must not exceed its maximum number of slots');
    this.items = new Array(slots).fill(undefined);
    this.ids = new Uint32Array(slots);
    for (let index = 0; index < items.length; index++) {
      const item = items[index];
      if (item === undefined) continue;
      const id = ids[index] as number;
      const slot = this.slotOf(id);
      this.items[slot] = item;
      this.ids[slot] = id;
    }
  }
}
