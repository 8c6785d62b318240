/** Decodes the length and string encodings of a Redis RDB file. */
import { RingraftError } from '../../base/index.js';
import type { ByteSource } from './byte-source.js';
import { maxSourceLength } from './record.js';

export const damaged = (what: string): RingraftError =>
  new RingraftError('BAD_REQUEST', `the Redis dump is damaged, or comes from an unsupported Redis version: ${what}`);

/** If `fullLength` is set, `bytes` is only the start of the string. */
export type RedisString = { readonly bytes: Buffer; readonly fullLength?: number };

export class RedisBytes {
  constructor(private readonly bytes: ByteSource) {}

  byte = (): Promise<number> => this.bytes.byte();
  skip = (count: number): Promise<void> => this.bytes.skip(count);
  take = (count: number): Promise<Buffer> => this.bytes.take(count);

  /** Reads a length or, if `isPacked`, the number of a special string encoding. */
  private async lengthOrPacking(): Promise<{ readonly length: number; readonly isPacked: boolean }> {
    const first = await this.byte();
    const kind = first >> 6;
    if (kind === 0) return { length: first & 0x3f, isPacked: false };
    if (kind === 1) return { length: ((first & 0x3f) << 8) | (await this.byte()), isPacked: false };
    if (kind === 3) return { length: first & 0x3f, isPacked: true };
    if (first === 0x80) return { length: (await this.take(4)).readUInt32BE(), isPacked: false };
    if (first === 0x81) return { length: Number((await this.take(8)).readBigUInt64BE()), isPacked: false };
    throw damaged(`invalid length prefix ${first}`);
  }

  async length(): Promise<number> {
    const { length, isPacked } = await this.lengthOrPacking();
    if (isPacked) throw damaged('expected a length, but found a string');
    return length;
  }

  /** Skips `count` length-encoded numbers. */
  async skipLengths(count: number): Promise<void> {
    for (let left = count; left > 0; left--) await this.length();
  }

  /** Reads a string. If it is longer than any record can be, only the first `headBytes` are kept. */
  async string(headBytes = 0): Promise<RedisString> {
    const { length, isPacked } = await this.lengthOrPacking();
    if (!isPacked && length > maxSourceLength)
      return { bytes: await this.startOf(length, headBytes), fullLength: length };
    // The bytes are copied, because a view would keep its whole chunk in memory.
    if (!isPacked) return { bytes: Buffer.from(await this.take(length)) };
    if (length === 0) return { bytes: Buffer.from(String((await this.take(1)).readInt8())) };
    if (length === 1) return { bytes: Buffer.from(String((await this.take(2)).readInt16LE())) };
    if (length === 2) return { bytes: Buffer.from(String((await this.take(4)).readInt32LE())) };
    if (length !== 3) throw damaged(`unknown string encoding ${length}`);
    const packedBytes = await this.length();
    const bytes = await this.length();
    if (bytes > maxRedisStringBytes) throw damaged(`invalid string length ${bytes}`);
    // In the worst case LZF uses one control byte per data byte, so twice `headBytes` are read.
    if (bytes > maxSourceLength) {
      const start = await this.startOf(packedBytes, 2 * headBytes + maxLzfRunBytes);
      return { bytes: unpackedLzf(start, headBytes, true), fullLength: bytes };
    }
    if (packedBytes > 2 * bytes) throw damaged('a compressed string is invalid');
    return { bytes: unpackedLzf(await this.take(packedBytes), bytes) };
  }

  /** Reads `length` bytes, and keeps the first `maxKept`. */
  private async startOf(length: number, maxKept: number): Promise<Buffer> {
    const start = Buffer.from(await this.take(Math.min(length, maxKept)));
    await this.skip(length - start.length);
    return start;
  }

  async skipString(): Promise<void> {
    const { length, isPacked } = await this.lengthOrPacking();
    if (!isPacked) return this.skip(length);
    if (length < 3) return this.skip(2 ** length);
    const packedBytes = await this.length();
    await this.length();
    return this.skip(packedBytes);
  }

  async skipStrings(count: number): Promise<void> {
    for (let left = count; left > 0; left--) await this.skipString();
  }

  /** Reads a count, and calls `skipOne` that many times. */
  async skipEach(skipOne: () => Promise<unknown>): Promise<void> {
    for (let left = await this.length(); left > 0; left--) await skipOne();
  }
}

/** The maximum output of one LZF literal run or back reference. */
const maxLzfRunBytes = 264;

/**
 * Decompresses LZF, a sequence of literal runs and back references. With `isHead`, only the first `length` bytes of a
 * longer string are wanted.
 */
function unpackedLzf(packed: Buffer, length: number, isHead = false): Buffer {
  const bytes = Buffer.alloc(isHead ? length + maxLzfRunBytes : length);
  let [from, to] = [0, 0];
  while (from < packed.length && !(isHead && to >= length)) {
    const control = packed[from++] as number;
    if (control < 32) {
      to += packed.copy(bytes, to, from, from + control + 1);
      from += control + 1;
      continue;
    }
    let count = (control >> 5) + 2;
    if (count === 9) count += packed[from++] as number;
    let back = to - ((control & 31) << 8) - (packed[from++] as number) - 1;
    if (back < 0 || to + count > bytes.length) throw damaged('a compressed string is invalid');
    // A back reference may overlap its own output, so it is copied byte by byte.
    for (; count > 0; count--) bytes[to++] = bytes[back++] as number;
  }
  if (to < length) throw damaged('a compressed string is invalid');
  return isHead ? bytes.subarray(0, length) : bytes;
}

/** Redis's default limit on the size of a string, `proto-max-bulk-len`. */
const maxRedisStringBytes = 512 * 1024 * 1024;
