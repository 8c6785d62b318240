/**
 * The engine format of secondary index entries (docs/internals/data-format.md). Like the ordered index, a secondary
 * index is shared by all shards of the node, so a query for a value needs only one seek.
 *
 *   field key = "f" bucket:u16 index:u48 [place]       places as in `src/protocol/indexes/entries.ts`; without one: the index definition
 *   value     = flags:u8 [expires:u48] [length:u16 entry-before entry-behind]
 *
 * The value holds what a query would otherwise have to read the key's value for: its expiry time, and the previous and
 * next entry of the same key. The latter let a query return a key once, however many of its entries match.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import type { IndexKeyRange, IndexSource } from '../../../protocol/indexes/index.js';

const secondaryIndexTag = 0x66;
export const entryPositionOffset = 9;
const plainFlag = 1;
const expiresFlag = 2;
const neighboursFlag = 4;

export type FieldIndex = {
  readonly bucketId: BucketId;
  /** Never reused in the lifetime of a cluster. */
  readonly id: number;
  /** The indexed expression, as the user wrote it. */
  readonly on: string;
  readonly source: IndexSource;
};

type IndexName = Pick<FieldIndex, 'bucketId' | 'id'>;

export function secondaryIndexKey({ bucketId, id }: IndexName, entryPosition: Buffer = emptyBytes): Buffer {
  const bytes = Buffer.allocUnsafe(entryPositionOffset + entryPosition.length);
  bytes[0] = secondaryIndexTag;
  bytes.writeUInt16BE(bucketId, 1);
  bytes.writeUIntBE(id, 3, 6);
  entryPosition.copy(bytes, entryPositionOffset);
  return bytes;
}

/** The key range of all secondary indexes. */
export const allSecondaryIndexKeys = {
  gte: Buffer.from([secondaryIndexTag]),
  lt: Buffer.from([secondaryIndexTag + 1]),
};

export const indexOfSecondaryKey = (key: Buffer): IndexName => ({
  bucketId: key.readUInt16BE(1) as BucketId,
  id: key.readUIntBE(3, 6),
});

/** The range of an index's entries, without its definition record. */
export const secondaryIndexRange = (index: IndexName): IndexKeyRange => ({
  gte: secondaryIndexKey(index, Buffer.alloc(1)),
  lt: secondaryIndexKey(index, Buffer.alloc(1, 0xff)),
});

const plainRecord = Buffer.from([plainFlag]);

/** The record for entry `entryIndex` of a key's sorted entries. */
export function encodeSecondaryIndexRecord(
  entries: readonly Buffer[],
  entryIndex: number,
  expiresAtMs: number,
): Buffer {
  if (entries.length === 1 && expiresAtMs === 0) return plainRecord;
  const flags = plainFlag | (expiresAtMs > 0 ? expiresFlag : 0) | (entries.length > 1 ? neighboursFlag : 0);
  const chunks: Buffer[] = [Buffer.from([flags])];
  if (expiresAtMs > 0) {
    const expiryField = Buffer.allocUnsafe(6);
    expiryField.writeUIntBE(expiresAtMs, 0, 6);
    chunks.push(expiryField);
  }
  if (entries.length > 1) {
    const previousEntry = entries[entryIndex - 1] ?? emptyBytes;
    const lengthField = Buffer.allocUnsafe(2);
    lengthField.writeUInt16BE(previousEntry.length);
    chunks.push(lengthField, previousEntry, entries[entryIndex + 1] ?? emptyBytes);
  }
  return Buffer.concat(chunks);
}

/** Whether the entry's key has not expired at `nowMs`. */
export const isRecordLive = (record: Buffer, nowMs: number): boolean =>
  ((record[0] as number) & expiresFlag) === 0 || record.readUIntBE(1, 6) > nowMs;

/** Whether this is the first entry of its key within the range, or the last one if `reverse` is set. */
export function isKeysFirstEntryInRange(record: Buffer, { gte, lt }: IndexKeyRange, reverse: boolean): boolean {
  const flags = record[0] as number;
  if ((flags & neighboursFlag) === 0) return true;
  const lengthOffset = (flags & expiresFlag) === 0 ? 1 : 7;
  const previousOffset = lengthOffset + 2;
  const nextOffset = previousOffset + record.readUInt16BE(lengthOffset);
  if (reverse) return nextOffset === record.length || Buffer.compare(record.subarray(nextOffset), lt) >= 0;
  return nextOffset === previousOffset || Buffer.compare(record.subarray(previousOffset, nextOffset), gte) < 0;
}
