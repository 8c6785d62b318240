/**
 * Key pages: many plain writes of one shard as a single operation, log command and outcome. Imports use `PutPage`, and
 * restores `RestorePage`. A page is written completely or not at all, and is routed by its first key.
 *
 *   page   = record+
 *   record = key length:u16 value length:u32 [revision:u48 expires:u48] key value
 *
 * Only the records of a `RestorePage` have a revision and an expiry time. These bytes are on the wire and in the log.
 */
import type { MapBucket } from './buckets.js';

/** A page is applied in one turn of the event loop, so it is about as large as a log entry of single writes. */
export const maxPageRecords = 1024;
export const maxKeyPageBytes = 128 * 1024;

const putHeadBytes = 6;
const restoreHeadBytes = 18;
const headBytesOf = (isRestore: boolean): number => (isRestore ? restoreHeadBytes : putHeadBytes);

export type PageRecord = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision?: number;
  /** Milliseconds since 1970; 0 or absent: never. */
  readonly expiresAtMs?: number | undefined;
};

export const pageRecordBytes = ({ key, value }: PageRecord, isRestore: boolean): number =>
  headBytesOf(isRestore) + key.length + value.length;

/**
 * Whether the bucket takes pages. Puts that need the old value, for a history, an index or a quota, are weighed and
 * admitted one by one.
 */
export function takesPages(bucket: MapBucket, isRestore: boolean): boolean {
  if (bucket.merging !== undefined || bucket.ringTag !== undefined || bucket.mirror !== undefined) return false;
  const { history = 1, indexes = [], maxBytes } = bucket;
  return isRestore || (history <= 1 && indexes.length === 0 && maxBytes === undefined);
}

export function encodeKeyPage(records: readonly PageRecord[], isRestore: boolean): Buffer {
  const page = Buffer.allocUnsafe(records.reduce((sum, record) => sum + pageRecordBytes(record, isRestore), 0));
  let at = 0;
  for (const { key, value, revision = 0, expiresAtMs = 0 } of records) {
    at = page.writeUInt32BE(value.length, page.writeUInt16BE(key.length, at));
    if (isRestore) at = page.writeUIntBE(expiresAtMs, page.writeUIntBE(revision, at, 6), 6);
    page.set(key, at);
    page.set(value, at + key.length);
    at += key.length + value.length;
  }
  return page;
}

/** Steps through the records of a page. It allocates only the views that are asked for. */
export class KeyPageCursor {
  keyBytes = 0;
  valueBytes = 0;
  private headAt = 0;
  private keyAt = 0;
  private end = 0;

  constructor(
    private readonly page: Buffer,
    private readonly isRestore: boolean,
  ) {}

  /** Moves to the next record. Returns false if no whole record follows. */
  next(): boolean {
    const { page, end } = this;
    const keyAt = end + headBytesOf(this.isRestore);
    if (keyAt > page.length) return false;
    this.keyBytes = page.readUInt16BE(end);
    this.valueBytes = page.readUInt32BE(end + 2);
    if (keyAt + this.keyBytes + this.valueBytes > page.length) return false;
    this.headAt = end;
    this.keyAt = keyAt;
    this.end = keyAt + this.keyBytes + this.valueBytes;
    return true;
  }

  /** Whether the records so far make up the whole page. */
  get isAtEnd(): boolean {
    return this.end === this.page.length;
  }

  get key(): Buffer {
    return this.page.subarray(this.keyAt, this.keyAt + this.keyBytes);
  }

  get value(): Buffer {
    return this.page.subarray(this.keyAt + this.keyBytes, this.end);
  }

  get revision(): number {
    return this.page.readUIntBE(this.headAt + putHeadBytes, 6);
  }

  get expiresAtMs(): number {
    return this.page.readUIntBE(this.headAt + putHeadBytes + 6, 6);
  }
}

/** The keys of a page, as views. */
export function keysOfPage(page: Buffer, isRestore: boolean): Buffer[] {
  const keys: Buffer[] = [];
  for (const cursor = new KeyPageCursor(page, isRestore); cursor.next(); ) keys.push(cursor.key);
  return keys;
}

export function countOfPage(page: Buffer, isRestore: boolean): number {
  let count = 0;
  for (const cursor = new KeyPageCursor(page, isRestore); cursor.next(); ) count++;
  return count;
}
