/**
 * S3-FIFO, which uses three queues. New items enter the small queue, and are evicted from it unless they are used
 * again, so keys that are used once take only a tenth of the space. Reused items move to the main queue, where they are
 * reinserted once per use, up to three times. The ghost queue holds the hashes of items evicted from the small queue: a
 * key that is found there enters the main queue directly.
 */
import { type EvictionItem, EvictionQueue, type EvictionStrategy } from './policy.js';

const smallQueueShare = 0.1;
const maxUses = 3;

/** The ghost queue: a FIFO set of hashes. */
class GhostQueue {
  /** The sequence number of the latest insertion of each hash. */
  private readonly sequenceByHash = new Map<number, number>();
  private hashes: number[] = [];
  /** The sequence numbers of `hashes[0]` and of the oldest hash that is still remembered. */
  private firstSequence = 0;
  private oldestSequence = 0;

  add(hash: number, maxSize: number): void {
    const endSequence = this.firstSequence + this.hashes.push(hash);
    this.sequenceByHash.set(hash, endSequence - 1);
    for (; endSequence - this.oldestSequence > maxSize; this.oldestSequence++) {
      const evictedHash = this.hashes[this.oldestSequence - this.firstSequence] as number;
      if (this.sequenceByHash.get(evictedHash) === this.oldestSequence) this.sequenceByHash.delete(evictedHash);
    }
    if (2 * (this.oldestSequence - this.firstSequence) <= this.hashes.length) return;
    this.hashes = this.hashes.slice(this.oldestSequence - this.firstSequence);
    this.firstSequence = this.oldestSequence;
  }

  /** Removes the hash, and returns whether it was present. */
  remove(hash: number): boolean {
    return this.sequenceByHash.delete(hash);
  }
}

export class S3Fifo implements EvictionStrategy {
  readonly countsReads = true;
  private readonly smallQueue = new EvictionQueue();
  private readonly mainQueue = new EvictionQueue();
  private readonly ghostQueue = new GhostQueue();

  add(item: EvictionItem): void {
    item.useCount = 0;
    (this.ghostQueue.remove(item.hash) ? this.mainQueue : this.smallQueue).push(item);
  }

  recordUse(item: EvictionItem): void {
    if (item.useCount < maxUses) item.useCount++;
  }

  takeVictim(): EvictionItem | undefined {
    const { smallQueue, mainQueue } = this;
    for (;;) {
      const isFromSmallQueue =
        smallQueue.size > 0 && smallQueue.bytes >= smallQueueShare * (smallQueue.bytes + mainQueue.bytes);
      const item = (isFromSmallQueue ? smallQueue : mainQueue).shift();
      if (item === undefined) return undefined;
      if (item.useCount === 0) {
        if (isFromSmallQueue)
          this.ghostQueue.add(item.hash, Math.ceil((1 - smallQueueShare) * (smallQueue.size + mainQueue.size)));
        return item;
      }
      item.useCount = isFromSmallQueue ? 0 : item.useCount - 1;
      mainQueue.push(item);
    }
  }
}
