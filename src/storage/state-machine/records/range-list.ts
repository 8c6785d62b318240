/**
 * Reads many key ranges through one iterator, and so from one snapshot. After damage, a node must assume that any of
 * 65,000 buckets has data, and an iterator for each would exhaust its memory.
 */
import type { Engine, EngineCallback, EngineIterator, EnginePair, EngineRange } from '../../engine/index.js';

/** An iterator without `seek`. */
export type PairSource = Pick<EngineIterator, 'next' | 'close'>;

/** The ranges must be disjoint and sorted. */
export function iterateAll(engine: Engine, ranges: readonly EngineRange[]): PairSource {
  const [first] = ranges;
  const last = ranges.at(-1);
  if (first === undefined || last === undefined) return nothing;
  const iterator = engine.iterate({ ...first, lt: last.lt });
  let at = 0;

  const next = (count: number, callback: EngineCallback<readonly EnginePair[]>): void =>
    iterator.next(count, (error, pairs) => {
      const { lt } = ranges[at] as EngineRange;
      const isBeyond = ([key]: EnginePair): boolean => Buffer.compare(key, lt) >= 0;
      const lastPair = pairs.at(-1);
      const end = lastPair !== undefined && isBeyond(lastPair) ? pairs.findIndex(isBeyond) : -1;
      const beyond = pairs[end]?.[0];
      if (error !== undefined || beyond === undefined) {
        callback(error, pairs);
        return;
      }
      while (at < ranges.length - 1 && Buffer.compare((ranges[at] as EngineRange).lt, beyond) <= 0) at++;
      const { gte } = ranges[at] as EngineRange;
      // Seeks even if `beyond` is within the next range, because the iterator may have read past it.
      iterator.seek(Buffer.compare(beyond, gte) < 0 ? gte : Buffer.from(beyond));
      if (end > 0) callback(undefined, pairs.slice(0, end));
      else next(count, callback);
    });
  return { next, close: (callback) => iterator.close(callback) };
}

const nothing: PairSource = {
  next: (_, callback) => queueMicrotask(() => callback(undefined, [])),
  close: (callback = () => {}) => queueMicrotask(callback),
};
