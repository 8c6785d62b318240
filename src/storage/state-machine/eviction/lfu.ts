/**
 * LFU: evicts the least frequently used item, and among equals the least recently used. All counts are halved
 * periodically, or items that were once popular would stay forever.
 */
import { type EvictionItem, EvictionQueue, type EvictionStrategy } from './policy.js';

const maxUses = 15;
/** Counts are halved after this many uses per tracked item. */
const usesPerHalving = 10;

export class Lfu implements EvictionStrategy {
  readonly countsReads = true;
  /** One queue for each use count. */
  private readonly queues = Array.from({ length: maxUses + 1 }, () => new EvictionQueue());
  private usesUntilHalving = usesPerHalving;

  add(item: EvictionItem): void {
    this.moveToQueue(item, 0);
    this.halveCountsIfDue();
  }

  recordUse(item: EvictionItem): void {
    this.moveToQueue(item, Math.min(maxUses, item.useCount + 1));
    this.halveCountsIfDue();
  }

  takeVictim(): EvictionItem | undefined {
    return this.queues.find(({ size }) => size > 0)?.shift();
  }

  private moveToQueue(item: EvictionItem, useCount: number): void {
    item.useCount = useCount;
    (this.queues[useCount] as EvictionQueue).push(item);
  }

  private halveCountsIfDue(): void {
    if (--this.usesUntilHalving > 0) return;
    this.usesUntilHalving = usesPerHalving * this.queues.reduce((sum, { size }) => sum + size, 0);
    for (let useCount = 1; useCount <= maxUses; useCount++) {
      const queue = this.queues[useCount] as EvictionQueue;
      while (queue.oldest !== undefined) this.moveToQueue(queue.oldest, useCount >> 1);
    }
  }
}
