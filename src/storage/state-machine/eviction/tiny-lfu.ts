/**
 * W-TinyLFU: what is new waits in a small window. When it leaves that, it takes the place of the next to go only if its key was used more
 * often, by a count-min sketch that also knows keys which went. Behind the window is a segmented LRU: what is used while on probation is
 * protected. The window does not adapt.
 */
import { type Item, Line, type Policy } from './policy.js';

const windowPart = 0.01;
const protectedPart = 0.8;
const maxCount = 15;
/** Counts are halved after so many uses for each item that is there. */
const usesPerHalving = 10;
const countersPerItem = 16;
/** One for each counter of a key; odd. */
const multipliers = [0x9e37_79b1, 0x85eb_ca6b, 0xc2b2_ae35, 0x27d4_eb2f];

/** How often keys were used lately, or more than that. */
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

  /** `items`: how many there are. */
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

  /** A key finds its counts in either half. */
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
    // There was room, so nobody has to go for these.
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
