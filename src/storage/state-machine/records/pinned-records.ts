/** Verified lookups in the engine's state at one instant. */
import { keyAfter } from '../../../base/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { PairVerifier } from './pair-verifier.js';
import { fullKeyRange, PinnedIterator } from './pinned-iterator.js';

/** Each lookup is a seek and a round trip to the engine's threads, so several run at a time. */
const parallelReads = 4;

export class PinnedRecords {
  private readonly iterators: readonly PinnedIterator[];

  constructor(private readonly engine: Engine) {
    this.iterators = Array.from({ length: parallelReads }, () => new PinnedIterator(engine, fullKeyRange));
  }

  /**
   * Returns the values in the order of `keys`, which must differ from each other. Only one call may be in flight.
   * Rejects with CORRUPT.
   */
  async getMany(keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]> {
    const values = new Array<Buffer | undefined>(keys.length).fill(undefined);
    const pairs: EnginePair[] = [];
    let nextIndex = 0;
    const readWith = async (iterator: PinnedIterator): Promise<void> => {
      while (nextIndex < keys.length) {
        const index = nextIndex++;
        const key = keys[index] as Buffer;
        const [pair] = await iterator.read(key, keyAfter(key), 1);
        values[index] = pair?.[1];
        if (pair !== undefined) pairs.push(pair);
      }
    };
    // No iterator may be in use when the caller learns of a failure.
    for (const result of await Promise.allSettled(this.iterators.map(readWith))) {
      if (result.status === 'rejected') throw result.reason;
    }
    await new PairVerifier(this.engine).verify(pairs.sort(([a], [b]) => Buffer.compare(a, b)));
    return values;
  }

  async close(): Promise<void> {
    await Promise.all(this.iterators.map((iterator) => iterator.close()));
  }
}
