/**
 * The protobuf writer for the messages on the hot path. The caller computes the size first, so that each byte is
 * written once, into one buffer. The output equals that of protobufjs, with one exception: a lone surrogate becomes
 * U+FFFD, where protobufjs writes bytes that it cannot read back.
 *
 * Invariants:
 * 1. A field with its default value is omitted, both by its size function and by its write method.
 * 2. A message fills its buffer exactly; `finish` asserts that.
 *
 * Numbers are doubles, exact up to 2^53, not `Long` objects. Tags are `number << 3 | wire type`, below 2^14.
 */
import { assert } from '../../base/index.js';

const twoTo32 = 2 ** 32;
/** The highest double that is a `uint64`. A reader rounds higher values of that type to 2^64, which does not fit. */
const maxUint64 = 2 ** 64 - 2048;

/** The length of a `uint64` as a varint. A negative number is written as its 64-bit two's complement. */
export const varintBytes = (value: number): number =>
  // A byte holds seven bits. This computes (6 + bits) / 7 by a multiplication that is exact up to 32 bits.
  value >= 0 && value < twoTo32 ? (352 - 9 * Math.clz32(value | 1)) >>> 6 : longVarintBytes(value);

function longVarintBytes(value: number): number {
  if (value < 0) return 10;
  if (value < 2 ** 35) return 5;
  if (value < 2 ** 42) return 6;
  if (value < 2 ** 49) return 7;
  if (value < 2 ** 56) return 8;
  return value < 2 ** 63 ? 9 : 10;
}

/** The following size functions assume a one-byte tag, which fields numbered up to 15 have. */
export const numberFieldBytes = (value: number): number => (value ? 1 + varintBytes(value) : 0);

export const flagFieldBytes = (value: boolean): number => (value ? 2 : 0);

/** The size of a length-delimited field that is written even if it is empty. */
export const lengthFieldBytes = (length: number): number => 1 + varintBytes(length) + length;

export const bytesFieldBytes = ({ length }: Uint8Array): number => (length > 0 ? lengthFieldBytes(length) : 0);

export const textFieldBytes = (text: string): number => (text ? lengthFieldBytes(Buffer.byteLength(text)) : 0);

export const latin1FieldBytes = ({ length }: string): number => (length > 0 ? lengthFieldBytes(length) : 0);

export const doubleFieldBytes = (value: number): number => (Object.is(value, 0) ? 0 : 9);

function packedBytes(values: readonly number[]): number {
  let bytes = 0;
  for (const value of values) bytes += varintBytes(value);
  return bytes;
}

export const packedFieldBytes = (values: readonly number[]): number =>
  values.length > 0 ? lengthFieldBytes(packedBytes(values)) : 0;

export class WireWriter {
  private offset = 0;
  private chunkStart = 0;
  private chunks: Buffer[] | undefined;

  /**
   * `bytes` must have the size of the message, minus the data that `dataField` does not copy: that of `minZeroCopyBytes`
   * or more.
   */
  constructor(
    private readonly bytes: Buffer,
    private readonly minZeroCopyBytes = 2 ** 30 - 1,
  ) {}

  /** The output so far, as consecutive buffers. */
  get writtenPieces(): Buffer[] {
    const lastChunk = this.bytes.subarray(this.chunkStart, this.offset);
    return this.chunks === undefined ? [lastChunk] : [...this.chunks, lastChunk];
  }

  /** Like `bytesField`, but large data becomes a piece of its own instead of being copied. */
  dataField(tag: number, value: Buffer): void {
    if (value.length < this.minZeroCopyBytes) {
      this.bytesField(tag, value);
      return;
    }
    this.lengthField(tag, value.length);
    this.chunks ??= [];
    this.chunks.push(this.bytes.subarray(this.chunkStart, this.offset), value);
    this.chunkStart = this.offset;
  }

  /** Returns the buffer, which must be full. */
  finish(): Buffer {
    assert(this.offset === this.bytes.length, 'the encoded message has its computed size');
    return this.bytes;
  }

  varint(value: number): void {
    if (value >= 0 && value < 128) this.bytes[this.offset++] = value;
    else this.longVarint(value);
  }

  private longVarint(number: number): void {
    const { bytes } = this;
    let { offset } = this;
    const value = Math.min(number, maxUint64);
    let low = value >>> 0;
    let high = low === value ? 0 : Math.floor(value / twoTo32) >>> 0;
    while (high > 0) {
      bytes[offset++] = (low & 127) | 128;
      low = ((low >>> 7) | (high << 25)) >>> 0;
      high >>>= 7;
    }
    while (low > 127) {
      bytes[offset++] = (low & 127) | 128;
      low >>>= 7;
    }
    bytes[offset] = low;
    this.offset = offset + 1;
  }

  fixed32(value: number): void {
    this.offset = this.bytes.writeUInt32LE(value, this.offset);
  }

  numberField(tag: number, value: number): void {
    if (!value) return;
    this.varint(tag);
    this.varint(value);
  }

  flagField(tag: number, value: boolean): void {
    if (!value) return;
    this.varint(tag);
    this.varint(1);
  }

  /** Writes the tag and the length prefix of a length-delimited field. */
  lengthField(tag: number, length: number): void {
    this.varint(tag);
    this.varint(length);
  }

  bytesField(tag: number, value: Uint8Array): void {
    if (value.length === 0) return;
    this.lengthField(tag, value.length);
    this.append(value);
  }

  /** Writes the contents of a field after `lengthField`. */
  append(value: Uint8Array): void {
    this.bytes.set(value, this.offset);
    this.offset += value.length;
  }

  textField(tag: number, text: string): void {
    if (!text) return;
    this.lengthField(tag, Buffer.byteLength(text));
    this.offset += this.bytes.write(text, this.offset, 'utf8');
  }

  /** Writes one byte per character. For client ids of eight characters, a loop is faster than `Buffer.write`. */
  latin1Field(tag: number, text: string): void {
    const { length } = text;
    if (length === 0) return;
    this.lengthField(tag, length);
    const { bytes, offset } = this;
    for (let charIndex = 0; charIndex < length; charIndex++) bytes[offset + charIndex] = text.charCodeAt(charIndex);
    this.offset = offset + length;
  }

  doubleField(tag: number, value: number): void {
    if (!Object.is(value, 0)) this.presentDoubleField(tag, value);
  }

  /** Writes an `optional double` that is present, even if it is 0. */
  presentDoubleField(tag: number, value: number): void {
    this.varint(tag);
    this.offset = this.bytes.writeDoubleLE(value, this.offset);
  }

  packedField(tag: number, values: readonly number[]): void {
    if (values.length === 0) return;
    this.lengthField(tag, packedBytes(values));
    for (const value of values) this.varint(value);
  }
}

/** A writer whose buffer comes from Node's pool if it is small. */
export const pooledWriter = (size: number): WireWriter => new WireWriter(Buffer.allocUnsafe(size));
