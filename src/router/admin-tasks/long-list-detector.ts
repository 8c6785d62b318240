/**
 * Finds the keys whose lists have more elements than an index holds per key, from a scan of that index. A key's entries
 * are spread over the whole index, so they are counted by a hash of the key, in fixed memory. Only keys with a high
 * count are read.
 */
import { bytesToMapKey } from '../../base/index.js';
import { maxIndexedElements, parseIndexSource, uniqueValuesOf } from '../../protocol/indexes/index.js';
import type { RouterParts } from '../index.js';

const counterCount = 2 ** 22;
/**
 * A key is read once this many of its index entries are counted. It is below `maxIndexedElements`, because different elements
 * may share one entry.
 */
const suspectEntryCount = maxIndexedElements / 2;

/** FNV-1a. The ring hash is unsuitable because it is the same for all keys with one tag. */
function hashOf(key: Buffer): number {
  let hash = 0x811c9dc5;
  for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
  return hash >>> 0;
}

export class LongListDetector {
  private readonly entryCountsByKeyHash = new Uint8ClampedArray(counterCount);
  private readonly suspectKeys = new Set<string>();

  /** Counts one index entry of this key. */
  countEntry(key: Buffer): void {
    const index = hashOf(key) % counterCount;
    const entryCount = (this.entryCountsByKeyHash[index] as number) + 1;
    this.entryCountsByKeyHash[index] = entryCount;
    if (entryCount >= suspectEntryCount) this.suspectKeys.add(bytesToMapKey(key));
  }

  /** Reads the keys with a high count, and returns at most `maxKeys` whose lists are too long for the index. */
  async findLongListKeys(
    client: Pick<RouterParts, 'bucketNamed' | 'get'>,
    bucket: string,
    index: string,
    maxKeys: number,
    onRead?: () => void,
  ): Promise<readonly string[]> {
    const longListKeys: string[] = [];
    if (this.suspectKeys.size === 0) return longListKeys;
    const { indexes = [] } = await client.bucketNamed(bucket);
    const sources = indexes.filter((item) => item.name === index).map(({ on }) => parseIndexSource(on));
    for (const suspectKey of this.suspectKeys) {
      const key = Buffer.from(suspectKey, 'latin1');
      const entry = await client.get(bucket, key, { consistency: 'linearizable' });
      onRead?.();
      const isTruncated = entry != null && uniqueValuesOf(sources, key, entry.value).some((item) => item.isTruncated);
      if (isTruncated && longListKeys.push(key.toString()) === maxKeys) break;
    }
    return longListKeys;
  }
}
