/**
 * LFU: evicts the least frequently used item, and among equals the least recently used. All counts are halved
 * periodically, or items that were once popular would stay forever.
 */
import { type Item, Line, type Policy } from './policy.js';

const maxUses = 15;
/** Counts are halved after this many uses per tracked item. */
const usesPerHalving = 10;

export class Lfu implements Policy {
  readonly countsReads = true;
  /** One queue for each use count. */
  private readonly lines = Array.from({ length: maxUses + 1 }, () => new Line());
  private usesLeft = usesPerHalving;

  add(item: Item): void {
    this.place(item, 0);
    this.age();
  }

  use(item: Item): void {
    this.place(item, Math.min(maxUses, item.uses + 1));
    this.age();
  }

  takeVictim(): Item | undefined {
    return this.lines.find(({ size }) => size > 0)?.shift();
  }

  private place(item: Item, uses: number): void {
    item.uses = uses;
    (this.lines[uses] as Line).push(item);
  }

  private age(): void {
    if (--this.usesLeft > 0) return;
    this.usesLeft = usesPerHalving * this.lines.reduce((sum, { size }) => sum + size, 0);
    for (let uses = 1; uses <= maxUses; uses++) {
      const line = this.lines[uses] as Line;
      while (line.oldest !== undefined) this.place(line.oldest, uses >> 1);
    }
  }
}
