/** The number of consumed slots at the front from which the array is compacted. */
const compactionThreshold = 1024;

/** A queue with amortized O(1) removal, which `Array.shift` lacks on long arrays. */
export class Fifo<Item> {
  /** Slots before `head` are cleared, because an item may retain many megabytes. */
  private items: (Item | undefined)[] = [];
  private head = 0;

  get length(): number {
    return this.items.length - this.head;
  }

  push(item: Item): void {
    this.items.push(item);
  }

  peek(): Item | undefined {
    return this.length === 0 ? undefined : this.items[this.head];
  }

  at(index: number): Item | undefined {
    return this.items[this.head + index];
  }

  shift(): Item | undefined {
    if (this.length === 0) return undefined;
    const item = this.items[this.head];
    this.items[this.head++] = undefined;
    if (this.head >= compactionThreshold && this.head * 2 >= this.items.length) {
      this.items = this.items.slice(this.head);
      this.head = 0;
    }
    return item;
  }
}
