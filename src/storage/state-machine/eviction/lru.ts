/** LRU and FIFO: evicts the least recently used item. For FIFO, only a write counts as a use. */
import { type Item, Line, type Policy } from './policy.js';

export class Lru implements Policy {
  private readonly line = new Line();

  constructor(readonly countsReads: boolean) {}

  add(item: Item): void {
    this.line.push(item);
  }

  use(item: Item): void {
    this.line.push(item);
  }

  takeVictim(): Item | undefined {
    return this.line.shift();
  }
}
