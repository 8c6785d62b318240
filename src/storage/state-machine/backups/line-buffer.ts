/** Collects the lines of one chunk of a checkpoint as bytes. */
import { isUtf8 } from 'node:buffer';
import { copyOfBytes } from '../../../base/index.js';
import { layoutOf } from '../records/bucket-layouts.js';
import { bucketOfDataKey, dataHeaderBytes, userKeyOfDataKey } from '../records/keys.js';
import {
  checksumBytes,
  expiryOfValueAt,
  revisionOfValueAt,
  valueHeaderBytesAt,
  valueTrailerBytesAt,
} from '../records/stored-values.js';

const minCapacity = 4096;
/** More than the field names, the punctuation and the numbers of a plain line. */
const lineOverheadBytes = 128;
/** A longer value is converted faster by native code. */
const maxFastPathPairBytes = 4096;
export const maxFastPathLineBytes = 2 * maxFastPathPairBytes + lineOverheadBytes;
const [quote, backslash, zero, openingBrace] = [0x22, 0x5c, 0x30, 0x7b];

const base64Digits = Buffer.from('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/');
const padding = 0x3d;

/** 1 for the bytes below `end` that JSON has as they are, 2 for those that need only a backslash, and 0 for all others. */
const escapeWidthsBelow = (end: number): Uint8Array =>
  Uint8Array.from({ length: 256 }, (_, byte) => {
    if (byte === quote || byte === backslash) return 2;
    return byte >= 0x20 && byte < end ? 1 : 0;
  });
const [asciiWidths, utf8Widths] = [escapeWidthsBelow(0x80), escapeWidthsBelow(0x100)];

function writeAscii(bytes: Buffer, start: number, text: string): number {
  for (let offset = 0; offset < text.length; offset++) bytes[start + offset] = text.charCodeAt(offset);
  return start + text.length;
}

function writeNumber(bytes: Buffer, start: number, number: number): number {
  let end = start + 1;
  for (let power = 10; power <= number; power *= 10) end++;
  for (
    let offset = end - 1, remainingDigits = number;
    offset >= start;
    offset--, remainingDigits = Math.floor(remainingDigits / 10)
  )
    bytes[offset] = zero + (remainingDigits % 10);
  return end;
}

/** Writes the inside of a JSON string, and returns the offset after it, or -1 at a byte of width 0. */
function writeEscaped(
  bytes: Buffer,
  start: number,
  source: Buffer,
  sourceStart: number,
  sourceEnd: number,
  widths: Uint8Array,
) {
  let offset = start;
  for (let sourceOffset = sourceStart; sourceOffset < sourceEnd; sourceOffset++) {
    const byte = source[sourceOffset] as number;
    const width = widths[byte];
    if (width === 0) return -1;
    if (width === 2) bytes[offset++] = backslash;
    bytes[offset++] = byte;
  }
  return offset;
}

function writeBase64(bytes: Buffer, start: number, source: Buffer, sourceStart: number, sourceEnd: number): number {
  let offset = start;
  for (let sourceOffset = sourceStart; sourceOffset < sourceEnd; sourceOffset += 3) {
    const secondByte = sourceOffset + 1 < sourceEnd ? (source[sourceOffset + 1] as number) : 0;
    const thirdByte = sourceOffset + 2 < sourceEnd ? (source[sourceOffset + 2] as number) : 0;
    const bits = ((source[sourceOffset] as number) << 16) | (secondByte << 8) | thirdByte;
    bytes[offset++] = base64Digits[bits >> 18] as number;
    bytes[offset++] = base64Digits[(bits >> 12) & 63] as number;
    bytes[offset++] = sourceOffset + 1 < sourceEnd ? (base64Digits[(bits >> 6) & 63] as number) : padding;
    bytes[offset++] = sourceOffset + 2 < sourceEnd ? (base64Digits[bits & 63] as number) : padding;
  }
  return offset;
}

/**
 * Continues a field after its name, as text or as base64, up to the closing quote. Returns the offset there, or -1 for
 * text with a control character.
 */
function writeField(bytes: Buffer, start: number, source: Buffer, sourceStart: number, sourceEnd: number): number {
  const textOffset = writeAscii(bytes, start, '":"');
  const end = writeEscaped(bytes, textOffset, source, sourceStart, sourceEnd, asciiWidths);
  if (end >= 0) return end;
  if (isUtf8(source.subarray(sourceStart, sourceEnd)))
    return writeEscaped(bytes, textOffset, source, sourceStart, sourceEnd, utf8Widths);
  return writeBase64(bytes, writeAscii(bytes, start, 'B64":"'), source, sourceStart, sourceEnd);
}

export class LineBuffer {
  private bytes = Buffer.allocUnsafe(minCapacity);
  length = 0;
  recordCount = 0;

  /** Returns a copy of the lines. */
  copyLines(): Buffer {
    return copyOfBytes(this.bytes.subarray(0, this.length));
  }

  /** Keeps the memory for the next chunk. */
  clear(): void {
    this.length = 0;
    this.recordCount = 0;
  }

  add(line: string): void {
    this.reserve(Buffer.byteLength(line) + 1);
    this.length += this.bytes.write(line, this.length);
    this.bytes[this.length++] = 0x0a;
    this.recordCount++;
  }

  /**
   * The fast path for most keys: adds what `keyLine` returns, straight from the engine's pair. Adds nothing and returns
   * false if the value is long, has a history or has expired by `nowMs`, if a text has a control character, or if
   * the key has the prefix of an ordered bucket.
   */
  tryAddFastPath(dataKey: Buffer, encoded: Buffer, nowMs: number): boolean {
    const trailerBytes = valueTrailerBytesAt(encoded, 0);
    const expiresAtMs = expiryOfValueAt(encoded, 0);
    const size = dataKey.length + encoded.length;
    if (size > maxFastPathPairBytes || trailerBytes > checksumBytes || (expiresAtMs > 0 && expiresAtMs <= nowMs))
      return false;
    if (dataKey[dataHeaderBytes] === openingBrace && layoutOf(userKeyOfDataKey(dataKey)).prefixBytes > 0) return false;
    this.reserve(2 * size + lineOverheadBytes);
    const { bytes } = this;
    let offset = writeNumber(bytes, writeAscii(bytes, this.length, '{"bucket":'), bucketOfDataKey(dataKey));
    offset = writeField(bytes, writeAscii(bytes, offset, ',"key'), dataKey, dataHeaderBytes, dataKey.length);
    if (offset < 0) return false;
    offset = writeNumber(bytes, writeAscii(bytes, offset, '","revision":'), revisionOfValueAt(encoded, 0));
    offset = writeAscii(bytes, offset, ',"value');
    offset = writeField(bytes, offset, encoded, valueHeaderBytesAt(encoded, 0), encoded.length - trailerBytes);
    if (offset < 0) return false;
    bytes[offset++] = quote;
    if (expiresAtMs > 0) offset = writeNumber(bytes, writeAscii(bytes, offset, ',"expiresAtMs":'), expiresAtMs);
    this.length = writeAscii(bytes, offset, '}\n');
    this.recordCount++;
    return true;
  }

  private reserve(extraBytes: number): void {
    if (this.length + extraBytes <= this.bytes.length) return;
    const grownBuffer = Buffer.allocUnsafe(Math.max(this.length + extraBytes, 4 * this.bytes.length));
    this.bytes.copy(grownBuffer, 0, 0, this.length);
    this.bytes = grownBuffer;
  }
}
