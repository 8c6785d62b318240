/**
 * Node clock: the exact set of dots that a replica has, stored as ranges of numbers per actor. Its *base* is the
 * version vector of the gapless prefixes: for each actor, the number up to which no dot is missing.
 *
 * Invariant: the ranges are sorted, and neither overlap nor touch.
 */
import { assert, type ByteReader, type ByteWriter } from '../../../base/index.js';
import { emptyVector, type VersionVector } from './version-vector.js';

/** A flat list of ranges: first, last, first, last, and so on. */
type CounterRanges = number[];

const minActorBytes = 8;

/** The index of the first range that ends at `counter` or later, or the length of the list if there is none. */
function firstEndingFrom(ranges: CounterRanges, counter: number): number {
  let [low, high] = [0, ranges.length / 2];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ranges[2 * middle + 1] as number) < counter) low = middle + 1;
    else high = middle;
  }
  return 2 * low;
}

export class NodeClock {
  private readonly rangesByActor = new Map<number, CounterRanges>();
  private readonly bases = new Map<number, number>();
  private cachedBase: VersionVector | undefined;
  /** Increases whenever dots are added, so that a caller can detect a change cheaply. */
  changeCount = 0;

  get isEmpty(): boolean {
    return this.rangesByActor.size === 0;
  }

  has(actor: number, counter: number): boolean {
    return this.hasAll(actor, counter, counter);
  }

  hasAll(actor: number, first: number, last: number): boolean {
    const ranges = this.rangesByActor.get(actor);
    if (ranges === undefined) return false;
    const index = firstEndingFrom(ranges, last);
    return index < ranges.length && (ranges[index] as number) <= first;
  }

  /** Returns whether the dot is new. */
  add(actor: number, counter: number): boolean {
    return this.addRange(actor, counter, counter);
  }

  /** Adds the actor's dots from 1 to `last`. */
  addUpTo(actor: number, last: number): boolean {
    return this.addRange(actor, 1, last);
  }

  private addRange(actor: number, first: number, last: number): boolean {
    assert(first >= 1 && last >= first, 'events are numbered from 1');
    const ranges = this.rangesByActor.get(actor);
    if (ranges === undefined) {
      this.rangesByActor.set(actor, [first, last]);
      this.recordChange(actor, first === 1, last);
      return true;
    }
    const end = ranges[ranges.length - 1] as number;
    if (first === end + 1) {
      ranges[ranges.length - 1] = last;
      this.recordChange(actor, ranges.length === 2 && ranges[0] === 1, last);
      return true;
    }
    return this.insert(actor, ranges, first, last);
  }

  private recordChange(actor: number, isBase: boolean, last: number): void {
    this.changeCount++;
    if (!isBase) return;
    this.bases.set(actor, last);
    this.cachedBase = undefined;
  }

  private insert(actor: number, ranges: CounterRanges, first: number, last: number): boolean {
    // Ranges that overlap or touch the new one are merged with it.
    const from = firstEndingFrom(ranges, first - 1);
    let to = from;
    while (to < ranges.length && (ranges[to] as number) <= last + 1) to += 2;
    const start = to > from ? Math.min(first, ranges[from] as number) : first;
    const end = to > from ? Math.max(last, ranges[to - 1] as number) : last;
    if (to === from + 2 && start === ranges[from] && end === ranges[from + 1]) return false;
    ranges.splice(from, to - from, start, end);
    this.recordChange(actor, start === 1, end);
    return true;
  }

  addAll(otherClock: NodeClock): void {
    for (const [actor, first, last] of otherClock.ranges()) this.addRange(actor, first, last);
  }

  *ranges(): Generator<readonly [actor: number, first: number, last: number]> {
    for (const [actor, ranges] of this.rangesByActor) {
      for (let index = 0; index < ranges.length; index += 2) {
        yield [actor, ranges[index] as number, ranges[index + 1] as number];
      }
    }
  }

  /** The gapless prefix of each actor's dots, as an immutable version vector. */
  get base(): VersionVector {
    this.cachedBase ??= this.bases.size === 0 ? emptyVector : new Map(this.bases);
    return this.cachedBase;
  }

  /** Like `base`, without a copy. The map changes with the clock, so the caller must not keep it. */
  get liveBase(): VersionVector {
    return this.bases;
  }

  /** Whether this clock has every dot of `otherClock`. */
  includes(otherClock: NodeClock): boolean {
    for (const [actor, ranges] of otherClock.rangesByActor) {
      const ownRanges = this.rangesByActor.get(actor);
      if (ownRanges === undefined) return false;
      let index = 0;
      for (let otherIndex = 0; otherIndex < ranges.length; otherIndex += 2) {
        while (index < ownRanges.length && (ownRanges[index + 1] as number) < (ranges[otherIndex] as number))
          index += 2;
        if (index >= ownRanges.length || (ownRanges[index] as number) > (ranges[otherIndex] as number)) return false;
        if ((ownRanges[index + 1] as number) < (ranges[otherIndex + 1] as number)) return false;
      }
    }
    return true;
  }

  copy(): NodeClock {
    const clock = new NodeClock();
    for (const [actor, ranges] of this.rangesByActor) clock.rangesByActor.set(actor, [...ranges]);
    for (const [actor, counter] of this.bases) clock.bases.set(actor, counter);
    clock.cachedBase = this.cachedBase;
    clock.changeCount = this.changeCount;
    return clock;
  }

  /** Actors are sorted, so that equal clocks have equal encodings. */
  write(writer: ByteWriter): void {
    writer.varint(this.rangesByActor.size);
    for (const actor of [...this.rangesByActor.keys()].sort((a, b) => a - b)) {
      const ranges = this.rangesByActor.get(actor) as CounterRanges;
      writer.uint53(actor);
      writer.varint(ranges.length / 2);
      let previous = 0;
      for (const counter of ranges) {
        writer.varint(counter - previous);
        previous = counter;
      }
    }
  }

  /** Writes what `write` would for a clock with this single dot. */
  static writeSingleDot(writer: ByteWriter, actor: number, counter: number): void {
    writer.varint(1);
    writer.uint53(actor);
    writer.varint(1);
    writer.varint(counter);
    writer.varint(0);
  }

  /** Throws CORRUPT. */
  static read(reader: ByteReader): NodeClock {
    const clock = new NodeClock();
    for (let remaining = reader.itemCount(minActorBytes); remaining > 0; remaining--) {
      const actor = reader.uint53();
      const ranges: CounterRanges = [];
      let previous = -1;
      for (let remainingRanges = reader.itemCount(2); remainingRanges > 0; remainingRanges--) {
        const first = Math.max(previous, 0) + reader.varint();
        const last = first + reader.varint();
        if (first <= previous + 1 || last > Number.MAX_SAFE_INTEGER) reader.throwCorrupt('events are out of order');
        ranges.push(first, last);
        previous = last;
      }
      if (ranges.length === 0 || clock.rangesByActor.has(actor))
        reader.throwCorrupt('a writer is listed twice or has no events');
      clock.rangesByActor.set(actor, ranges);
      if (ranges[0] === 1) clock.bases.set(actor, ranges[1] as number);
    }
    return clock;
  }
}
