/** The limit on the elements that a client's write gives an index. Stored values with more are indexed whole. */
import { indexedValues, parseIndexSource } from '../../../protocol/indexes/index.js';
import type { BucketIndex } from '../../../protocol/wire/index.js';

/** Applying a write makes all its index entries at once, and the node does nothing else meanwhile. */
const maxElementsOfWrite = 10_000;

/** Spares most values the parsing, because elements are separated by commas. */
function mayHaveTooManyElements(value: Buffer): boolean {
  if (value.length <= 2 * maxElementsOfWrite) return false;
  for (let count = 0, offset = -1; count < maxElementsOfWrite; count++) {
    offset = value.indexOf(0x2c, offset + 1);
    if (offset < 0) return false;
  }
  return true;
}

/** Explains why one of the indexes cannot take the value, or returns undefined if all can. */
export function validateListLengths(indexes: readonly BucketIndex[], key: Buffer, value: Buffer): string | undefined {
  if (!mayHaveTooManyElements(value)) return undefined;
  const index = indexes.find(({ on }) => indexedValues(parseIndexSource(on), key, value).length > maxElementsOfWrite);
  return (
    index &&
    `the value has more than ${maxElementsOfWrite} different elements at ${index.on}, the maximum for index ${index.name}. Divide the list among several keys`
  );
}
