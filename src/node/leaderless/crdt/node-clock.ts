/**
 * Node clock: the exact set of dots that a replica has, stored as ranges of numbers per actor. Its *base* is the
 * version vector of the gapless prefixes: for each actor, the number up to which no dot is missing.
 *
 * Invariant: the ranges are sorted, and neither overlap nor touch.
 */
import { assert } from '../../../base/index.js';
import type { ByteReader, ByteWriter } from './bytes.js';
import { noContext, type VersionVector } from './version-vector.js';

/** A flat list of ranges: first, last, first, last, and so on. */
type Ranges = number[];

const minActorBytes = 8;

/** The index of the first range that ends at `number` or later, or the length of the list if there is none. */
function firstEndingFrom(stretches: Ranges, number: number): number {
  let [low, high] = [0, stretches.length / 2];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((stretches[2 * middle + 1] as number) < number) low = middle + 1;
    else high = middle;
  }
  return 2 * low;
}

export class NodeClock {
  private readonly actors = new Map<number, Ranges>();
  private readonly bases = new Map<number, number>();
  private knownBase: VersionVector | undefined;
  /** Increases whenever dots are added, so that a caller can detect a change cheaply. */
  changes = 0;

  get isEmpty(): boolean {
    return this.actors.size === 0;
  }

  has(actor: number, number: number): boolean {
    return this.hasAll(actor, number, number);
  }

  hasAll(actor: number, first: number, last: number): boolean {
    const stretches = this.actors.get(actor);
    if (stretches === undefined) return false;
    const at = firstEndingFrom(stretches, last);
    return at < stretches.length && (stretches[at] as number) <= first;
  }

  /** Returns whether the dot is new. */
  add(actor: number, number: number): boolean {
    return this.addRange(actor, number, number);
  }

  /** Adds the actor's dots from 1 to `last`. */
  addUpTo(actor: number, last: number): boolean {
    return this.addRange(actor, 1, last);
  }

  private addRange(actor: number, first: number, last: number): boolean {
    assert(first >= 1 && last >= first, 'events are numbered from 1');
    const stretches = this.actors.get(actor);
    if (stretches === undefined) {
      this.actors.set(actor, [first, last]);
      this.note(actor, first === 1, last);
      return true;
    }
    const end = stretches[stretches.length - 1] as number;
    if (first === end + 1) {
      stretches[stretches.length - 1] = last;
      this.note(actor, stretches.length === 2 && stretches[0] === 1, last);
      return true;
    }
    return this.insert(actor, stretches, first, last);
  }

  private note(actor: number, isBase: boolean, last: number): void {
    this.changes++;
    if (!isBase) return;
    this.bases.set(actor, last);
    this.knownBase = undefined;
  }

  private insert(actor: number, stretches: Ranges, first: number, last: number): boolean {
    // Ranges that overlap or touch the new one are merged with it.
    const from = firstEndingFrom(stretches, first - 1);
    let to = from;
    while (to < stretches.length && (stretches[to] as number) <= last + 1) to += 2;
    const start = to > from ? Math.min(first, stretches[from] as number) : first;
    const end = to > from ? Math.max(last, stretches[to - 1] as number) : last;
    if (to === from + 2 && start === stretches[from] && end === stretches[from + 1]) return false;
    stretches.splice(from, to - from, start, end);
    this.note(actor, start === 1, end);
    return true;
  }

  addAll(other: NodeClock): void {
    for (const [actor, first, last] of other.stretches()) this.addRange(actor, first, last);
  }

  *stretches(): Generator<readonly [actor: number, first: number, last: number]> {
    for (const [actor, stretches] of this.actors) {
      for (let at = 0; at < stretches.length; at += 2) {
        yield [actor, stretches[at] as number, stretches[at + 1] as number];
      }
    }
  }

  /** The gapless prefix of each actor's dots, as an immutable version vector. */
  get base(): VersionVector {
    this.knownBase ??= this.bases.size === 0 ? noContext : new Map(this.bases);
    return this.knownBase;
  }

  /** Like `base`, without a copy. The map changes with the clock, so the caller must not keep it. */
  get baseNow(): VersionVector {
    return this.bases;
  }

  /** Whether this clock has every dot of `other`. */
  includes(other: NodeClock): boolean {
    for (const [actor, stretches] of other.actors) {
      const own = this.actors.get(actor);
      if (own === undefined) return false;
      let at = 0;
      for (let next = 0; next < stretches.length; next += 2) {
        while (at < own.length && (own[at + 1] as number) < (stretches[next] as number)) at += 2;
        if (at >= own.length || (own[at] as number) > (stretches[next] as number)) return false;
        if ((own[at + 1] as number) < (stretches[next + 1] as number)) return false;
      }
    }
    return true;
  }

  copy(): NodeClock {
    const clock = new NodeClock();
    for (const [actor, stretches] of this.actors) clock.actors.set(actor, [...stretches]);
    for (const [actor, number] of this.bases) clock.bases.set(actor, number);
    clock.knownBase = this.knownBase;
    clock.changes = this.changes;
    return clock;
  }

  /** Actors are sorted, so that equal clocks have equal encodings. */
  write(writer: ByteWriter): void {
    writer.count(this.actors.size);
    for (const actor of [...this.actors.keys()].sort((one, other) => one - other)) {
      const stretches = this.actors.get(actor) as Ranges;
      writer.long(actor);
      writer.count(stretches.length / 2);
      let before = 0;
      for (const number of stretches) {
        writer.count(number - before);
        before = number;
      }
    }
  }

  /** Writes what `write` would for a clock with this single dot. */
  static writeEvent(writer: ByteWriter, actor: number, number: number): void {
    writer.count(1);
    writer.long(actor);
    writer.count(1);
    writer.count(number);
    writer.count(0);
  }

  /** Throws CORRUPT. */
  static read(reader: ByteReader): NodeClock {
    const clock = new NodeClock();
    for (let left = reader.countOf(minActorBytes); left > 0; left--) {
      const actor = reader.long();
      const stretches: Ranges = [];
      let before = -1;
      for (let more = reader.countOf(2); more > 0; more--) {
        const first = Math.max(before, 0) + reader.count();
        const last = first + reader.count();
        if (first <= before + 1 || last > Number.MAX_SAFE_INTEGER) reader.refuse('events are out of order');
        stretches.push(first, last);
        before = last;
      }
      if (stretches.length === 0 || clock.actors.has(actor)) reader.refuse('a writer is listed twice or has no events');
      clock.actors.set(actor, stretches);
      if (stretches[0] === 1) clock.bases.set(actor, stretches[1] as number);
    }
    return clock;
  }
}
