/**
 * Finds the lower bound at a given time: among operations with a rank (a revision, a number or a length), the highest
 * that completed strictly before that time. Equal timestamps count as concurrent, so a coarse clock never makes a
 * correct history look wrong.
 */
import type { RecordedOperation } from '../operation.js';

export type RankedOperation = { readonly rank: number; readonly operation: RecordedOperation };

export class CompletedMaximum {
  private readonly endTimesMs: number[] = [];
  private readonly runningMaxima: RankedOperation[] = [];

  constructor(sources: readonly RankedOperation[]) {
    const byEnd = [...sources].sort((a, b) => a.operation.endMs - b.operation.endMs);
    let currentMax: RankedOperation | undefined;
    for (const source of byEnd) {
      if (currentMax !== undefined && source.rank <= currentMax.rank) continue;
      currentMax = source;
      this.endTimesMs.push(source.operation.endMs);
      this.runningMaxima.push(source);
    }
  }

  maxBefore(timeMs: number): RankedOperation | undefined {
    return this.runningMaxima[countBelow(this.endTimesMs, timeMs) - 1];
  }
}

/** How many of `ascending` are less than `limit`. */
export const countBelow = (ascending: readonly number[], limit: number): number =>
  countWhile(ascending, (value) => value < limit);

/** How many of `ascending` are at most `limit`. */
export const countUpTo = (ascending: readonly number[], limit: number): number =>
  countWhile(ascending, (value) => value <= limit);

function countWhile(ascending: readonly number[], predicate: (value: number) => boolean): number {
  let [low, high] = [0, ascending.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (predicate(ascending[middle] as number)) low = middle + 1;
    else high = middle;
  }
  return low;
}
