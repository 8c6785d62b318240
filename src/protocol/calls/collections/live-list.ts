/**
 * An unordered list of in-flight items with O(1) removal: each item stores its slot, and the last item moves into a
 * freed slot. It avoids `Set` for the same garbage collection reason that `RequestIdTable` avoids `Map`.
 */
export type InFlightListItem = {
  /** The item's index in its list; negative if it is in no list. */
  slot: number;
};

export class InFlightList<Item extends InFlightListItem> {
  private readonly items: Item[] = [];

  get size(): number {
    return this.items.length;
  }

  /** The list must not change while this array is iterated. */
  get all(): readonly Item[] {
    return this.items;
  }

  add(item: Item): void {
    item.slot = this.items.push(item) - 1;
  }

  has(item: Item): boolean {
    return item.slot >= 0;
  }

  /** Requires that the item is in the list. */
  remove(item: Item): void {
    const last = this.items.pop() as Item;
    if (last !== item) {
      this.items[item.slot] = last;
      last.slot = item.slot;
    }
    item.slot = -1;
  }

  /**
   * The action may remove the current item. Iteration is backwards, so the item that moves into its slot was already
   * visited.
   */
  forEach(action: (item: Item) => void): void {
    for (let index = this.items.length - 1; index >= 0; index--) action(this.items[index] as Item);
  }
}
