/**
 * A table of in-flight items, each with a unique number. It uses an array and not a Map: V8 keeps replacing the backing
 * table of a Map that changes constantly, and links each table to the next. Once one is in the old generation, the
 * scavenger retains everything that the later ones held.
 */
import { assert } from '../../../base/index.js';

const maxItems = 2 ** 20;

type Slot<T> = { readonly id: number; readonly item: T };

export class InFlight<T> {
  private readonly slots: (Slot<T> | undefined)[] = [];
  private readonly freeIndexes: number[] = [];
  private issuedCount = 0;

  get size(): number {
    return this.slots.length - this.freeIndexes.length;
  }

  /** Returns the item's number. */
  add(item: T): number {
    const index = this.freeIndexes.pop() ?? this.slots.length;
    assert(index < maxItems, 'the number of requests in flight is within its limit');
    const id = ++this.issuedCount * maxItems + index;
    this.slots[index] = { id, item };
    return id;
  }

  get(id: number): T | undefined {
    const slot = this.slots[id % maxItems];
    return slot?.id === id ? slot.item : undefined;
  }

  /** Removes the item and returns it, or undefined if it is not in flight. */
  take(id: number): T | undefined {
    const item = this.get(id);
    if (item === undefined) return undefined;
    const index = id % maxItems;
    this.slots[index] = undefined;
    this.freeIndexes.push(index);
    return item;
  }

  *[Symbol.iterator](): Iterator<readonly [number: number, what: T]> {
    for (const slot of this.slots) if (slot !== undefined) yield [slot.id, slot.item];
  }
}
