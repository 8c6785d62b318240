/**
 * W-TinyLFU. New items enter a small window. An item that leaves the window replaces the next victim only if its key
 * was used more often, according to a count-min sketch that also covers evicted keys. The main area is a segmented LRU:
 * an item that is used while on probation becomes protected. The window size is fixed.
 */
import { type Item, Line, type Policy } from './policy.js';

const windowPart = 0.01;
const protectedPart = 0.8;
const maxCount = 15;
/** Counts are halved after this many uses per tracked item. */
const usesPerHalving = 10;
const countersPerItem = 16;
/** One odd hash multiplier for each of a key's counters. */
const multipliers = [0x9e37_79b1, 0x85eb_ca6b, 0xc2b2_ae35, 0x27d4_eb2f];

/** A count-min sketch of recent uses per key. It may overestimate. */
class Sketch {
  private counters = new Uint8Array(64);
  private uses = 0;

  private placeOf(hash: number, multiplier: number): number {
    const mixed = Math.imul(hash, multiplier);
    return (mixed ^ (mixed >>> 15)) & (this.counters.length - 1);
  }

  countOf(hash: number): number {
    let count = maxCount;
    for (const each of multipliers) count = Math.min(count, this.counters[this.placeOf(hash, each)] as number);
    return count;
  }

  /** Counts a use. `items` is the number of tracked items. */
  note(hash: number, items: number): void {
    if (items * countersPerItem > this.counters.length) this.grow();
    const { counters } = this;
    const count = this.countOf(hash);
    for (const each of multipliers) {
      const place = this.placeOf(hash, each);
      if (counters[place] === count && count < maxCount) counters[place] = count + 1;
    }
    if (++this.uses < usesPerHalving * items) return;
    this.uses >>= 1;
    for (let at = 0; at < counters.length; at++) counters[at] = (counters[at] as number) >> 1;
  }

  /** Doubles the sketch. Both halves start as copies, so every key keeps its counts. */
  private grow(): void {
    const counters = new Uint8Array(2 * this.counters.length);
    counters.set(this.counters);
    counters.set(this.counters, this.counters.length);
    this.counters = counters;
  }
}

export class TinyLfu implements Policy {
  readonly countsReads = true;
  private readonly window = new Line();
  private readonly probation = new Line();
  private readonly protected = new Line();
  private readonly sketch = new Sketch();

  private get bytes(): number {
    return this.window.bytes + this.probation.bytes + this.protected.bytes;
  }

  private count({ hash }: Item): void {
    this.sketch.note(hash, this.window.size + this.probation.size + this.protected.size);
  }

  add(item: Item): void {
    const { window } = this;
    window.push(item);
    this.count(item);
    // There was free space, so items leave the window without displacing any other.
    while (window.size > 1 && window.bytes > windowPart * this.bytes) this.probation.push(window.oldest as Item);
  }

  use(item: Item): void {
    this.count(item);
    (item.line === this.window ? this.window : this.protected).push(item);
    const maxBytes = protectedPart * (this.bytes - this.window.bytes);
    while (this.protected.bytes > maxBytes) this.probation.push(this.protected.oldest as Item);
  }

  takeVictim(): Item | undefined {
    const { window, sketch } = this;
    const main = this.probation.size > 0 ? this.probation : this.protected;
    const candidate = window.oldest;
    if (candidate === undefined) return main.shift();
    if (main.oldest === undefined || sketch.countOf(candidate.hash) <= sketch.countOf(main.oldest.hash)) {
      return window.shift();
    }
    this.probation.push(candidate);
    return main.shift();
  }
}
