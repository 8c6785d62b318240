/** Reads any part of the engine's state as it was at one instant. The engines offer such a state only to an iterator. */
import { keyAfter } from '../../../base/index.js';
import type { Engine, EngineIterator, EnginePair, EngineRange } from '../../engine/index.js';
import { unreadableError } from './isolated-reads.js';
import { closeIterator } from './ranges.js';

export const fullKeyRange: EngineRange = { gte: Buffer.of(0), lt: Buffer.alloc(64, 0xff) };

/** Only one read may be in flight. Its pairs are not verified (`PairVerifier`). */
export class PinnedIterator {
  private readonly iterator: EngineIterator;
  private readonly isReverse: boolean;
  /** The last key that the iterator returned. Undefined if its position is unknown. */
  private lastReadKey: Buffer | undefined;

  /** Every later read must lie within `range`. In reverse, so must the exclusive end of a read. */
  constructor(engine: Engine, range: EngineRange) {
    this.iterator = engine.iterate(range);
    this.isReverse = range.reverse === true;
  }

  /** Reads the first pairs of `[gte, lt)` in the iterator's direction. An empty result means that there are none. */
  async read(gte: Buffer, lt: Buffer, count: number): Promise<readonly EnginePair[]> {
    const isReverse = this.isReverse;
    const lastReadKey = this.lastReadKey;
    // Avoids a seek where possible: it costs as much as reading many pairs, and discards the read-ahead.
    const isPositioned =
      lastReadKey !== undefined && (isReverse ? lt.equals(lastReadKey) : gte.equals(keyAfter(lastReadKey)));
    if (!isPositioned) this.iterator.seek(isReverse ? lt : gte);
    let pairs = await this.next(count);
    // A reverse seek stops at the key itself, which the range excludes.
    if (isReverse && pairs[0]?.[0].equals(lt) === true)
      pairs = pairs.length > 1 ? pairs.slice(1) : await this.next(count);
    const end = pairs.findIndex(([key]) => (isReverse ? Buffer.compare(key, gte) < 0 : Buffer.compare(key, lt) >= 0));
    return end < 0 ? pairs : pairs.slice(0, end);
  }

  private async next(count: number): Promise<readonly EnginePair[]> {
    // The iterator's position is unknown if the read fails.
    this.lastReadKey = undefined;
    const pairs = await new Promise<readonly EnginePair[]>((resolve, reject) => {
      this.iterator.next(count, (error, page) =>
        error === undefined ? resolve(page) : reject(unreadableError(error)),
      );
    });
    this.lastReadKey = pairs.at(-1)?.[0];
    return pairs;
  }

  close(): Promise<void> {
    return closeIterator(this.iterator);
  }
}
