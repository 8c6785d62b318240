/** Finds the keys that share a value in an index, by a scan in index order. */
import { countsForUniqueness, maxIndexedElements, userKeyOfIndexKey } from '../../protocol/indexes/index.js';
import type { DuplicateIndexValues } from '../../protocol/wire/index.js';
import { abortableScanOptions, type RingraftClient } from '../core/index.js';
import { LongListDetector } from './long-list-detector.js';

/** The maximum number of duplicate values to list, and of keys for each. */
const maxListedDuplicates = 100;

/** Lists at most `maxListed` values, and as many keys of each. */
export const abridgeDuplicates = (
  { count, named, longLists }: DuplicateIndexValues,
  maxListed: number,
): DuplicateIndexValues => ({
  count,
  named: named.slice(0, maxListed).map((keys) => keys.slice(0, maxListed)),
  ...(longLists && { longLists: longLists.slice(0, maxListed) }),
});

export const isAllUnique = ({ count, longLists }: DuplicateIndexValues): boolean =>
  count === 0 && longLists === undefined;

export function describeDuplicates({ count, named, longLists }: DuplicateIndexValues): string {
  const groups = named.map((keys) => keys.join(', ')).join('; ');
  const omittedSuffix = count > named.length ? `; and ${count - named.length} more` : '';
  const sharedValuesText =
    count === 1 ? '1 value is shared by several keys' : `${count} values are shared by several keys`;
  const longListsText = `these keys have more than ${maxIndexedElements} distinct elements, too many to check for duplicates`;
  return [
    ...(count === 0 ? [] : [`${sharedValuesText}: ${groups}${omittedSuffix}`]),
    ...(longLists === undefined ? [] : [`${longListsText}: ${longLists.join(', ')}`]),
  ].join('; ');
}

/** `onRead` is called for each index entry and each value that is read. */
export async function findDuplicateValues(
  client: Pick<RingraftClient, 'find' | 'get' | 'bucketNamed'>,
  { name, index }: { readonly name: string; readonly index: string },
  { onRead, signal }: { readonly onRead?: () => void; readonly signal?: AbortSignal } = {},
): Promise<DuplicateIndexValues> {
  const named: string[][] = [];
  const longListDetector = new LongListDetector();
  let count = 0;
  let previous: { readonly entry: Buffer; readonly key: Buffer } | undefined;
  let duplicateKeys: string[] | undefined;
  const options = {
    consistency: 'linearizable',
    keysOnly: true,
    everyPlace: true,
    ...abortableScanOptions(signal),
  } as const;
  for await (const { key, place = key } of client.find(name, { [index]: {} }, options)) {
    onRead?.();
    longListDetector.countEntry(key);
    const entry = place.subarray(0, place.length - userKeyOfIndexKey(place).length);
    const isDuplicate = previous?.entry.equals(entry) === true && countsForUniqueness(entry);
    if (!isDuplicate) duplicateKeys = undefined;
    else if (duplicateKeys !== undefined) {
      if (duplicateKeys.length < maxListedDuplicates) duplicateKeys.push(key.toString());
    } else {
      count++;
      duplicateKeys = [(previous?.key ?? key).toString(), key.toString()];
      if (named.length < maxListedDuplicates) named.push(duplicateKeys);
    }
    previous = { entry, key };
  }
  const longLists = await longListDetector.findLongListKeys(client, name, index, maxListedDuplicates, () => {
    signal?.throwIfAborted();
    onRead?.();
  });
  return { count, named, ...(longLists.length > 0 && { longLists }) };
}
