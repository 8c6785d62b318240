/**
 * The entries of the ordered index. They describe a key's stored value, so that listing and counting keys need not read
 * large values. These bytes are on disk (docs/internals/data-format.md).
 *
 *   entry = 1                                         nothing is known: written below feature level 15 (empty in release 0.1)
 *         | 2                                         the stored value is small
 *         | 3 revision:u48 expires:u48 bytes:u32      the head of a large stored value
 *
 * Invariant: an entry is rewritten in the same batch as every write that would make it wrong.
 */

import { followsRule } from '../formats/entry-rules.js';
import { placeholderValue } from './keys.js';
import { u32At, u48At, writeU32, writeU48 } from './numbers.js';
import { expiryOfValueAt, revisionOfValueAt } from './stored-values.js';

/** The head of a stored value: its metadata without its bytes. */
export type ValueHead = {
  readonly revision: number;
  /** Milliseconds since 1970, or 0 for no expiry. */
  readonly expiresAtMs: number;
  /** The stored size, including history. */
  readonly bytes: number;
};

/** A stored value of at least this size is large and gets a head. */
export const minLargeValueBytes = 512;

const smallKind = 2;
const headKind = 3;
const headBytes = 17;
const smallEntry = Buffer.of(smallKind);

/** The entry for the stored value at `offset`, in a shard at this feature level. */
export function encodeOrderedIndexEntry(
  bytes: Buffer,
  featureLevel: number,
  offset = 0,
  length = bytes.length,
): Buffer {
  if (!followsRule(featureLevel, 'valueHeads')) return placeholderValue;
  if (length < minLargeValueBytes) return smallEntry;
  const entry = Buffer.allocUnsafe(headBytes);
  entry[0] = headKind;
  writeU48(entry, revisionOfValueAt(bytes, offset), 1);
  writeU48(entry, expiryOfValueAt(bytes, offset), 7);
  writeU32(entry, length, 13);
  return entry;
}

/** `unknown` means that the value may have any size. */
export type IndexEntry = ValueHead | 'small' | 'unknown';

/** What the first byte of an entry tells. Undefined for a head, which only the whole entry has. */
export function entryByFirstByte(entry: Buffer): Exclude<IndexEntry, ValueHead> | undefined {
  if (entry[0] === headKind) return undefined;
  return entry[0] === smallKind ? 'small' : 'unknown';
}

/** The size of the entry that begins with this byte. */
export const entryBytesByFirstByte = (entry: Buffer): number => (entry[0] === headKind ? headBytes : 1);

export function decodeOrderedIndexEntry(entry: Buffer): IndexEntry {
  if (entry.length === 1 && entry[0] === smallKind) return 'small';
  if (entry.length !== headBytes || entry[0] !== headKind) return 'unknown';
  return { revision: u48At(entry, 1), expiresAtMs: u48At(entry, 7), bytes: u32At(entry, 13) };
}
