/**
 * Checks pairs that come from an iterator. The engine reads in order without comparing the checksums of its blocks, and compares them
 * where it is asked for a key. So:
 *
 * 1. A value with a checksum of its own is compared with that.
 * 2. Anything else is asked for by its key as well, and must be what the iterator showed.
 * 3. A damaged block may also hide keys. One key of each block is therefore asked for, as far as blocks hold keys that are next to one
 *    another, which they do once the engine has tidied up.
 *
 * What was written since the iterator was made is not what it showed, and need not be damage: then it counts what the engine says of
 * the key at one moment in both ways. An old value without a checksum is taken as the iterator showed it there; whoever installs it
 * applies next what replaced it.
 */
import { keyBehind } from '../../../base/index.js';
import type { Engine, EngineIterator, EnginePair } from '../../engine/index.js';
import { hasChecksum, isIntact } from './checksums.js';
import { isDataKey } from './keys.js';
import { readAllSoundly, unreadable } from './sound-reads.js';
import { isWellFormed } from './stored-values.js';

/** A block has twice that, before it is compressed. */
const bytesPerLook = 2048;

export class PairCheck {
  private passedBytes = 0;

  constructor(private readonly engine: Engine) {}

  /** Rejects with CORRUPT unless the pairs, which are next to one another, are what was written. */
  async check(pairs: readonly EnginePair[]): Promise<void> {
    const unsure: EnginePair[] = [];
    const looks: Buffer[] = [];
    let before: Buffer | undefined;
    for (const pair of pairs) {
      const [key, value] = pair;
      if (before !== undefined && Buffer.compare(before, key) >= 0) throw unreadable('keys are out of order');
      before = key;
      this.passedBytes += key.length + value.length;
      if (!isDataKey(key) || (isWellFormed(value) && !hasChecksum(value))) unsure.push(pair);
      else if (!isIntact(key, value)) throw unreadable('a value does not match its checksum');
      else if (this.passedBytes < bytesPerLook && pair !== pairs[pairs.length - 1]) continue;
      else looks.push(key);
      this.passedBytes = 0;
    }
    if (unsure.length + looks.length === 0) return;
    // Values in files have been read once, and it is the blocks of the tree that are looked at.
    const { apart } = this.engine;
    if (apart?.hasFiles() === true) await readAllSoundly({ getMany: apart.probe }, looks.splice(0));
    const values = await readAllSoundly(this.engine, [...unsure.map(([key]) => key), ...looks]);
    const missing = unsure.filter((_, at) => values[at] === undefined);
    const areGone = missing.length > 1 && (await this.isEmptyAcross(missing));
    for (const [at, [key, shown]] of unsure.entries()) {
      const value = values[at];
      if (value === undefined ? !areGone : !value.equals(shown)) await checkKey(this.engine, key);
    }
  }

  /** Removal records are trimmed by the thousand while a snapshot or a backup reads them. One look then serves for all that are gone. */
  private async isEmptyAcross(pairs: readonly EnginePair[]): Promise<boolean> {
    const [[first], [last]] = [pairs[0] as EnginePair, pairs.at(-1) as EnginePair];
    const iterator = this.engine.iterate({ gte: first, lt: keyBehind(last), keysOnly: true });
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

/** Rejects with CORRUPT unless the engine says the same of a key, as of now, in order and when it is asked for it. */
export async function checkKey(engine: Engine, key: Buffer): Promise<void> {
  // Both are of the moment of the call.
  const iterator = engine.iterate({ gte: key, lt: keyBehind(key) });
  const asked = readAllSoundly(engine, [key]);
  const inOrder = firstPair(iterator).then((pair) => pair?.[1]);
  try {
    const [[value], shown] = await Promise.all([asked, inOrder]);
    const isSame = value === undefined || shown === undefined ? value === shown : value.equals(shown);
    if (!isSame) throw unreadable('a key is not there under its name, or its value is another one');
  } finally {
    iterator.close();
  }
}
