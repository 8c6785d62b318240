/**
 * The protobuf reader for the messages on the hot path. It accepts and refuses the same input as protobufjs, with the
 * same result: unknown fields and known fields of another wire type are skipped, and the last occurrence of a field
 * wins.
 *
 * Invariants:
 * 1. Nothing is read at or after `end`, which `enter` and `leave` set to the end of the current message.
 * 2. The only error thrown is BAD_REQUEST.
 *
 * Bytes are views of the input. Numbers are doubles, so those above 2^53 are rounded; code that stores them must check
 * the range.
 */
import { emptyBytes, messageOf, RingraftError } from '../../base/index.js';

const twoTo32 = 2 ** 32;
/** The maximum nesting depth of messages and of groups in unknown fields. It is protobuf's own limit. */
const maxDepth = 100;

/** ASCII text below this length is faster to decode character by character. Other text goes to the `TextDecoder`. */
const shortText = 64;
const strictText = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export const WireType = { Varint: 0, Fixed64: 1, Length: 2, Group: 3, GroupEnd: 4, Fixed32: 5 } as const;

export class WireReader {
  private at = 0;
  private end: number;

  /** `what` names the expected message in error messages. */
  constructor(
    private readonly bytes: Buffer,
    private readonly what: string,
  ) {
    this.end = bytes.length;
  }

  /** Whether the current message has more fields. */
  get hasMore(): boolean {
    return this.at < this.end;
  }

  /** Enters a nested message. Pass the result to `leave`. */
  enter(): number {
    const length = this.length();
    const outer = this.end;
    this.end = this.at + length;
    return outer;
  }

  /** Returns to the outer message after the last field of the nested one. */
  leave(outer: number): void {
    this.end = outer;
  }

  tag(): number {
    const byte = this.firstByte();
    return byte < 128 ? byte : this.short(15, 'tag');
  }

  uint32(): number {
    const byte = this.firstByte();
    return byte < 128 ? byte : this.longUint32();
  }

  int32(): number {
    return this.uint32() | 0;
  }

  uint64(): number {
    const byte = this.firstByte();
    return byte < 128 ? byte : this.longUint64();
  }

  flag(): boolean {
    let isSet = false;
    for (let count = 0; count < 10; count++) {
      const byte = this.next();
      if ((byte & 127) !== 0) isSet = true;
      if (byte < 128) return isSet;
    }
    return this.refuse('a number has more than ten bytes');
  }

  double(): number {
    const at = this.skipBytes(8);
    return this.bytes.readDoubleLE(at);
  }

  view(): Buffer {
    const length = this.length();
    const at = this.skipBytes(length);
    return length === 0 ? emptyBytes : this.bytes.subarray(at, at + length);
  }

  /** Reads bytes as a string with one character per byte. */
  latin1(): string {
    const length = this.length();
    const at = this.skipBytes(length);
    return this.bytes.toString('latin1', at, at + length);
  }

  /** Reads UTF-8 text, and refuses invalid UTF-8. */
  text(): string {
    const length = this.length();
    const at = this.skipBytes(length);
    if (length < shortText) {
      let text = '';
      let place = at;
      for (; place < at + length; place++) {
        const byte = this.bytes[place] as number;
        if (byte > 127) break;
        text += String.fromCharCode(byte);
      }
      if (place === at + length) return text;
    }
    try {
      return strictText.decode(this.bytes.subarray(at, at + length));
    } catch (error) {
      return this.refuse(messageOf(error));
    }
  }

  /** Appends the numbers of a repeated field, packed or not, to `list`. */
  uint32s(tag: number, list: number[]): void {
    if ((tag & 7) === WireType.Varint) {
      list.push(this.uint32());
      return;
    }
    const outer = this.enter();
    while (this.hasMore) list.push(this.uint32());
    this.leave(outer);
  }

  /** Skips an unknown field. `depth` is the nesting depth of its message, 0 for the outermost. */
  skip(tag: number, depth: number): void {
    if (depth > maxDepth) this.refuse('it is nested too deeply');
    if (tag >>> 3 === 0) this.refuse('a field has the number 0');
    switch (tag & 7) {
      case WireType.Varint:
        // A skipped varint may have any length.
        while (this.next() > 127);
        break;
      case WireType.Fixed64:
        this.skipBytes(8);
        break;
      case WireType.Length:
        this.skipBytes(this.length());
        break;
      case WireType.Group:
        this.skipGroup(tag >>> 3, depth);
        break;
      case WireType.Fixed32:
        this.skipBytes(4);
        break;
      default:
        this.refuse(`a field has the invalid wire type ${tag & 7}`);
    }
  }

  private skipGroup(number: number, depth: number): void {
    for (;;) {
      const tag = this.tag();
      if ((tag & 7) === WireType.GroupEnd) {
        if (tag >>> 3 !== number) this.refuse('a group ends without a matching start');
        return;
      }
      this.skip(tag, depth + 1);
    }
  }

  private next(): number {
    if (this.at >= this.end) this.refuse('it is truncated');
    return this.bytes[this.at++] as number;
  }

  /** Advances by `length` bytes, and returns the offset of the first. */
  private skipBytes(length: number): number {
    const { at } = this;
    if (at + length > this.end) this.refuse('it is truncated');
    this.at = at + length;
    return at;
  }

  /** Reads a length prefix, and checks that so many bytes remain in the message. */
  private length(): number {
    const byte = this.firstByte();
    const length = byte < 128 ? byte : this.short(7, 'length');
    if (this.at + length > this.end) this.refuse('it is truncated');
    return length;
  }

  /**
   * The fast path for one-byte varints. Returns 128 without consuming anything if the varint is longer or the message
   * has ended.
   */
  private firstByte(): number {
    const { at } = this;
    if (at >= this.end) return 128;
    const byte = this.bytes[at] as number;
    if (byte >= 128) return 128;
    this.at = at + 1;
    return byte;
  }

  /** Reads a varint of at most five bytes, whose fifth byte may not exceed `last`. */
  private short(last: number, what: string): number {
    let value = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.next();
      value |= (byte & 127) << shift;
      if (byte < 128) return value;
    }
    const byte = this.next();
    if (byte > last) this.refuse(`a ${what} has more than 32 bits`);
    return (value | (byte << 28)) >>> 0;
  }

  /** Reads a varint, and returns its low 32 bits. */
  private longUint32(): number {
    let value = 0;
    for (let count = 0; count < 10; count++) {
      const byte = this.next();
      if (count < 5) value |= (byte & 127) << (7 * count);
      if (byte < 128) return value >>> 0;
    }
    return this.refuse('a number has more than ten bytes');
  }

  private longUint64(): number {
    let low = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.next();
      low |= (byte & 127) << shift;
      if (byte < 128) return low;
    }
    const middle = this.next();
    low = (low | (middle << 28)) >>> 0;
    let high = (middle & 127) >>> 4;
    if (middle < 128) return low + high * twoTo32;
    for (let shift = 3; shift < 38; shift += 7) {
      const byte = this.next();
      // Only one bit of the tenth byte belongs to the number.
      high |= (byte & 127) << shift;
      if (byte < 128) return low + (high >>> 0) * twoTo32;
    }
    return this.refuse('a number has more than ten bytes');
  }

  private refuse(why: string): never {
    throw new RingraftError('BAD_REQUEST', `malformed ${this.what}: ${why}`);
  }
}
