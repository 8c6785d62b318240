/**
 * Entries of users' indexes in the engine (docs/data-format.md). An index is one for all shards of the node, as the ordered index is: whoever
 * looks for a value looks once.
 *
 *   field key = "f" bucket:u16 index:u48 [place]       places as in `src/protocol/indexes/entries.ts`; without one: what the index is over
 *   value     = flags:u8 [expires:u48] [length:u16 entry-before entry-behind]
 *
 * The value says what a query would have to ask the key's value for: when that ends, and which entries of the same key stand before and
 * behind this one, so that a key is shown once however many of its entries are met.
 */
import { type BucketId, emptyBytes } from '../../../base/index.js';
import type { Places, Source } from '../../../protocol/indexes/index.js';

const fieldTag = 0x66;
export const placeAt = 9;
const plainFlag = 1;
const expiresFlag = 2;
const neighboursFlag = 4;

export type FieldIndex = {
  readonly bucketId: BucketId;
  /** Never given twice in the life of a cluster. */
  readonly id: number;
  /** As its author wrote it. */
  readonly on: string;
  readonly source: Source;
};

type IndexName = Pick<FieldIndex, 'bucketId' | 'id'>;

export function fieldKey({ bucketId, id }: IndexName, place: Buffer = emptyBytes): Buffer {
  const bytes = Buffer.allocUnsafe(placeAt + place.length);
  bytes[0] = fieldTag;
  bytes.writeUInt16BE(bucketId, 1);
  bytes.writeUIntBE(id, 3, 6);
  place.copy(bytes, placeAt);
  return bytes;
}

/** Of all indexes. */
export const allFieldKeys = { gte: Buffer.from([fieldTag]), lt: Buffer.from([fieldTag + 1]) };

export const indexOfFieldKey = (key: Buffer): IndexName => ({
  bucketId: key.readUInt16BE(1) as BucketId,
  id: key.readUIntBE(3, 6),
});

/** Everything of an index but what it is over. */
export const fieldRange = (index: IndexName): Places => ({
  gte: fieldKey(index, Buffer.alloc(1)),
  lt: fieldKey(index, Buffer.alloc(1, 0xff)),
});

const plainRecord = Buffer.from([plainFlag]);

/** What stands under one entry of a key whose entries are these, in order. */
export function fieldRecord(entries: readonly Buffer[], at: number, expiresAtMs: number): Buffer {
  if (entries.length === 1 && expiresAtMs === 0) return plainRecord;
  const flags = plainFlag | (expiresAtMs > 0 ? expiresFlag : 0) | (entries.length > 1 ? neighboursFlag : 0);
  const pieces: Buffer[] = [Buffer.from([flags])];
  if (expiresAtMs > 0) {
    const expires = Buffer.allocUnsafe(6);
    expires.writeUIntBE(expiresAtMs, 0, 6);
    pieces.push(expires);
  }
  if (entries.length > 1) {
    const before = entries[at - 1] ?? emptyBytes;
    const length = Buffer.allocUnsafe(2);
    length.writeUInt16BE(before.length);
    pieces.push(length, before, entries[at + 1] ?? emptyBytes);
  }
  return Buffer.concat(pieces);
}

/** Whether the key is still there at that time. */
export const isRecordLive = (record: Buffer, nowMs: number): boolean =>
  ((record[0] as number) & expiresFlag) === 0 || record.readUIntBE(1, 6) > nowMs;

/** Whether it is the first entry of its key within these places, or the last in reverse. */
export function isFirstWithin(record: Buffer, { gte, lt }: Places, reverse: boolean): boolean {
  const flags = record[0] as number;
  if ((flags & neighboursFlag) === 0) return true;
  const lengthAt = (flags & expiresFlag) === 0 ? 1 : 7;
  const beforeAt = lengthAt + 2;
  const behindAt = beforeAt + record.readUInt16BE(lengthAt);
  if (reverse) return behindAt === record.length || Buffer.compare(record.subarray(behindAt), lt) >= 0;
  return behindAt === beforeAt || Buffer.compare(record.subarray(beforeAt, behindAt), gte) < 0;
}
