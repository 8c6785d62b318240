/**
 * An immutable set of integers, stored as ranges. Its memory use depends on the number of gaps, not on the number of
 * members.
 */
import { assert } from './assert.js';

/** Both ends are inclusive. */
export type IdRange = readonly [first: number, last: number];

export class IdRanges<Id extends number> implements Iterable<Id> {
  readonly size: number;

  /** The ranges must be sorted, and neither overlap nor touch. */
  constructor(readonly ranges: readonly IdRange[] = []) {
    let size = 0;
    let last = Number.NEGATIVE_INFINITY;
    for (const range of ranges) {
      assert(range[0] > last + 1 && range[1] >= range[0], 'ranges must be sorted and must not touch');
      last = range[1];
      size += range[1] - range[0] + 1;
    }
    this.size = size;
  }

  static of<Id extends number>(ids: Iterable<Id>): IdRanges<Id> {
    return new IdRanges(mergeRanges(Array.from(ids, (id): IdRange => [id, id])));
  }

  /**
   * Returns the index of the first range that does not end before `id`. This runs for every command, so the binary
   * search is inline and uses no callback.
   */
  private rangeIndexOf(id: number): number {
    const { ranges } = this;
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((ranges[middle] as IdRange)[1] < id) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  has(id: Id): boolean {
    const range = this.ranges[this.rangeIndexOf(id)];
    return range !== undefined && range[0] <= id;
  }

  with(id: Id): IdRanges<Id> {
    return this.has(id) ? this : this.union(new IdRanges([[id, id]]));
  }

  union(other: IdRanges<Id>): IdRanges<Id> {
    return new IdRanges(mergeRanges([...this.ranges, ...other.ranges]));
  }

  /**
   * Returns the ids that `other` lacks, in order. The cost depends only on the number of ranges and of returned ids.
   */
  without(other: IdRanges<Id>): readonly Id[] {
    const missingIds: Id[] = [];
    for (const [first, last] of this.ranges) {
      for (let id = first; id <= last; id++) {
        const range = other.ranges[other.rangeIndexOf(id)];
        if (range !== undefined && range[0] <= id) id = range[1];
        else missingIds.push(id as Id);
      }
    }
    return missingIds;
  }

  *[Symbol.iterator](): Iterator<Id> {
    for (const [first, last] of this.ranges) for (let id = first; id <= last; id++) yield id as Id;
  }
}

/** Sorts the ranges and merges those that overlap or touch. */
function mergeRanges(ranges: readonly IdRange[]): readonly IdRange[] {
  const mergedRanges: [first: number, last: number][] = [];
  for (const [first, last] of [...ranges].sort((range, other) => range[0] - other[0])) {
    const previousRange = mergedRanges.at(-1);
    if (previousRange !== undefined && first <= previousRange[1] + 1)
      previousRange[1] = Math.max(previousRange[1], last);
    else mergedRanges.push([first, last]);
  }
  return mergedRanges;
}
