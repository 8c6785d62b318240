/**
 * Reads many key ranges through one iterator, and so from one snapshot. After damage, a node must assume that any of
 * 65,000 buckets has data, and an iterator for each would exhaust its memory.
 */
import type { Engine, EngineCallback, EngineIterator, EnginePair, EngineRange } from '../../engine/index.js';

/** An iterator without `seek`. */
export type PairSource = Pick<EngineIterator, 'next' | 'close'>;

/** The ranges must be disjoint and sorted. */
export function iterateRanges(engine: Engine, ranges: readonly EngineRange[]): PairSource {
  const [firstRange] = ranges;
  const lastRange = ranges.at(-1);
  if (firstRange === undefined || lastRange === undefined) return emptySource;
  const iterator = engine.iterate({ ...firstRange, lt: lastRange.lt });
  let rangeIndex = 0;

  const next = (count: number, callback: EngineCallback<readonly EnginePair[]>): void =>
    iterator.next(count, (error, pairs) => {
      const { lt } = ranges[rangeIndex] as EngineRange;
      const isPastRange = ([key]: EnginePair): boolean => Buffer.compare(key, lt) >= 0;
      const lastPair = pairs.at(-1);
      const end = lastPair !== undefined && isPastRange(lastPair) ? pairs.findIndex(isPastRange) : -1;
      const firstKeyPastRange = pairs[end]?.[0];
      if (error !== undefined || firstKeyPastRange === undefined) {
        callback(error, pairs);
        return;
      }
      while (
        rangeIndex < ranges.length - 1 &&
        Buffer.compare((ranges[rangeIndex] as EngineRange).lt, firstKeyPastRange) <= 0
      )
        rangeIndex++;
      const { gte } = ranges[rangeIndex] as EngineRange;
      // Seeks even if `firstKeyPastRange` is within the next range, because the iterator may have read past it.
      iterator.seek(Buffer.compare(firstKeyPastRange, gte) < 0 ? gte : Buffer.from(firstKeyPastRange));
      if (end > 0) callback(undefined, pairs.slice(0, end));
      else next(count, callback);
    });
  return { next, close: (callback) => iterator.close(callback) };
}

const emptySource: PairSource = {
  next: (_, callback) => queueMicrotask(() => callback(undefined, [])),
  close: (callback = () => {}) => queueMicrotask(callback),
};
