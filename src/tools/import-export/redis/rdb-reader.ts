/** Decodes the length and string encodings of a Redis RDB file. */
import { RingraftError } from '../../../base/index.js';
import { maxRecordTextLength } from '../record-limits.js';
import type { ByteSource } from './byte-source.js';

export const damagedDumpError = (reason: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `the Redis dump is damaged, or comes from an unsupported Redis version: ${reason}`);

/** If `fullLength` is set, `bytes` is only the start of the string. */
export type RedisString = { readonly bytes: Buffer; readonly fullLength?: number };

export class RdbReader {
  constructor(private readonly bytes: ByteSource) {}

  byte = (): Promise<number> => this.bytes.readByte();
  skip = (count: number): Promise<void> => this.bytes.skip(count);
  read = (count: number): Promise<Buffer> => this.bytes.read(count);

  /** Reads a length or, if `isEncoded`, the number of a special string encoding. */
  private async readLengthOrEncoding(): Promise<{ readonly length: number; readonly isEncoded: boolean }> {
    const firstByte = await this.byte();
    const kind = firstByte >> 6;
    if (kind === 0) return { length: firstByte & 0x3f, isEncoded: false };
    if (kind === 1) return { length: ((firstByte & 0x3f) << 8) | (await this.byte()), isEncoded: false };
    if (kind === 3) return { length: firstByte & 0x3f, isEncoded: true };
    if (firstByte === 0x80) return { length: (await this.read(4)).readUInt32BE(), isEncoded: false };
    if (firstByte === 0x81) return { length: Number((await this.read(8)).readBigUInt64BE()), isEncoded: false };
    throw damagedDumpError(`invalid length prefix ${firstByte}`);
  }

  async length(): Promise<number> {
    const { length, isEncoded } = await this.readLengthOrEncoding();
    if (isEncoded) throw damagedDumpError('expected a length, but found a string');
    return length;
  }

  /** Skips `count` length-encoded numbers. */
  async skipLengths(count: number): Promise<void> {
    for (let remaining = count; remaining > 0; remaining--) await this.length();
  }

  /** Reads a string. If it is longer than any record can be, only the first `headBytes` are kept. */
  async string(headBytes = 0): Promise<RedisString> {
    const { length, isEncoded } = await this.readLengthOrEncoding();
    if (!isEncoded && length > maxRecordTextLength)
      return { bytes: await this.readPrefix(length, headBytes), fullLength: length };
    // The bytes are copied, because a view would keep its whole chunk in memory.
    if (!isEncoded) return { bytes: Buffer.from(await this.read(length)) };
    if (length === 0) return { bytes: Buffer.from(String((await this.read(1)).readInt8())) };
    if (length === 1) return { bytes: Buffer.from(String((await this.read(2)).readInt16LE())) };
    if (length === 2) return { bytes: Buffer.from(String((await this.read(4)).readInt32LE())) };
    if (length !== 3) throw damagedDumpError(`unknown string encoding ${length}`);
    const compressedBytes = await this.length();
    const bytes = await this.length();
    if (bytes > maxRedisStringBytes) throw damagedDumpError(`invalid string length ${bytes}`);
    // In the worst case LZF uses one control byte per data byte, so twice `headBytes` are read.
    if (bytes > maxRecordTextLength) {
      const start = await this.readPrefix(compressedBytes, 2 * headBytes + maxLzfRunBytes);
      return { bytes: decompressLzf(start, headBytes, true), fullLength: bytes };
    }
    if (compressedBytes > 2 * bytes) throw damagedDumpError('a compressed string is invalid');
    return { bytes: decompressLzf(await this.read(compressedBytes), bytes) };
  }

  /** Reads `length` bytes, and keeps the first `maxKeptBytes`. */
  private async readPrefix(length: number, maxKeptBytes: number): Promise<Buffer> {
    const start = Buffer.from(await this.read(Math.min(length, maxKeptBytes)));
    await this.skip(length - start.length);
    return start;
  }

  async skipString(): Promise<void> {
    const { length, isEncoded } = await this.readLengthOrEncoding();
    if (!isEncoded) return this.skip(length);
    if (length < 3) return this.skip(2 ** length);
    const compressedBytes = await this.length();
    await this.length();
    return this.skip(compressedBytes);
  }

  async skipStrings(count: number): Promise<void> {
    for (let remaining = count; remaining > 0; remaining--) await this.skipString();
  }

  /** Reads a count, and calls `skipOne` that many times. */
  async skipEach(skipOne: () => Promise<unknown>): Promise<void> {
    for (let remaining = await this.length(); remaining > 0; remaining--) await skipOne();
  }
}

/** The maximum output of one LZF literal run or back reference. */
const maxLzfRunBytes = 264;

/**
 * Decompresses LZF, a sequence of literal runs and back references. With `isHead`, only the first `length` bytes of a
 * longer string are wanted.
 */
function decompressLzf(compressed: Buffer, length: number, isHead = false): Buffer {
  const bytes = Buffer.alloc(isHead ? length + maxLzfRunBytes : length);
  let [readOffset, writeOffset] = [0, 0];
  while (readOffset < compressed.length && !(isHead && writeOffset >= length)) {
    const control = compressed[readOffset++] as number;
    if (control < 32) {
      writeOffset += compressed.copy(bytes, writeOffset, readOffset, readOffset + control + 1);
      readOffset += control + 1;
      continue;
    }
    let count = (control >> 5) + 2;
    if (count === 9) count += compressed[readOffset++] as number;
    let referenceOffset = writeOffset - ((control & 31) << 8) - (compressed[readOffset++] as number) - 1;
    if (referenceOffset < 0 || writeOffset + count > bytes.length)
      throw damagedDumpError('a compressed string is invalid');
    // A back reference may overlap its own output, so it is copied byte by byte.
    for (; count > 0; count--) bytes[writeOffset++] = bytes[referenceOffset++] as number;
  }
  if (writeOffset < length) throw damagedDumpError('a compressed string is invalid');
  return isHead ? bytes.subarray(0, length) : bytes;
}

/** Redis's default limit on the size of a string, `proto-max-bulk-len`. */
const maxRedisStringBytes = 512 * 1024 * 1024;
