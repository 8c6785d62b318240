/**
 * Verifies pairs that come from an iterator. The engine verifies block checksums only for lookups, not for iterators.
 * So:
 * 1. A value that has its own checksum is verified against it.
 * 2. Any other pair is also looked up by its key, and must equal what the iterator returned.
 * 3. A damaged block may also hide keys, so one key per block is looked up. This relies on blocks holding adjacent
 *    keys, which they do after compaction. A block holds many more pointers than values, so an iterator with
 *    `withBytesInTree` saves most of these lookups.
 *
 * A key that was written since the iterator was created differs without being damaged. It is then read again both ways
 * at a single moment, and only those results must agree. An old value without a checksum is then accepted as the
 * iterator returned it; a replica that installs it goes on to apply the write that replaced it.
 */
import { keyAfter } from '../../../base/index.js';
import type { Engine, EngineIterator, EnginePair } from '../../engine/index.js';
import { hasChecksum, isIntact } from './checksums.js';
import { readAllSoundly, unreadable } from './isolated-reads.js';
import { isDataKey } from './keys.js';
import { isWellFormed } from './stored-values.js';

/** Half the uncompressed size of a block. */
const bytesPerProbe = 2048;

export class PairCheck {
  private passedBytes = 0;

  constructor(private readonly engine: Engine) {}

  /** Rejects with CORRUPT unless the pairs, which must be consecutive, are intact. */
  async check(pairs: readonly EnginePair[]): Promise<void> {
    const unsure: EnginePair[] = [];
    const probes: Buffer[] = [];
    let before: Buffer | undefined;
    for (const pair of pairs) {
      const [key, value] = pair;
      if (before !== undefined && Buffer.compare(before, key) >= 0) throw unreadable('keys are out of order');
      before = key;
      this.passedBytes += key.length + (pair[2] ?? value.length);
      if (!isDataKey(key) || (isWellFormed(value) && !hasChecksum(value))) unsure.push(pair);
      else if (!isIntact(key, value)) throw unreadable('a value does not match its checksum');
      else if (this.passedBytes < bytesPerProbe && pair !== pairs[pairs.length - 1]) continue;
      else probes.push(key);
      this.passedBytes = 0;
    }
    if (unsure.length + probes.length === 0) return;
    // Probes only the tree. Values in value files were already read once, and it is the tree's blocks that need the
    // check.
    const { apart } = this.engine;
    if (apart?.hasFiles() === true) await readAllSoundly({ getMany: apart.probe }, probes.splice(0));
    const values = await readAllSoundly(this.engine, [...unsure.map(([key]) => key), ...probes]);
    const missing = unsure.filter((_, at) => values[at] === undefined);
    const areGone = missing.length > 1 && (await this.isEmptyAcross(missing));
    for (const [at, [key, shown]] of unsure.entries()) {
      const value = values[at];
      if (value === undefined ? !areGone : !value.equals(shown)) await checkKey(this.engine, key);
    }
  }

  /**
   * Whether the range of these pairs is empty now. Removal records are trimmed by the thousand while a snapshot or a
   * backup reads them, and one seek then covers all of them.
   */
  private async isEmptyAcross(pairs: readonly EnginePair[]): Promise<boolean> {
    const [[first], [last]] = [pairs[0] as EnginePair, pairs.at(-1) as EnginePair];
    const iterator = this.engine.iterate({ gte: first, lt: keyAfter(last), keysOnly: true });
    try {
      return (await firstPair(iterator)) === undefined;
    } finally {
      iterator.close();
    }
  }
}

const firstPair = (iterator: EngineIterator): Promise<EnginePair | undefined> =>
  new Promise((resolve, reject) => {
    iterator.next(1, (error, pairs) => (error === undefined ? resolve(pairs[0]) : reject(unreadable(error))));
  });

/** Rejects with CORRUPT unless an iterator and a lookup agree on the key's current value. */
export async function checkKey(engine: Engine, key: Buffer): Promise<void> {
  // Both reads see the state at the time of this call.
  const iterator = engine.iterate({ gte: key, lt: keyAfter(key) });
  const asked = readAllSoundly(engine, [key]);
  const inOrder = firstPair(iterator).then((pair) => pair?.[1]);
  try {
    const [[value], shown] = await Promise.all([asked, inOrder]);
    const isSame = value === undefined || shown === undefined ? value === shown : value.equals(shown);
    if (!isSame) throw unreadable('a lookup and a scan disagree about a key');
  } finally {
    iterator.close();
  }
}
