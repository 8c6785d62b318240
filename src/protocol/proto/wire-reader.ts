/**
 * The protobuf reader for the messages on the hot path. It accepts and refuses the same input as protobufjs, with the
 * same result: unknown fields and known fields of another wire type are skipped, and the last occurrence of a field
 * wins.
 *
 * Invariants:
 * 1. Nothing is read at or after `end`, which `enterMessage` and `leaveMessage` set to the end of the current message.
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
const shortTextBytes = 64;
const strictUtf8Decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The constructor that `subarray` uses. That method also asks for the `buffer` each time, which is a call of native code. */
const BufferView: new (memory: ArrayBufferLike, offset: number, length: number) => Buffer = Reflect.get(
  Buffer,
  Symbol.species,
);

export const WireType = { Varint: 0, Fixed64: 1, Length: 2, Group: 3, GroupEnd: 4, Fixed32: 5 } as const;

export class WireReader {
  private offset = 0;
  private end: number;
  private memory: ArrayBufferLike | undefined = undefined;

  /** `messageName` names the expected message in error messages. */
  constructor(
    private readonly bytes: Buffer,
    private readonly messageName: string,
  ) {
    this.end = bytes.length;
  }

  /** Whether the current message has more fields. */
  get hasMore(): boolean {
    return this.offset < this.end;
  }

  /** Enters a nested message. Pass the result to `leaveMessage`. */
  enterMessage(): number {
    const length = this.length();
    const outerEnd = this.end;
    this.end = this.offset + length;
    return outerEnd;
  }

  /** Returns to the outer message after the last field of the nested one. */
  leaveMessage(outerEnd: number): void {
    this.end = outerEnd;
  }

  tag(): number {
    const byte = this.tryOneByteVarint();
    return byte < 128 ? byte : this.shortVarint(15, 'tag');
  }

  uint32(): number {
    const byte = this.tryOneByteVarint();
    return byte < 128 ? byte : this.longUint32();
  }

  int32(): number {
    return this.uint32() | 0;
  }

  uint64(): number {
    const byte = this.tryOneByteVarint();
    return byte < 128 ? byte : this.longUint64();
  }

  flag(): boolean {
    let isSet = false;
    for (let count = 0; count < 10; count++) {
      const byte = this.nextByte();
      if ((byte & 127) !== 0) isSet = true;
      if (byte < 128) return isSet;
    }
    return this.fail('a number has more than ten bytes');
  }

  double(): number {
    const offset = this.skipBytes(8);
    return this.bytes.readDoubleLE(offset);
  }

  bytesView(): Buffer {
    const length = this.length();
    const offset = this.skipBytes(length);
    if (length === 0) return emptyBytes;
    this.memory ??= this.bytes.buffer;
    return new BufferView(this.memory, this.bytes.byteOffset + offset, length);
  }

  /** Reads bytes as a string with one character per byte. */
  latin1(): string {
    const length = this.length();
    const offset = this.skipBytes(length);
    return this.bytes.toString('latin1', offset, offset + length);
  }

  /** Reads UTF-8 text, and refuses invalid UTF-8. */
  text(): string {
    const length = this.length();
    const offset = this.skipBytes(length);
    if (length < shortTextBytes) {
      let text = '';
      let cursor = offset;
      for (; cursor < offset + length; cursor++) {
        const byte = this.bytes[cursor] as number;
        if (byte > 127) break;
        text += String.fromCharCode(byte);
      }
      if (cursor === offset + length) return text;
    }
    try {
      return strictUtf8Decoder.decode(this.bytes.subarray(offset, offset + length));
    } catch (error) {
      return this.fail(messageOf(error));
    }
  }

  /** Appends the numbers of a repeated field, packed or not, to `list`. */
  uint32s(tag: number, list: number[]): void {
    if ((tag & 7) === WireType.Varint) {
      list.push(this.uint32());
      return;
    }
    const outerEnd = this.enterMessage();
    while (this.hasMore) list.push(this.uint32());
    this.leaveMessage(outerEnd);
  }

  /** Skips an unknown field. `depth` is the nesting depth of its message, 0 for the outermost. */
  skip(tag: number, depth: number): void {
    if (depth > maxDepth) this.fail('it is nested too deeply');
    if (tag >>> 3 === 0) this.fail('a field has the number 0');
    switch (tag & 7) {
      case WireType.Varint:
        // A skipped varint may have any length.
        while (this.nextByte() > 127);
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
        this.fail(`a field has the invalid wire type ${tag & 7}`);
    }
  }

  private skipGroup(fieldNumber: number, depth: number): void {
    for (;;) {
      const tag = this.tag();
      if ((tag & 7) === WireType.GroupEnd) {
        if (tag >>> 3 !== fieldNumber) this.fail('a group ends without a matching start');
        return;
      }
      this.skip(tag, depth + 1);
    }
  }

  private nextByte(): number {
    if (this.offset >= this.end) this.fail('it is truncated');
    return this.bytes[this.offset++] as number;
  }

  /** Advances by `length` bytes, and returns the offset of the first. */
  private skipBytes(length: number): number {
    const { offset } = this;
    if (offset + length > this.end) this.fail('it is truncated');
    this.offset = offset + length;
    return offset;
  }

  /** Reads a length prefix, and checks that so many bytes remain in the message. */
  private length(): number {
    const byte = this.tryOneByteVarint();
    const length = byte < 128 ? byte : this.shortVarint(7, 'length');
    if (this.offset + length > this.end) this.fail('it is truncated');
    return length;
  }

  /**
   * The fast path for one-byte varints. Returns 128 without consuming anything if the varint is longer or the message
   * has ended.
   */
  private tryOneByteVarint(): number {
    const { offset } = this;
    if (offset >= this.end) return 128;
    const byte = this.bytes[offset] as number;
    if (byte >= 128) return 128;
    this.offset = offset + 1;
    return byte;
  }

  /** Reads a varint of at most five bytes, whose fifth byte may not exceed `maxLastByte`. */
  private shortVarint(maxLastByte: number, fieldName: string): number {
    let value = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.nextByte();
      value |= (byte & 127) << shift;
      if (byte < 128) return value;
    }
    const byte = this.nextByte();
    if (byte > maxLastByte) this.fail(`a ${fieldName} has more than 32 bits`);
    return (value | (byte << 28)) >>> 0;
  }

  /** Reads a varint, and returns its low 32 bits. */
  private longUint32(): number {
    let value = 0;
    for (let count = 0; count < 10; count++) {
      const byte = this.nextByte();
      if (count < 5) value |= (byte & 127) << (7 * count);
      if (byte < 128) return value >>> 0;
    }
    return this.fail('a number has more than ten bytes');
  }

  private longUint64(): number {
    let low = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const byte = this.nextByte();
      low |= (byte & 127) << shift;
      if (byte < 128) return low;
    }
    const fifthByte = this.nextByte();
    low = (low | (fifthByte << 28)) >>> 0;
    let high = (fifthByte & 127) >>> 4;
    if (fifthByte < 128) return low + high * twoTo32;
    for (let shift = 3; shift < 38; shift += 7) {
      const byte = this.nextByte();
      // Only one bit of the tenth byte belongs to the number.
      high |= (byte & 127) << shift;
      if (byte < 128) return low + (high >>> 0) * twoTo32;
    }
    return this.fail('a number has more than ten bytes');
  }

  private fail(reason: string): never {
    throw new RingraftError('BAD_REQUEST', `malformed ${this.messageName}: ${reason}`);
  }
}
