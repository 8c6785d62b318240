/** Verified lookups in the engine's state at one instant. */
import { keyAfter } from '../../../base/index.js';
import type { Engine, EnginePair } from '../../engine/index.js';
import { PairCheck } from './pair-check.js';
import { PinnedIterator, wholeEngine } from './pinned-iterator.js';

/** Each lookup is a seek and a round trip to the engine's threads, so several run at a time. */
const lanes = 4;

export class PinnedRecords {
  private readonly iterators: readonly PinnedIterator[];

  constructor(private readonly engine: Engine) {
    this.iterators = Array.from({ length: lanes }, () => new PinnedIterator(engine, wholeEngine));
  }

  /**
   * Returns the values in the order of `keys`, which must differ from each other. Only one call may be in flight.
   * Rejects with CORRUPT.
   */
  async getMany(keys: readonly Buffer[]): Promise<readonly (Buffer | undefined)[]> {
    const values = new Array<Buffer | undefined>(keys.length).fill(undefined);
    const pairs: EnginePair[] = [];
    let next = 0;
    const work = async (iterator: PinnedIterator): Promise<void> => {
      while (next < keys.length) {
        const at = next++;
        const key = keys[at] as Buffer;
        const [pair] = await iterator.read(key, keyAfter(key), 1);
        values[at] = pair?.[1];
        if (pair !== undefined) pairs.push(pair);
      }
    };
    // No iterator may be in use when the caller learns of a failure.
    for (const lane of await Promise.allSettled(this.iterators.map(work))) {
      if (lane.status === 'rejected') throw lane.reason;
    }
    await new PairCheck(this.engine).check(pairs.sort(([one], [other]) => Buffer.compare(one, other)));
    return values;
  }

  async close(): Promise<void> {
    await Promise.all(this.iterators.map((iterator) => iterator.close()));
  }
}
