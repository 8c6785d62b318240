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
import { crc32c } from 'node:zlib';
import { ByteReader } from '../../base/index.js';
import { declaredLength, decompress } from './snappy.js';

const levelDbMagic = 0xdb4775248b80fb57n;
const rocksMagic = 0x88e241b785f4cff7n;
const levelDbFooterBytes = 48;
const rocksFooterBytes = 53;
const crc32cType = 1;
const snappyBlockType = 1;
/** From this format version on, an entry of RocksDB's index omits the length of its value. */
const versionWithShortIndex = 4;
const blockTrailerBytes = 5;
const keySuffixBytes = 8;
/** Enough bytes for the longest key and the lengths that precede it. */
const firstKeyReadBytes = 8192;
const readAheadBytes = 1024 * 1024;

type BlockHandle = { readonly offset: number; readonly bytes: number };

export type StoredKey = { readonly userKey: Buffer; readonly sequence: bigint; readonly type: number };

class MalformedTableError extends Error {}

/** Returns undefined if `read` meets the end of the bytes, or an invalid number. */
function tryParse<T>(bytes: Buffer, read: (reader: ByteReader) => T): T | undefined {
  try {
    return read(new ByteReader(bytes, (problem) => new MalformedTableError(problem)));
  } catch (error) {
    if (error instanceof MalformedTableError) return undefined;
    throw error;
  }
}

const readBlockHandle = (reader: ByteReader): BlockHandle => ({ offset: reader.varint(), bytes: reader.varint() });

/** Reads the key of the first entry of a block. A prefix of the block is enough. */
function readFirstKey(reader: ByteReader): StoredKey | undefined {
  const [sharedPrefixBytes, keyBytes] = [reader.varint(), reader.varint(), reader.varint()];
  if (sharedPrefixBytes !== 0 || keyBytes <= keySuffixBytes) return undefined;
  const userKey = reader.raw(keyBytes - keySuffixBytes);
  const suffix = reader.raw(keySuffixBytes).readBigUInt64LE();
  return { userKey, sequence: suffix >> 8n, type: Number(suffix & 0xffn) };
}

async function readHead(file: FileHandle, maxBytes: number): Promise<Buffer> {
  const { buffer, bytesRead } = await file.read(Buffer.alloc(maxBytes), 0, maxBytes, 0);
  return buffer.subarray(0, bytesRead);
}

/**
 * Decompresses the first block, which ends at the first trailer whose checksum matches. The index has its length too,
 * but reading the index of every table would slow down the start of a large node.
 */
function decompressFirstBlock(head: Buffer): Buffer | undefined {
  let crc = 0;
  for (let start = 0; ;) {
    const end = head.indexOf(snappyBlockType, start);
    if (end < 0 || end + blockTrailerBytes > head.length) return undefined;
    crc = crc32c(head.subarray(start, end + 1), crc);
    if (maskCrc(crc) === head.readUInt32LE(end + 1)) return decompress(head.subarray(0, end));
    start = end + 1;
  }
}

/**
 * Reads the first key of a table from the head of the file. Undefined if the head is not that of a table. Rejects on
 * file system errors.
 */
export async function firstKeyIn(path: string): Promise<StoredKey | undefined> {
  const file = await open(path, 'r');
  try {
    const head = await readHead(file, firstKeyReadBytes);
    // An uncompressed block begins with 0, the shared prefix length of its first key.
    if (head[0] === 0) return tryParse(head, readFirstKey);
    // The engines compress a block only if that makes it shorter.
    const maxBlockBytes = Math.min(declaredLength(head) + blockTrailerBytes, (await file.stat()).size);
    const block = decompressFirstBlock(maxBlockBytes > head.length ? await readHead(file, maxBlockBytes) : head);
    return block && tryParse(block, readFirstKey);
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
    const bytes = await table.read(block);
    const firstKey = bytes && tryParse(bytes, readFirstKey)?.userKey;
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
    const indexHandle = tryParse(footer.subarray(isRocks ? 1 : -levelDbFooterBytes), (reader) => {
      readBlockHandle(reader);
      return readBlockHandle(reader);
    });
    const index = indexHandle && (await this.read(indexHandle));
    const hasShortIndex = isRocks && footer.readUInt32LE(rocksFooterBytes - 12) >= versionWithShortIndex;
    return index && tryParse(index, (reader) => readIndexBlock(reader, hasShortIndex));
  }

  /** Returns the entries of a block. Undefined if the block fails its checksum. */
  async read({ offset, bytes }: BlockHandle): Promise<Buffer | undefined> {
    if (offset + bytes + blockTrailerBytes > this.sizeBytes) return undefined;
    const block = await this.bytesAt(offset, bytes + blockTrailerBytes);
    if (block.length < bytes + blockTrailerBytes) return undefined;
    if (maskCrc(crc32c(block.subarray(0, bytes + 1))) !== block.readUInt32LE(bytes + 1)) return undefined;
    const entries = block.subarray(0, bytes);
    return block[bytes] === 0 ? entries : decompress(entries);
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

/** Reads an index block. Each entry stores its full key and the location of one data block. */
function readIndexBlock(reader: ByteReader, hasShortIndex: boolean): readonly BlockHandle[] | undefined {
  const index = reader.bytes;
  if (index.length < 4) return undefined;
  const end = index.length - 4 - 4 * index.readUInt32LE(index.length - 4);
  const blocks: BlockHandle[] = [];
  while (reader.offset < end) {
    const [sharedPrefixBytes, keyBytes] = [reader.varint(), reader.varint()];
    if (sharedPrefixBytes !== 0) return undefined;
    if (!hasShortIndex) reader.varint();
    reader.raw(keyBytes);
    blocks.push(readBlockHandle(reader));
  }
  return blocks;
}
