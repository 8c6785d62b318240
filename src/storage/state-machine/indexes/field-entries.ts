/** Computes a key's entries in the secondary indexes of its bucket, as engine keys and records. */
import { bytesToMapKey } from '../../../base/index.js';
import { entriesOf, maxIndexedElements } from '../../../protocol/indexes/index.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import { encodeSecondaryIndexRecord, type FieldIndex, secondaryIndexKey } from './field-keys.js';

/** The value and the expiry time of a key. */
export type IndexableValue = { readonly value: Buffer; readonly expiresAtMs: number };

/** Undefined for a missing or removed key. An expired key counts as present until it is removed. */
export const indexableValueOf = (stored: StoredValue | undefined): IndexableValue | undefined =>
  stored === undefined || isRemoved(stored) ? undefined : { value: valueIn(stored), expiresAtMs: stored.expiresAtMs };

/** Index records by engine key as a string. */
export type SecondaryIndexEntries = ReadonlyMap<string, Buffer>;

const noEntries: SecondaryIndexEntries = new Map();

/** Returns the key's entries for each index, in the order of `indexes`. See `ShardIndex` for `hasWholeLists`. */
export function secondaryIndexEntries(
  indexes: readonly FieldIndex[],
  key: Buffer,
  indexable: IndexableValue | undefined,
  hasWholeLists: boolean,
): readonly SecondaryIndexEntries[] {
  if (indexable === undefined) return indexes.map(() => noEntries);
  const { value, expiresAtMs } = indexable;
  const sources = indexes.map(({ source }) => source);
  return entriesOf(sources, key, value, hasWholeLists ? undefined : maxIndexedElements).map((entries, i) => {
    const index = indexes[i] as FieldIndex;
    const entryNameOf = (entry: Buffer): string => bytesToMapKey(secondaryIndexKey(index, Buffer.concat([entry, key])));
    return new Map(
      entries.map((entry, entryIndex) => [
        entryNameOf(entry),
        encodeSecondaryIndexRecord(entries, entryIndex, expiresAtMs),
      ]),
    );
  });
}
