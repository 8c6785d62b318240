/**
 * The engines' table files, read without the engines (leveldb/doc/table_format.md; RocksDB's differ in the footer and the index).
 *
 *   table   = block* footer
 *   block   = entries restarts type:u8 crc:u32        type 0 as it is, 1 Snappy; a masked CRC-32C over all before it
 *   footer  = [checksum:u8] metaindex index padding [version:u32] magic:u64        in brackets: RocksDB alone
 *
 * The first entry of every block has its key whole. Keys end with eight bytes of the engine's: a sequence number and a type.
 * Numbers are little-endian.
 */
import { type FileHandle, open } from 'node:fs/promises';
import { crc32c } from './crc32c.js';
import { decompress } from './snappy.js';

const levelMagic = 0xdb4775248b80fb57n;
const rocksMagic = 0x88e241b785f4cff7n;
const levelFooterBytes = 48;
const rocksFooterBytes = 53;
const crc32cType = 1;
/** From here on an entry of RocksDB's index has no length of its value. */
const versionWithShortIndex = 4;
const trailerBytes = 5;
const keySuffixBytes = 8;
/** Holds the longest key there is, and the lengths before it. */
const headBytes = 8192;
const readAheadBytes = 1024 * 1024;

type Block = { readonly offset: number; readonly bytes: number };

export type StoredKey = { readonly userKey: Buffer; readonly sequence: bigint; readonly type: number };

/** Reads numbers of seven bits a byte, one after the other; NaN where there is none. */
class Numbers {
  constructor(
    private readonly bytes: Buffer,
    public at: number,
  ) {}

  next(): number {
    let value = 0;
    for (let scale = 1; scale < 2 ** 53; scale *= 128) {
      const byte = this.bytes[this.at++];
      if (byte === undefined) break;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    return Number.NaN;
  }
}

/** Of the first entry of a block, of which the beginning is enough. */
function firstKeyOf(block: Buffer): StoredKey | undefined {
  const numbers = new Numbers(block, 0);
  const [shared, length] = [numbers.next(), numbers.next()];
  numbers.next();
  const end = numbers.at + length;
  if (shared !== 0 || !(length > keySuffixBytes) || end > block.length) return undefined;
  const suffix = block.readBigUInt64LE(end - keySuffixBytes);
  return {
    userKey: block.subarray(numbers.at, end - keySuffixBytes),
    sequence: suffix >> 8n,
    type: Number(suffix & 0xffn),
  };
}

/** The key a table begins with, by its first bytes alone; undefined where they are no table's. Rejects as the file system does. */
export async function firstKeyIn(path: string): Promise<StoredKey | undefined> {
  const file = await open(path, 'r');
  try {
    const head = Buffer.alloc(headBytes);
    const { bytesRead } = await file.read(head, 0, headBytes, 0);
    const bytes = head.subarray(0, bytesRead);
    // A block as it is begins with how much its first key shares with the one before; a compressed one with its length.
    const block = bytes[0] === 0 ? bytes : decompress(bytes, headBytes);
    return block === undefined ? undefined : firstKeyOf(block);
  } finally {
    await file.close();
  }
}

/** Keys from `after` to `before`; an undefined end: from the table's first, to its last. */
export type Gap = { readonly after: Buffer | undefined; readonly before: Buffer | undefined };

/** Between which keys blocks of the table do not match their checksums. Rejects as the file system does. */
export async function gapsIn(path: string): Promise<readonly Gap[]> {
  const file = await open(path, 'r');
  try {
    const table = new TableReader(file, (await file.stat()).size);
    const blocks = await table.dataBlocks();
    return blocks === undefined ? [{ after: undefined, before: undefined }] : await gapsAmong(table, blocks);
  } finally {
    await file.close();
  }
}

async function gapsAmong(table: TableReader, blocks: readonly Block[]): Promise<readonly Gap[]> {
  const gaps: Gap[] = [];
  let last: Buffer | undefined;
  let isOpen = false;
  for (const block of blocks) {
    const bytes = await table.read(block, headBytes);
    const first = bytes === undefined ? undefined : firstKeyOf(bytes)?.userKey;
    if (first === undefined) {
      isOpen = true;
      continue;
    }
    if (isOpen) gaps.push({ after: last, before: first });
    isOpen = false;
    // Of the last whole block before a gap the first key, not the last: the engine reads on behind a range into what follows.
    last = Buffer.from(first);
  }
  if (isOpen) gaps.push({ after: last, before: undefined });
  return gaps;
}

class TableReader {
  private ahead = Buffer.alloc(0);
  private aheadFrom = 0;

  constructor(
    private readonly file: FileHandle,
    private readonly sizeBytes: number,
  ) {}

  /** undefined: footer or index do not read. */
  async dataBlocks(): Promise<readonly Block[] | undefined> {
    const footer = await this.bytesAt(Math.max(0, this.sizeBytes - rocksFooterBytes), rocksFooterBytes);
    if (footer.length < rocksFooterBytes) return undefined;
    const magic = footer.readBigUInt64LE(rocksFooterBytes - 8);
    const isRocks = magic === rocksMagic;
    if (!isRocks && magic !== levelMagic) return undefined;
    if (isRocks && footer[0] !== crc32cType) return undefined;
    const numbers = new Numbers(footer, isRocks ? 1 : rocksFooterBytes - levelFooterBytes);
    numbers.next();
    numbers.next();
    const index = await this.read({ offset: numbers.next(), bytes: numbers.next() });
    const isShort = isRocks && footer.readUInt32LE(rocksFooterBytes - 12) >= versionWithShortIndex;
    return index === undefined ? undefined : blocksIn(index, isShort);
  }

  /** A block's entries, `most` bytes of them; undefined unless they match their checksum. */
  async read({ offset, bytes }: Block, most?: number): Promise<Buffer | undefined> {
    if (!(offset + bytes + trailerBytes <= this.sizeBytes)) return undefined;
    const block = await this.bytesAt(offset, bytes + trailerBytes);
    if (block.length < bytes + trailerBytes) return undefined;
    if (masked(crc32c(block.subarray(0, bytes + 1))) !== block.readUInt32LE(bytes + 1)) return undefined;
    const entries = block.subarray(0, bytes);
    return block[bytes] === 0 ? entries : decompress(entries, most);
  }

  private async bytesAt(offset: number, length: number): Promise<Buffer> {
    if (offset < this.aheadFrom || offset + length > this.aheadFrom + this.ahead.length) {
      const wanted = Buffer.alloc(Math.min(Math.max(length, readAheadBytes), this.sizeBytes - offset));
      const { bytesRead } = await this.file.read(wanted, 0, wanted.length, offset);
      this.ahead = wanted.subarray(0, bytesRead);
      this.aheadFrom = offset;
    }
    return this.ahead.subarray(offset - this.aheadFrom, offset - this.aheadFrom + length);
  }
}

/** As the engines store checksums, which may be of bytes that hold checksums. */
const masked = (crc: number): number => (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;

/** Every entry of an index has its key whole, and says where a block is. */
function blocksIn(index: Buffer, isShort: boolean): readonly Block[] | undefined {
  if (index.length < 4) return undefined;
  const end = index.length - 4 - 4 * index.readUInt32LE(index.length - 4);
  const blocks: Block[] = [];
  const numbers = new Numbers(index, 0);
  while (numbers.at < end) {
    const [shared, keyBytes] = [numbers.next(), numbers.next()];
    if (!isShort) numbers.next();
    numbers.at += keyBytes;
    const block = { offset: numbers.next(), bytes: numbers.next() };
    if (shared !== 0 || !(block.offset + block.bytes >= 0)) return undefined;
    blocks.push(block);
  }
  return blocks;
}
