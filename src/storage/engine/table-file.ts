/**
 * Reads the engines' table files (SSTables) directly. See leveldb/doc/table_format.md; RocksDB's format differs in the
 * footer and the index.
 *
 *   table   = block* footer
 *   block   = entries restarts type:u8 crc:u32        type 0 uncompressed, 1 Snappy; a masked CRC-32C over all before it
 *   footer  = [checksum:u8] metaindex index padding [version:u32] magic:u64        in brackets: RocksDB only
 *
 * The first entry of every block stores its full key. The engine appends eight bytes to each key: a sequence number and
 * a type. Numbers are little-endian.
 */
import { type FileHandle, open } from 'node:fs/promises';
import { crc32c } from './crc32c.js';
import { decompress } from './snappy.js';

const levelDbMagic = 0xdb4775248b80fb57n;
const rocksMagic = 0x88e241b785f4cff7n;
const levelDbFooterBytes = 48;
const rocksFooterBytes = 53;
const crc32cType = 1;
/** From this format version on, an entry of RocksDB's index omits the length of its value. */
const versionWithShortIndex = 4;
const blockTrailerBytes = 5;
const keySuffixBytes = 8;
/** Enough bytes for the longest key and the lengths that precede it. */
const firstKeyReadBytes = 8192;
const readAheadBytes = 1024 * 1024;

type BlockHandle = { readonly offset: number; readonly bytes: number };

export type StoredKey = { readonly userKey: Buffer; readonly sequence: bigint; readonly type: number };

/** Reads consecutive varints. `next` returns NaN where there is no valid one. */
class VarintReader {
  constructor(
    private readonly bytes: Buffer,
    public offset: number,
  ) {}

  next(): number {
    let value = 0;
    for (let scale = 1; scale < 2 ** 53; scale *= 128) {
      const byte = this.bytes[this.offset++];
      if (byte === undefined) break;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
    }
    return Number.NaN;
  }
}

/** Returns the key of the first entry of a block. A prefix of the block is enough. */
function firstKeyOf(block: Buffer): StoredKey | undefined {
  const varints = new VarintReader(block, 0);
  const [sharedPrefixBytes, keyBytes] = [varints.next(), varints.next()];
  varints.next();
  const end = varints.offset + keyBytes;
  if (sharedPrefixBytes !== 0 || !(keyBytes > keySuffixBytes) || end > block.length) return undefined;
  const suffix = block.readBigUInt64LE(end - keySuffixBytes);
  return {
    userKey: block.subarray(varints.offset, end - keySuffixBytes),
    sequence: suffix >> 8n,
    type: Number(suffix & 0xffn),
  };
}

/**
 * Reads the first key of a table from the head of the file. Undefined if the head is not that of a table. Rejects on
 * file system errors.
 */
export async function firstKeyIn(path: string): Promise<StoredKey | undefined> {
  const file = await open(path, 'r');
  try {
    const head = Buffer.alloc(firstKeyReadBytes);
    const { bytesRead } = await file.read(head, 0, firstKeyReadBytes, 0);
    const bytes = head.subarray(0, bytesRead);
    // An uncompressed block begins with 0, the shared prefix length of its first key. A compressed block begins with
    // its length.
    const block = bytes[0] === 0 ? bytes : decompress(bytes, firstKeyReadBytes);
    return block === undefined ? undefined : firstKeyOf(block);
  } finally {
    await file.close();
  }
}

/** The key range from `after` to `before`. An undefined bound means the start or the end of the table. */
export type UnreadableKeyRange = { readonly after: Buffer | undefined; readonly before: Buffer | undefined };

/** Returns the key ranges of the blocks that fail their checksums. Rejects on file system errors. */
export async function unreadableKeyRangesIn(path: string): Promise<readonly UnreadableKeyRange[]> {
  const file = await open(path, 'r');
  try {
    const table = new TableReader(file, (await file.stat()).size);
    const blocks = await table.dataBlocks();
    return blocks === undefined ? [{ after: undefined, before: undefined }] : await findGaps(table, blocks);
  } finally {
    await file.close();
  }
}

async function findGaps(table: TableReader, blocks: readonly BlockHandle[]): Promise<readonly UnreadableKeyRange[]> {
  const gaps: UnreadableKeyRange[] = [];
  let lastIntactKey: Buffer | undefined;
  let isInGap = false;
  for (const block of blocks) {
    const bytes = await table.read(block, firstKeyReadBytes);
    const firstKey = bytes === undefined ? undefined : firstKeyOf(bytes)?.userKey;
    if (firstKey === undefined) {
      isInGap = true;
      continue;
    }
    if (isInGap) gaps.push({ after: lastIntactKey, before: firstKey });
    isInGap = false;
    // A gap starts at the first key of the intact block before it, not at the last, because the engine reads ahead past
    // the end of a range.
    lastIntactKey = Buffer.from(firstKey);
  }
  if (isInGap) gaps.push({ after: lastIntactKey, before: undefined });
  return gaps;
}

class TableReader {
  private readAheadBuffer = Buffer.alloc(0);
  private readAheadOffset = 0;

  constructor(
    private readonly file: FileHandle,
    private readonly sizeBytes: number,
  ) {}

  /** Returns undefined if the footer or the index is unreadable. */
  async dataBlocks(): Promise<readonly BlockHandle[] | undefined> {
    const footer = await this.bytesAt(Math.max(0, this.sizeBytes - rocksFooterBytes), rocksFooterBytes);
    if (footer.length < rocksFooterBytes) return undefined;
    const magic = footer.readBigUInt64LE(rocksFooterBytes - 8);
    const isRocks = magic === rocksMagic;
    if (!isRocks && magic !== levelDbMagic) return undefined;
    if (isRocks && footer[0] !== crc32cType) return undefined;
    const varints = new VarintReader(footer, isRocks ? 1 : rocksFooterBytes - levelDbFooterBytes);
    varints.next();
    varints.next();
    const index = await this.read({ offset: varints.next(), bytes: varints.next() });
    const hasShortIndex = isRocks && footer.readUInt32LE(rocksFooterBytes - 12) >= versionWithShortIndex;
    return index === undefined ? undefined : parseIndexBlock(index, hasShortIndex);
  }

  /**
   * Returns the entries of a block, of which at most `maxBytes` bytes are decompressed. Undefined if the block fails its
   * checksum.
   */
  async read({ offset, bytes }: BlockHandle, maxBytes?: number): Promise<Buffer | undefined> {
    if (!(offset + bytes + blockTrailerBytes <= this.sizeBytes)) return undefined;
    const block = await this.bytesAt(offset, bytes + blockTrailerBytes);
    if (block.length < bytes + blockTrailerBytes) return undefined;
    if (maskCrc(crc32c(block.subarray(0, bytes + 1))) !== block.readUInt32LE(bytes + 1)) return undefined;
    const entries = block.subarray(0, bytes);
    return block[bytes] === 0 ? entries : decompress(entries, maxBytes);
  }

  private async bytesAt(offset: number, length: number): Promise<Buffer> {
    if (offset < this.readAheadOffset || offset + length > this.readAheadOffset + this.readAheadBuffer.length) {
      const buffer = Buffer.alloc(Math.min(Math.max(length, readAheadBytes), this.sizeBytes - offset));
      const { bytesRead } = await this.file.read(buffer, 0, buffer.length, offset);
      this.readAheadBuffer = buffer.subarray(0, bytesRead);
      this.readAheadOffset = offset;
    }
    return this.readAheadBuffer.subarray(offset - this.readAheadOffset, offset - this.readAheadOffset + length);
  }
}

/** The engines mask stored checksums, because the checksummed bytes may themselves contain checksums. */
const maskCrc = (crc: number): number => (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;

/** Parses an index block. Each entry stores its full key and the location of one data block. */
function parseIndexBlock(index: Buffer, hasShortIndex: boolean): readonly BlockHandle[] | undefined {
  if (index.length < 4) return undefined;
  const end = index.length - 4 - 4 * index.readUInt32LE(index.length - 4);
  const blocks: BlockHandle[] = [];
  const varints = new VarintReader(index, 0);
  while (varints.offset < end) {
    const [sharedPrefixBytes, keyBytes] = [varints.next(), varints.next()];
    if (!hasShortIndex) varints.next();
    varints.offset += keyBytes;
    const block = { offset: varints.next(), bytes: varints.next() };
    if (sharedPrefixBytes !== 0 || !(block.offset + block.bytes >= 0)) return undefined;
    blocks.push(block);
  }
  return blocks;
}
