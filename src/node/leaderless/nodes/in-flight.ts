/**
 * A table of in-flight items, each with a unique number. It uses an array and not a Map: V8 keeps replacing the backing
 * table of a Map that changes constantly, and links each table to the next. Once one is in the old generation, the
 * scavenger retains everything that the later ones held.
 */
import { assert } from '../../../base/index.js';

const maxTogether = 2 ** 20;

type Place<T> = { readonly number: number; readonly what: T };

export class InFlight<T> {
  private readonly places: (Place<T> | undefined)[] = [];
  private readonly free: number[] = [];
  private given = 0;

  get size(): number {
    return this.places.length - this.free.length;
  }

  /** Returns the item's number. */
  add(what: T): number {
    const at = this.free.pop() ?? this.places.length;
    assert(at < maxTogether, 'the number of requests in flight is within its limit');
    const number = ++this.given * maxTogether + at;
    this.places[at] = { number, what };
    return number;
  }

  get(number: number): T | undefined {
    const place = this.places[number % maxTogether];
    return place?.number === number ? place.what : undefined;
  }

  /** Removes the item and returns it, or undefined if it is not in flight. */
  take(number: number): T | undefined {
    const what = this.get(number);
    if (what === undefined) return undefined;
    const at = number % maxTogether;
    this.places[at] = undefined;
    this.free.push(at);
    return what;
  }

  *[Symbol.iterator](): Iterator<readonly [number: number, what: T]> {
    for (const place of this.places) if (place !== undefined) yield [place.number, place.what];
  }
}
