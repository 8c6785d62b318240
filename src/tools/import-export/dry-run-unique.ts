/** Follows which key would hold each value of a unique index during an import. */
import { mapKey, RingraftError } from '../../base/index.js';
import type { KeyClient } from '../../client/core/index.js';
import {
  indexedValues,
  maxElements,
  parseSource,
  type Scalar,
  type Source,
  tooManyElementsMessage,
} from '../../protocol/indexes/index.js';
import type { BucketIndex } from '../../protocol/wire/index.js';
import { quoted } from './record.js';

const maxLookupsInFlight = 32;

/** The approximate memory of an entry of a `Map` with a text of this length. */
export const memoryOf = (length: number): number => 100 + length;

type Pair = { readonly key: Buffer; readonly value: Buffer };

export class UniqueForecast {
  private readonly source: Source;
  /** The key that holds each value, or null if none does. A value that is absent has not been looked up. */
  private readonly owners = new Map<Scalar, string | null>();
  /** The values of the keys that the import would have written. */
  private readonly written = new Map<string, readonly Scalar[]>();
  private isEmpty: boolean | undefined;

  constructor(
    private readonly bucket: string,
    private readonly index: BucketIndex,
  ) {
    this.source = parseSource(index.on);
  }

  /** Looks up which stored keys hold the values of these pairs. */
  async lookUp(client: Pick<KeyClient, 'find'>, pairs: readonly Pair[], timeoutMs: number): Promise<void> {
    const ownerOf = async (conditions: { readonly eq?: Scalar }): Promise<string | null> => {
      const found = client.find(
        this.bucket,
        { [this.index.name]: conditions },
        { keysOnly: true, limit: 1, timeoutMs },
      );
      for await (const { key } of found) return mapKey(key);
      return null;
    };
    this.isEmpty ??= (await ownerOf({})) === null;
    if (this.isEmpty) return;
    const unknown = pairs
      .flatMap((pair) => this.valuesOf(pair).slice(0, maxElements))
      .filter((value) => !this.owners.has(value));
    for (let at = 0; at < unknown.length; at += maxLookupsInFlight) {
      const some = unknown.slice(at, at + maxLookupsInFlight);
      await Promise.all(some.map(async (eq) => this.owners.set(eq, await ownerOf({ eq }))));
    }
  }

  refusalOf(pair: Pair): RingraftError | undefined {
    const values = this.valuesOf(pair);
    if (values.length > maxElements) return new RingraftError('TOO_LARGE', tooManyElementsMessage(this.index));
    for (const value of values) {
      const owner = this.owners.get(value) ?? null;
      if (owner === null || owner === mapKey(pair.key)) continue;
      const ownerValues = this.written.get(owner);
      if (ownerValues?.includes(value) === false) continue;
      const holder = `key ${quoted(Buffer.from(owner, 'latin1').toString())} ${ownerValues === undefined ? 'in the bucket' : 'earlier in the file'}`;
      const shown = typeof value === 'string' ? quoted(value) : value;
      return new RingraftError(
        'NOT_UNIQUE',
        `${holder} already has the value ${shown} in unique index ${this.index.name}`,
      );
    }
    return undefined;
  }

  memoryFor(pair: Pair): number {
    return this.valuesOf(pair).reduce<number>((sum, value) => sum + memoryOf(String(value).length), 0);
  }

  add(pair: Pair): void {
    const [name, values] = [mapKey(pair.key), this.valuesOf(pair)];
    this.written.set(name, values);
    for (const value of values) this.owners.set(value, name);
  }

  private valuesOf({ key, value }: Pair): readonly Scalar[] {
    return indexedValues(this.source, key, value).filter((each) => each !== null);
  }
}
