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
import { readAllOrThrow, unreadableError } from './isolated-reads.js';
import { isDataKey } from './keys.js';
import { isWellFormed } from './stored-values.js';

/** Half the uncompressed size of a block. */
const bytesPerProbe = 2048;

export class PairVerifier {
  private bytesSinceProbe = 0;

  constructor(private readonly engine: Engine) {}

  /** Rejects with CORRUPT unless the pairs, which must be consecutive, are intact. */
  async verify(pairs: readonly EnginePair[]): Promise<void> {
    const unverifiedPairs: EnginePair[] = [];
    const probeKeys: Buffer[] = [];
    let previousKey: Buffer | undefined;
    for (const pair of pairs) {
      const [key, value] = pair;
      if (previousKey !== undefined && Buffer.compare(previousKey, key) >= 0)
        throw unreadableError('keys are out of order');
      previousKey = key;
      this.bytesSinceProbe += key.length + (pair[2] ?? value.length);
      if (!isDataKey(key) || (isWellFormed(value) && !hasChecksum(value))) unverifiedPairs.push(pair);
      else if (!isIntact(key, value)) throw unreadableError('a value does not match its checksum');
      else if (this.bytesSinceProbe < bytesPerProbe && pair !== pairs[pairs.length - 1]) continue;
      else probeKeys.push(key);
      this.bytesSinceProbe = 0;
    }
    if (unverifiedPairs.length + probeKeys.length === 0) return;
    // Probes only the tree. Values in value files were already read once, and it is the tree's blocks that need the
    // check.
    const { separatedValues } = this.engine;
    if (separatedValues?.hasFiles() === true)
      await readAllOrThrow({ getMany: separatedValues.getManyFromTreeOnly }, probeKeys.splice(0));
    const values = await readAllOrThrow(this.engine, [...unverifiedPairs.map(([key]) => key), ...probeKeys]);
    const missingPairs = unverifiedPairs.filter((_, i) => values[i] === undefined);
    const areAllDeleted = missingPairs.length > 1 && (await this.isEmptyAcross(missingPairs));
    for (const [i, [key, scannedValue]] of unverifiedPairs.entries()) {
      const value = values[i];
      if (value === undefined ? !areAllDeleted : !value.equals(scannedValue))
        await verifyScanMatchesLookup(this.engine, key);
    }
  }

  /**
   * Whether the range of these pairs is empty now. Removal records are trimmed by the thousand while a snapshot or a
   * backup reads them, and one seek then covers all of them.
   */
  private async isEmptyAcross(pairs: readonly EnginePair[]): Promise<boolean> {
    const [[firstKey], [lastKey]] = [pairs[0] as EnginePair, pairs.at(-1) as EnginePair];
    const iterator = this.engine.iterate({ gte: firstKey, lt: keyAfter(lastKey), keysOnly: true });
    try {
      return (await firstPair(iterator)) === undefined;
    } finally {
      iterator.close();
    }
  }
}

const firstPair = (iterator: EngineIterator): Promise<EnginePair | undefined> =>
  new Promise((resolve, reject) => {
    iterator.next(1, (error, pairs) => (error === undefined ? resolve(pairs[0]) : reject(unreadableError(error))));
  });

/** Rejects with CORRUPT unless an iterator and a lookup agree on the key's current value. */
export async function verifyScanMatchesLookup(engine: Engine, key: Buffer): Promise<void> {
  // Both reads see the state at the time of this call.
  const iterator = engine.iterate({ gte: key, lt: keyAfter(key) });
  const lookupPromise = readAllOrThrow(engine, [key]);
  const scanPromise = firstPair(iterator).then((pair) => pair?.[1]);
  try {
    const [[value], scannedValue] = await Promise.all([lookupPromise, scanPromise]);
    const isSame =
      value === undefined || scannedValue === undefined ? value === scannedValue : value.equals(scannedValue);
    if (!isSame) throw unreadableError('a lookup and a scan disagree about a key');
  } finally {
    iterator.close();
  }
}
