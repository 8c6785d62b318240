/**
 * Key pages: many plain writes of one shard as a single operation, log command and outcome. Imports use `PutPage`, and
 * restores `RestorePage`. A page is written completely or not at all, and is routed by its first key.
 *
 *   page   = record+
 *   record = key length:u16 value length:u32 [revision:u48 expires:u48] key value
 *
 * Only the records of a `RestorePage` have a revision and an expiry time. These bytes are on the wire and in the log.
 */
import type { MapBucket } from './buckets/buckets.js';

/** A page is applied in one turn of the event loop, so it is about as large as a log entry of single writes. */
export const maxPageRecords = 1024;
export const maxKeyPageBytes = 128 * 1024;

const putHeaderBytes = 6;
const restoreHeaderBytes = 18;
const headerBytesOf = (isRestore: boolean): number => (isRestore ? restoreHeaderBytes : putHeaderBytes);

export type PageRecord = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision?: number;
  /** Milliseconds since 1970; 0 or absent: never. */
  readonly expiresAtMs?: number | undefined;
};

export const pageRecordBytes = ({ key, value }: PageRecord, isRestore: boolean): number =>
  headerBytesOf(isRestore) + key.length + value.length;

/**
 * Whether the bucket takes pages. Puts that need the old value, for a history, an index or a quota, are weighed and
 * admitted one by one.
 */
export function acceptsKeyPages(bucket: MapBucket, isRestore: boolean): boolean {
  if (bucket.merging !== undefined || bucket.ringTag !== undefined || bucket.mirror !== undefined) return false;
  const { history = 1, indexes = [], maxBytes } = bucket;
  return isRestore || (history <= 1 && indexes.length === 0 && maxBytes === undefined);
}

export function encodeKeyPage(records: readonly PageRecord[], isRestore: boolean): Buffer {
  const page = Buffer.allocUnsafe(records.reduce((sum, record) => sum + pageRecordBytes(record, isRestore), 0));
  let offset = 0;
  for (const { key, value, revision = 0, expiresAtMs = 0 } of records) {
    offset = page.writeUInt32BE(value.length, page.writeUInt16BE(key.length, offset));
    if (isRestore) offset = page.writeUIntBE(expiresAtMs, page.writeUIntBE(revision, offset, 6), 6);
    page.set(key, offset);
    page.set(value, offset + key.length);
    offset += key.length + value.length;
  }
  return page;
}

/** Steps through the records of a page. It allocates only the views that are asked for. */
export class KeyPageCursor {
  keyBytes = 0;
  valueBytes = 0;
  private headerOffset = 0;
  private keyOffset = 0;
  private end = 0;

  constructor(
    private readonly page: Buffer,
    private readonly isRestore: boolean,
  ) {}

  /** Moves to the next record. Returns false if no whole record follows. */
  next(): boolean {
    const { page, end } = this;
    const keyOffset = end + headerBytesOf(this.isRestore);
    if (keyOffset > page.length) return false;
    this.keyBytes = page.readUInt16BE(end);
    this.valueBytes = page.readUInt32BE(end + 2);
    if (keyOffset + this.keyBytes + this.valueBytes > page.length) return false;
    this.headerOffset = end;
    this.keyOffset = keyOffset;
    this.end = keyOffset + this.keyBytes + this.valueBytes;
    return true;
  }

  /** Whether the records so far make up the whole page. */
  get isAtEnd(): boolean {
    return this.end === this.page.length;
  }

  get key(): Buffer {
    return this.page.subarray(this.keyOffset, this.keyOffset + this.keyBytes);
  }

  get value(): Buffer {
    return this.page.subarray(this.keyOffset + this.keyBytes, this.end);
  }

  get revision(): number {
    return this.page.readUIntBE(this.headerOffset + putHeaderBytes, 6);
  }

  get expiresAtMs(): number {
    return this.page.readUIntBE(this.headerOffset + putHeaderBytes + 6, 6);
  }
}

/** The keys of a page, as views. */
export function keysOfPage(page: Buffer, isRestore: boolean): Buffer[] {
  const keys: Buffer[] = [];
  for (const cursor = new KeyPageCursor(page, isRestore); cursor.next();) keys.push(cursor.key);
  return keys;
}

export function countPageRecords(page: Buffer, isRestore: boolean): number {
  let count = 0;
  for (const cursor = new KeyPageCursor(page, isRestore); cursor.next();) count++;
  return count;
}
