/** Finds the keys that share a value in an index, by a scan in index order. */

import { abortableScanOptions } from '../../protocol/calls/index.js';
import {
  countsForUniqueness,
  isRoundedEntry,
  largeIntegersOf,
  maxIndexedElements,
  parseIndexSource,
  userKeyOfIndexKey,
} from '../../protocol/indexes/index.js';
import type { DuplicateIndexValues } from '../../protocol/wire/index.js';
import type { RouterParts } from '../index.js';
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

type DuplicateSearchOptions = {
  /** Called for each index entry and each value that is read. */
  readonly onRead?: () => void;
  readonly signal?: AbortSignal;
  /** Whether large integers that share an entry are told apart, which needs `exactUniqueIntegers`. Default: true. */
  readonly comparesDigits?: boolean;
};

export async function findDuplicateValues(
  client: Pick<RouterParts, 'find' | 'get' | 'bucketNamed'>,
  { name, index }: { readonly name: string; readonly index: string },
  { onRead, signal, comparesDigits = true }: DuplicateSearchOptions = {},
): Promise<DuplicateIndexValues> {
  const named: string[][] = [];
  const longListDetector = new LongListDetector();
  let count = 0;
  let previous: { readonly entry: Buffer; readonly key: Buffer } | undefined;
  /** The first keys of each value at the current entry, once that entry has a second key. */
  const keysByDigits = new Map<string, string[]>();
  const digitsAt = async (entry: Buffer, key: Buffer): Promise<readonly string[]> => {
    if (!comparesDigits || !isRoundedEntry(entry)) return [''];
    const on = (await client.bucketNamed(name)).indexes?.find((candidate) => candidate.name === index)?.on;
    const stored = await client.get(name, key, { consistency: 'linearizable' });
    if (on === undefined || stored === undefined) return [];
    const integers = [...largeIntegersOf(parseIndexSource(on), key, stored.value)];
    return integers.flatMap(([digits, candidate]) => (candidate.equals(entry) ? [digits] : []));
  };
  const addKey = async (entry: Buffer, key: Buffer): Promise<void> => {
    for (const digits of await digitsAt(entry, key)) {
      const keys = keysByDigits.get(digits) ?? [];
      keysByDigits.set(digits, keys);
      if (keys.length < maxListedDuplicates) keys.push(key.toString());
      if (keys.length === 2 && count++ < maxListedDuplicates) named.push(keys);
    }
  };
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
    if (previous?.entry.equals(entry) === true && countsForUniqueness(entry)) {
      if (keysByDigits.size === 0) await addKey(entry, previous.key);
      await addKey(entry, key);
    } else if (keysByDigits.size > 0) keysByDigits.clear();
    previous = { entry, key };
  }
  const longLists = await longListDetector.findLongListKeys(client, name, index, maxListedDuplicates, () => {
    signal?.throwIfAborted();
    onRead?.();
  });
  return { count, named, ...(longLists.length > 0 && { longLists }) };
}
