/** Which entries a key has in the indexes of its bucket, as they stand in the engine: names of keys, and what is under them. */
import { mapKey } from '../../../base/index.js';
import { entriesOf } from '../../../protocol/indexes/index.js';
import { type StoredValue, valueIn } from '../records/stored-values.js';
import { isRemoved } from '../records/versions.js';
import { type FieldIndex, fieldKey, fieldRecord } from './field-keys.js';

/** What is under a key. */
export type Held = { readonly value: Buffer; readonly expiresAtMs: number };

/** Of a key that is there. One whose time is over is, until it is removed. */
export const heldIn = (stored: StoredValue | undefined): Held | undefined =>
  stored === undefined || isRemoved(stored) ? undefined : { value: valueIn(stored), expiresAtMs: stored.expiresAtMs };

/** By the keys of the engine as map keys. */
export type FieldEntries = ReadonlyMap<string, Buffer>;

const noEntries: FieldEntries = new Map();

/** In the order of the indexes. */
export function fieldEntries(
  indexes: readonly FieldIndex[],
  key: Buffer,
  held: Held | undefined,
): readonly FieldEntries[] {
  if (held === undefined) return indexes.map(() => noEntries);
  const { value, expiresAtMs } = held;
  const sources = indexes.map(({ source }) => source);
  return entriesOf(sources, key, value).map((entries, at) => {
    const index = indexes[at] as FieldIndex;
    const nameOf = (entry: Buffer): string => mapKey(fieldKey(index, Buffer.concat([entry, key])));
    return new Map(entries.map((entry, place) => [nameOf(entry), fieldRecord(entries, place, expiresAtMs)]));
  });
}
