/**
 * W-TinyLFU. New items enter a small window. An item that leaves the window replaces the next victim only if its key
 * was used more often, according to a count-min sketch that also covers evicted keys. The main area is a segmented LRU:
 * an item that is used while on probation becomes protected. The window size is fixed.
 */
import { type EvictionItem, EvictionQueue, type EvictionStrategy } from './policy.js';

const windowShare = 0.01;
const protectedShare = 0.8;
const maxCount = 15;
/** Counts are halved after this many uses per tracked item. */
const usesPerHalving = 10;
const countersPerItem = 16;
/** One odd hash multiplier for each of a key's counters. */
const multipliers = [0x9e37_79b1, 0x85eb_ca6b, 0xc2b2_ae35, 0x27d4_eb2f];

/** A count-min sketch of recent uses per key. It may overestimate. */
class CountMinSketch {
  private counters = new Uint8Array(64);
  private useCount = 0;

  private counterIndex(hash: number, multiplier: number): number {
    const mixedHash = Math.imul(hash, multiplier);
    return (mixedHash ^ (mixedHash >>> 15)) & (this.counters.length - 1);
  }

  countOf(hash: number): number {
    let count = maxCount;
    for (const multiplier of multipliers)
      count = Math.min(count, this.counters[this.counterIndex(hash, multiplier)] as number);
    return count;
  }

  /** Counts a use. `itemCount` is the number of tracked items. */
  increment(hash: number, itemCount: number): void {
    if (itemCount * countersPerItem > this.counters.length) this.grow();
    const { counters } = this;
    const count = this.countOf(hash);
    for (const multiplier of multipliers) {
      const index = this.counterIndex(hash, multiplier);
      if (counters[index] === count && count < maxCount) counters[index] = count + 1;
    }
    if (++this.useCount < usesPerHalving * itemCount) return;
    this.useCount >>= 1;
    for (let i = 0; i < counters.length; i++) counters[i] = (counters[i] as number) >> 1;
  }

  /** Doubles the sketch. Both halves start as copies, so every key keeps its counts. */
  private grow(): void {
    const counters = new Uint8Array(2 * this.counters.length);
    counters.set(this.counters);
    counters.set(this.counters, this.counters.length);
    this.counters = counters;
  }
}

export class TinyLfu implements EvictionStrategy {
  readonly countsReads = true;
  private readonly window = new EvictionQueue();
  private readonly probation = new EvictionQueue();
  private readonly protected = new EvictionQueue();
  private readonly sketch = new CountMinSketch();

  private get bytes(): number {
    return this.window.bytes + this.probation.bytes + this.protected.bytes;
  }

  private countUse({ hash }: EvictionItem): void {
    this.sketch.increment(hash, this.window.size + this.probation.size + this.protected.size);
  }

  add(item: EvictionItem): void {
    const { window } = this;
    window.push(item);
    this.countUse(item);
    // There was free space, so items leave the window without displacing any other.
    while (window.size > 1 && window.bytes > windowShare * this.bytes)
      this.probation.push(window.oldest as EvictionItem);
  }

  recordUse(item: EvictionItem): void {
    this.countUse(item);
    (item.queue === this.window ? this.window : this.protected).push(item);
    const maxBytes = protectedShare * (this.bytes - this.window.bytes);
    while (this.protected.bytes > maxBytes) this.probation.push(this.protected.oldest as EvictionItem);
  }

  takeVictim(): EvictionItem | undefined {
    const { window, sketch } = this;
    const mainQueue = this.probation.size > 0 ? this.probation : this.protected;
    const candidate = window.oldest;
    if (candidate === undefined) return mainQueue.shift();
    if (mainQueue.oldest === undefined || sketch.countOf(candidate.hash) <= sketch.countOf(mainQueue.oldest.hash)) {
      return window.shift();
    }
    this.probation.push(candidate);
    return mainQueue.shift();
  }
}
