/** LRU and FIFO: evicts the least recently used item. For FIFO, only a write counts as a use. */
import { type EvictionItem, EvictionQueue, type EvictionStrategy } from './policy.js';

export class Lru implements EvictionStrategy {
  private readonly queue = new EvictionQueue();

  constructor(readonly countsReads: boolean) {}

  add(item: EvictionItem): void {
    this.queue.push(item);
  }

  recordUse(item: EvictionItem): void {
    this.queue.push(item);
  }

  takeVictim(): EvictionItem | undefined {
    return this.queue.shift();
  }
}
