/** Numbers and bytes one after another, for what has no schema of others: written into one buffer that grows, read as views. */
import { emptyBytes, RingraftError } from '../../../base/index.js';

const twoTo28 = 2 ** 28;
/** An actor has 53 bits, and so has a time in microseconds. */
const longBytes = 7;
export const hashBytes = 8;
/** What lies above the lower 32 bits of one. */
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

  /** Forgets what somebody began and did not finish. */
  begin(): this {
    this.at = 0;
    return this;
  }

  private room(count: number): void {
    if (this.at + count <= this.bytes.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(2 * this.bytes.length, this.at + count));
    this.bytes.copy(larger, 0, 0, this.at);
    this.bytes = larger;
  }

  u8(value: number): void {
    this.room(1);
    this.bytes[this.at++] = value;
  }

  /** From 0 to 2^53. */
  count(value: number): void {
    this.room(8);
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

  /** The same, in seven bytes. */
  long(value: number): void {
    this.room(longBytes);
    const high = Math.floor(value / 0x1_0000_0000);
    const { bytes } = this;
    bytes[this.at] = high >>> 16;
    bytes[this.at + 1] = high >>> 8;
    bytes[this.at + 2] = high;
    this.at = bytes.writeUInt32BE(value % 0x1_0000_0000, this.at + 3);
  }

  double(value: number): void {
    this.room(8);
    this.at = this.bytes.writeDoubleBE(value, this.at);
  }

  hash(value: bigint): void {
    this.room(hashBytes);
    this.at = this.bytes.writeBigUInt64BE(value, this.at);
  }

  piece(piece: Uint8Array): void {
    this.count(piece.length);
    this.raw(piece);
  }

  raw(piece: Uint8Array): void {
    this.room(piece.length);
    this.bytes.set(piece, this.at);
    this.at += piece.length;
  }

  /** One character a byte. */
  latin1(text: string): void {
    this.count(text.length);
    this.room(text.length);
    this.at += this.bytes.write(text, this.at, 'latin1');
  }

  /** What was written so far, until more is. */
  view(): Buffer {
    return this.bytes.subarray(0, this.at);
  }

  /** What was written, in a buffer of its own; the writer begins anew. */
  finish(): Buffer {
    const written = Buffer.allocUnsafe(this.at);
    this.bytes.copy(written, 0, 0, this.at);
    this.at = 0;
    return written;
  }
}

/** Throws CORRUPT for bytes that end too early, and for numbers that none of ours are. */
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

  /** What was read from there on: a view. */
  since(place: number): Buffer {
    return this.bytes.subarray(place, this.at);
  }

  /** Of a number of things that take so many bytes each, at least: bytes that make no sense must not ask for all memory. */
  countOf(leastBytes: number): number {
    const count = this.count();
    if (count * leastBytes > this.bytes.length - this.at) this.end();
    return count;
  }

  private end(): never {
    throw new RingraftError('CORRUPT', 'a record of a leaderless bucket ends too early');
  }

  /** For whoever reads something that cannot be. */
  refuse(what: string): never {
    throw new RingraftError('CORRUPT', `a record of a leaderless bucket does not read: ${what}`);
  }

  u8(): number {
    if (this.at >= this.bytes.length) this.end();
    return this.bytes[this.at++] as number;
  }

  /** Whether this byte is the next one. */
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
      if (byte < 128) return Number.isSafeInteger(value) ? value : this.refuse('a number is too great');
    }
    return this.refuse('a number is too great');
  }

  long(): number {
    const { bytes, at } = this;
    if (at + longBytes > bytes.length) this.end();
    this.at = at + longBytes;
    const high = ((bytes[at] as number) << 16) | ((bytes[at + 1] as number) << 8) | (bytes[at + 2] as number);
    if (high > maxHigh) this.refuse('a number is too great');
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

  /** A view. */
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
