/**
 * The binary encoding of leaderless records and messages. The writer appends to one growing buffer, and the reader
 * returns views of its input.
 */
import { emptyBytes, RingraftError } from '../../../base/index.js';

const twoTo28 = 2 ** 28;
/** An actor id has 53 bits, and so has a time in microseconds. */
const longBytes = 7;
export const hashBytes = 8;
/** The maximum of the upper 21 bits of a 53-bit number. */
const maxHigh = 0x1f_ffff;
const usualBytes = 4096;

export class ByteWriter {
  private bytes: Buffer;
  private at = 0;

  constructor(firstBytes = usualBytes) {
    this.bytes = Buffer.allocUnsafeSlow(firstBytes);
  }

  get length(): number {
    return this.at;
  }

  /** Discards anything that a previous user left unfinished. */
  begin(): this {
    this.at = 0;
    return this;
  }

  private reserve(count: number): void {
    if (this.at + count <= this.bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(2 * this.bytes.length, this.at + count));
    this.bytes.copy(larger, 0, 0, this.at);
    this.bytes = larger;
  }

  u8(value: number): void {
    this.reserve(1);
    this.bytes[this.at++] = value;
  }

  /** Writes an integer from 0 to 2^53 as a varint. */
  count(value: number): void {
    this.reserve(8);
    let left = value;
    while (left >= twoTo28) {
      this.bytes[this.at++] = (left % 128) | 128;
      left = Math.floor(left / 128);
    }
    while (left > 127) {
      this.bytes[this.at++] = (left & 127) | 128;
      left >>>= 7;
    }
    this.bytes[this.at++] = left;
  }

  /** Writes an integer from 0 to 2^53 in seven bytes, big-endian. */
  long(value: number): void {
    this.reserve(longBytes);
    const high = Math.floor(value / 0x1_0000_0000);
    const { bytes } = this;
    bytes[this.at] = high >>> 16;
    bytes[this.at + 1] = high >>> 8;
    bytes[this.at + 2] = high;
    this.at = bytes.writeUInt32BE(value % 0x1_0000_0000, this.at + 3);
  }

  double(value: number): void {
    this.reserve(8);
    this.at = this.bytes.writeDoubleBE(value, this.at);
  }

  hash(value: bigint): void {
    this.reserve(hashBytes);
    this.at = this.bytes.writeBigUInt64BE(value, this.at);
  }

  piece(piece: Uint8Array): void {
    this.count(piece.length);
    this.raw(piece);
  }

  raw(piece: Uint8Array): void {
    this.reserve(piece.length);
    this.bytes.set(piece, this.at);
    this.at += piece.length;
  }

  /** Writes the length, then one byte per character. */
  latin1(text: string): void {
    this.count(text.length);
    this.reserve(text.length);
    this.at += this.bytes.write(text, this.at, 'latin1');
  }

  /** A view of the bytes written so far. It is valid until the next write. */
  view(): Buffer {
    return this.bytes.subarray(0, this.at);
  }

  /** Returns a copy of the written bytes and resets the writer. */
  finish(): Buffer {
    const written = Buffer.allocUnsafe(this.at);
    this.bytes.copy(written, 0, 0, this.at);
    this.at = 0;
    return written;
  }
}

/** Throws CORRUPT for truncated input and for numbers that are out of range. */
export class ByteReader {
  constructor(
    readonly bytes: Buffer,
    private at = 0,
  ) {}

  get hasMore(): boolean {
    return this.at < this.bytes.length;
  }

  get place(): number {
    return this.at;
  }

  /** A view of the bytes read since `place`. */
  since(place: number): Buffer {
    return this.bytes.subarray(place, this.at);
  }

  /**
   * Reads the number of items that follow, each of at least `minBytes`. It is checked against the remaining input, so
   * that corrupt data cannot cause a huge allocation.
   */
  countOf(minBytes: number): number {
    const count = this.count();
    if (count * minBytes > this.bytes.length - this.at) this.end();
    return count;
  }

  private end(): never {
    throw new RingraftError('CORRUPT', 'corrupt record of a leaderless bucket: it is truncated');
  }

  /** Throws CORRUPT, for a decoder that has read an invalid value. */
  refuse(what: string): never {
    throw new RingraftError('CORRUPT', `corrupt record of a leaderless bucket: ${what}`);
  }

  u8(): number {
    if (this.at >= this.bytes.length) this.end();
    return this.bytes[this.at++] as number;
  }

  /** Consumes the next byte if it equals `byte`. */
  skipIf(byte: number): boolean {
    if (this.bytes[this.at] !== byte) return false;
    this.at++;
    return true;
  }

  count(): number {
    let value = this.u8();
    if (value < 128) return value;
    value -= 128;
    for (let factor = 128; factor < Number.MAX_SAFE_INTEGER; factor *= 128) {
      const byte = this.u8();
      value += (byte & 127) * factor;
      if (byte < 128) return Number.isSafeInteger(value) ? value : this.refuse('a number is too large');
    }
    return this.refuse('a number is too large');
  }

  long(): number {
    const { bytes, at } = this;
    if (at + longBytes > bytes.length) this.end();
    this.at = at + longBytes;
    const high = ((bytes[at] as number) << 16) | ((bytes[at + 1] as number) << 8) | (bytes[at + 2] as number);
    if (high > maxHigh) this.refuse('a number is too large');
    return high * 0x1_0000_0000 + bytes.readUInt32BE(at + 3);
  }

  double(): number {
    if (this.at + 8 > this.bytes.length) this.end();
    const value = this.bytes.readDoubleBE(this.at);
    this.at += 8;
    return value;
  }

  hash(): bigint {
    if (this.at + hashBytes > this.bytes.length) this.end();
    this.at += hashBytes;
    return this.bytes.readBigUInt64BE(this.at - hashBytes);
  }

  /** Reads length-prefixed bytes, as a view of the input. */
  piece(): Buffer {
    const length = this.count();
    if (length === 0) return emptyBytes;
    const start = this.at;
    if (start + length > this.bytes.length) this.end();
    this.at = start + length;
    return this.bytes.subarray(start, this.at);
  }

  skipPiece(): void {
    const length = this.count();
    if (this.at + length > this.bytes.length) this.end();
    this.at += length;
  }

  latin1(): string {
    const length = this.count();
    const start = this.at;
    if (start + length > this.bytes.length) this.end();
    this.at = start + length;
    return this.bytes.toString('latin1', start, this.at);
  }
}
