/**
 * Cursors for binary formats with varints: seven bits per byte, the lowest first. The writer appends to one growing
 * buffer, and the reader returns views of its input.
 */
import { emptyBytes } from './bytes.js';

const twoTo28 = 2 ** 28;
/** An actor id has 53 bits, and so has a time in microseconds. */
const uint53Bytes = 7;
export const hashBytes = 8;
/** The maximum of the upper 21 bits of a 53-bit number. */
const maxUint53HighBits = 0x1f_ffff;
const defaultCapacityBytes = 4096;

export class ByteWriter {
  private bytes: Buffer;
  private position = 0;

  constructor(initialBytes = defaultCapacityBytes) {
    this.bytes = Buffer.allocUnsafeSlow(initialBytes);
  }

  get length(): number {
    return this.position;
  }

  /** Discards anything that a previous user left unfinished. */
  reset(): this {
    this.position = 0;
    return this;
  }

  private reserve(byteCount: number): void {
    if (this.position + byteCount <= this.bytes.length) return;
    const largerBuffer = Buffer.allocUnsafeSlow(Math.max(2 * this.bytes.length, this.position + byteCount));
    this.bytes.copy(largerBuffer, 0, 0, this.position);
    this.bytes = largerBuffer;
  }

  u8(value: number): void {
    this.reserve(1);
    this.bytes[this.position++] = value;
  }

  /** Writes an integer from 0 to 2^53 as a varint. */
  varint(value: number): void {
    this.reserve(8);
    let remaining = value;
    while (remaining >= twoTo28) {
      this.bytes[this.position++] = (remaining % 128) | 128;
      remaining = Math.floor(remaining / 128);
    }
    while (remaining > 127) {
      this.bytes[this.position++] = (remaining & 127) | 128;
      remaining >>>= 7;
    }
    this.bytes[this.position++] = remaining;
  }

  /** Writes an integer from 0 to 2^53 in seven bytes, big-endian. */
  uint53(value: number): void {
    this.reserve(uint53Bytes);
    const high = Math.floor(value / 0x1_0000_0000);
    const { bytes } = this;
    bytes[this.position] = high >>> 16;
    bytes[this.position + 1] = high >>> 8;
    bytes[this.position + 2] = high;
    this.position = bytes.writeUInt32BE(value % 0x1_0000_0000, this.position + 3);
  }

  u32(value: number): void {
    this.reserve(4);
    this.position = this.bytes.writeUInt32BE(value >>> 0, this.position);
  }

  double(value: number): void {
    this.reserve(8);
    this.position = this.bytes.writeDoubleBE(value, this.position);
  }

  hash(value: bigint): void {
    this.reserve(hashBytes);
    this.position = this.bytes.writeBigUInt64BE(value, this.position);
  }

  lengthPrefixed(data: Uint8Array): void {
    this.varint(data.length);
    this.raw(data);
  }

  raw(data: Uint8Array): void {
    this.reserve(data.length);
    this.bytes.set(data, this.position);
    this.position += data.length;
  }

  /** Writes the length, then one byte per character. */
  latin1(text: string): void {
    this.varint(text.length);
    this.reserve(text.length);
    this.position += this.bytes.write(text, this.position, 'latin1');
  }

  /** A view of the bytes written so far. It is valid until the next write. */
  view(): Buffer {
    return this.bytes.subarray(0, this.position);
  }

  /** Returns a copy of the written bytes and resets the writer. */
  finish(): Buffer {
    const result = Buffer.allocUnsafe(this.position);
    this.bytes.copy(result, 0, 0, this.position);
    this.position = 0;
    return result;
  }
}

/** Throws the error that `errorOf` returns for truncated input, and for numbers that are out of range. */
export class ByteReader {
  constructor(
    readonly bytes: Buffer,
    private readonly errorOf: (problem: string) => Error,
    private position = 0,
  ) {}

  get hasMore(): boolean {
    return this.position < this.bytes.length;
  }

  get offset(): number {
    return this.position;
  }

  /** A view of the bytes read since `offset`. */
  bytesSince(offset: number): Buffer {
    return this.bytes.subarray(offset, this.position);
  }

  /**
   * Reads the number of items that follow, each of at least `minBytes`. It is checked against the remaining input, so
   * that corrupt data cannot cause a huge allocation.
   */
  itemCount(minBytes: number): number {
    const count = this.varint();
    if (count * minBytes > this.bytes.length - this.position) this.throwTruncated();
    return count;
  }

  private throwTruncated(): never {
    throw this.errorOf('it is truncated');
  }

  /** For a decoder that has read an invalid value. */
  throwCorrupt(reason: string): never {
    throw this.errorOf(reason);
  }

  u8(): number {
    if (this.position >= this.bytes.length) this.throwTruncated();
    return this.bytes[this.position++] as number;
  }

  /** Consumes the next byte if it equals `byte`. */
  skipIf(byte: number): boolean {
    if (this.bytes[this.position] !== byte) return false;
    this.position++;
    return true;
  }

  varint(): number {
    let value = this.u8();
    if (value < 128) return value;
    value -= 128;
    for (let factor = 128; factor < Number.MAX_SAFE_INTEGER; factor *= 128) {
      const byte = this.u8();
      value += (byte & 127) * factor;
      if (byte < 128) return Number.isSafeInteger(value) ? value : this.throwCorrupt('a number is too large');
    }
    return this.throwCorrupt('a number is too large');
  }

  uint53(): number {
    const { bytes, position } = this;
    if (position + uint53Bytes > bytes.length) this.throwTruncated();
    this.position = position + uint53Bytes;
    const high =
      ((bytes[position] as number) << 16) | ((bytes[position + 1] as number) << 8) | (bytes[position + 2] as number);
    if (high > maxUint53HighBits) this.throwCorrupt('a number is too large');
    return high * 0x1_0000_0000 + bytes.readUInt32BE(position + 3);
  }

  u32(): number {
    return this.raw(4).readUInt32BE();
  }

  double(): number {
    if (this.position + 8 > this.bytes.length) this.throwTruncated();
    const value = this.bytes.readDoubleBE(this.position);
    this.position += 8;
    return value;
  }

  hash(): bigint {
    if (this.position + hashBytes > this.bytes.length) this.throwTruncated();
    this.position += hashBytes;
    return this.bytes.readBigUInt64BE(this.position - hashBytes);
  }

  /** Reads length-prefixed bytes, as a view of the input. */
  lengthPrefixed(): Buffer {
    const length = this.varint();
    return length === 0 ? emptyBytes : this.raw(length);
  }

  /** Reads `length` bytes, as a view of the input. */
  raw(length: number): Buffer {
    const start = this.position;
    if (start + length > this.bytes.length) this.throwTruncated();
    this.position = start + length;
    return this.bytes.subarray(start, this.position);
  }

  skipLengthPrefixed(): void {
    const length = this.varint();
    if (this.position + length > this.bytes.length) this.throwTruncated();
    this.position += length;
  }

  latin1(): string {
    const length = this.varint();
    const start = this.position;
    if (start + length > this.bytes.length) this.throwTruncated();
    this.position = start + length;
    return this.bytes.toString('latin1', start, this.position);
  }
}
