/** Predicts which key would hold each value of a unique index during an import. */
import { bytesToMapKey, RingraftError } from '../../../base/index.js';
import type { KeyClient } from '../../../client/core/index.js';
import {
  type IndexSource,
  indexedValues,
  maxIndexedElements,
  parseIndexSource,
  type Scalar,
  tooManyElementsMessage,
} from '../../../protocol/indexes/index.js';
import type { BucketIndex } from '../../../protocol/wire/index.js';
import { quotedExcerpt } from '../record-errors.js';

const maxLookupsInFlight = 32;

/** The approximate memory of an entry of a `Map` with a text of this length. */
export const mapEntryBytes = (length: number): number => 100 + length;

type Pair = { readonly key: Buffer; readonly value: Buffer };

export class UniqueForecast {
  private readonly source: IndexSource;
  /** The key that holds each value, or null if none does. A value that is absent has not been looked up. */
  private readonly owners = new Map<Scalar, string | null>();
  /** The values of the keys that the import would have written. */
  private readonly valuesByKey = new Map<string, readonly Scalar[]>();
  private isIndexEmpty: boolean | undefined;

  constructor(
    private readonly bucket: string,
    private readonly index: BucketIndex,
  ) {
    this.source = parseIndexSource(index.on);
  }

  /** Looks up which stored keys hold the values of these pairs. */
  async prefetchOwners(client: Pick<KeyClient, 'find'>, pairs: readonly Pair[], timeoutMs: number): Promise<void> {
    const ownerOf = async (conditions: { readonly eq?: Scalar }): Promise<string | null> => {
      const matches = client.find(
        this.bucket,
        { [this.index.name]: conditions },
        { keysOnly: true, limit: 1, timeoutMs },
      );
      for await (const { key } of matches) return bytesToMapKey(key);
      return null;
    };
    this.isIndexEmpty ??= (await ownerOf({})) === null;
    if (this.isIndexEmpty) return;
    const uncachedValues = pairs
      .flatMap((pair) => this.valuesOf(pair).slice(0, maxIndexedElements))
      .filter((value) => !this.owners.has(value));
    for (let offset = 0; offset < uncachedValues.length; offset += maxLookupsInFlight) {
      const valueBatch = uncachedValues.slice(offset, offset + maxLookupsInFlight);
      await Promise.all(valueBatch.map(async (eq) => this.owners.set(eq, await ownerOf({ eq }))));
    }
  }

  checkUnique(pair: Pair): RingraftError | undefined {
    const values = this.valuesOf(pair);
    if (values.length > maxIndexedElements) return new RingraftError('TOO_LARGE', tooManyElementsMessage(this.index));
    for (const value of values) {
      const owner = this.owners.get(value) ?? null;
      if (owner === null || owner === bytesToMapKey(pair.key)) continue;
      const ownerValues = this.valuesByKey.get(owner);
      if (ownerValues?.includes(value) === false) continue;
      const ownerText = `key ${quotedExcerpt(Buffer.from(owner, 'latin1').toString())} ${ownerValues === undefined ? 'in the bucket' : 'earlier in the file'}`;
      const formattedValue = typeof value === 'string' ? quotedExcerpt(value) : value;
      return new RingraftError(
        'NOT_UNIQUE',
        `${ownerText} already has the value ${formattedValue} in unique index ${this.index.name}`,
      );
    }
    return undefined;
  }

  memoryBytesFor(pair: Pair): number {
    return this.valuesOf(pair).reduce<number>((sum, value) => sum + mapEntryBytes(String(value).length), 0);
  }

  add(pair: Pair): void {
    const [name, values] = [bytesToMapKey(pair.key), this.valuesOf(pair)];
    this.valuesByKey.set(name, values);
    for (const value of values) this.owners.set(value, name);
  }

  private valuesOf({ key, value }: Pair): readonly Scalar[] {
    return indexedValues(this.source, key, value).filter((indexedValue) => indexedValue !== null);
  }
}
