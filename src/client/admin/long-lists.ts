/**
 * Finds the keys whose lists have more elements than an index holds per key, from a scan of that index. A key's entries
 * are spread over the whole index, so they are counted by a hash of the key, in fixed memory. Only keys with a high
 * count are read.
 */
import { mapKey } from '../../base/index.js';
import { maxElements, parseSource, uniqueValuesOf } from '../../protocol/indexes/index.js';
import type { RingraftClient } from '../core/index.js';

const counterCount = 2 ** 22;
/**
 * A key is read once this many of its index entries are counted. It is below `maxElements`, because different elements
 * may share one entry.
 */
const suspectPlaces = maxElements / 2;

/** FNV-1a. The ring hash is unsuitable because it is the same for all keys with one tag. */
function hashOf(key: Buffer): number {
  let hash = 0x811c9dc5;
  for (const byte of key) hash = Math.imul(hash ^ byte, 0x01000193);
  return hash >>> 0;
}

export class LongLists {
  private readonly counters = new Uint8ClampedArray(counterCount);
  private readonly suspects = new Set<string>();

  /** Counts one index entry of this key. */
  notePlace(key: Buffer): void {
    const at = hashOf(key) % counterCount;
    const places = (this.counters[at] as number) + 1;
    this.counters[at] = places;
    if (places >= suspectPlaces) this.suspects.add(mapKey(key));
  }

  /** Reads the keys with a high count, and returns at most `maxNamed` whose lists are too long for the index. */
  async find(
    client: Pick<RingraftClient, 'bucketNamed' | 'get'>,
    name: string,
    index: string,
    maxNamed: number,
  ): Promise<readonly string[]> {
    const found: string[] = [];
    if (this.suspects.size === 0) return found;
    const { indexes = [] } = await client.bucketNamed(name);
    const sources = indexes.filter((one) => one.name === index).map(({ on }) => parseSource(on));
    for (const suspect of this.suspects) {
      const key = Buffer.from(suspect, 'latin1');
      const entry = await client.get(name, key, { consistency: 'linearizable' });
      const isCut = entry != null && uniqueValuesOf(sources, key, entry.value).some((one) => one.isCut);
      if (isCut && found.push(key.toString()) === maxNamed) break;
    }
    return found;
  }
}
