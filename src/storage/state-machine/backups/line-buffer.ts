/** Collects the lines of one piece of a checkpoint as bytes. */
import { isUtf8 } from 'node:buffer';
import { isOrderedKey } from '../../../base/index.js';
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
const frameBytes = 128;
/** A longer value is converted faster by native code. */
const maxPlainBytes = 4096;
export const maxPlainLineBytes = 2 * maxPlainBytes + frameBytes;
const [quote, backslash, zero, openingBrace] = [0x22, 0x5c, 0x30, 0x7b];

const base64Digits = Buffer.from('ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/');
const padding = 0x3d;

/** 1 for the bytes below `end` that JSON has as they are, 2 for those that need only a backslash, and 0 for all others. */
const widthsBelow = (end: number): Uint8Array =>
  Uint8Array.from({ length: 256 }, (_, byte) => {
    if (byte === quote || byte === backslash) return 2;
    return byte >= 0x20 && byte < end ? 1 : 0;
  });
const [asciiWidths, utf8Widths] = [widthsBelow(0x80), widthsBelow(0x100)];

function writeAscii(bytes: Buffer, start: number, text: string): number {
  for (let at = 0; at < text.length; at++) bytes[start + at] = text.charCodeAt(at);
  return start + text.length;
}

function writeNumber(bytes: Buffer, start: number, number: number): number {
  let end = start + 1;
  for (let power = 10; power <= number; power *= 10) end++;
  for (let at = end - 1, rest = number; at >= start; at--, rest = Math.floor(rest / 10)) bytes[at] = zero + (rest % 10);
  return end;
}

/** Writes the inside of a JSON string, and returns the offset after it, or -1 at a byte of width 0. */
function writeEscaped(bytes: Buffer, start: number, source: Buffer, from: number, to: number, widths: Uint8Array) {
  let at = start;
  for (let next = from; next < to; next++) {
    const byte = source[next] as number;
    const width = widths[byte];
    if (width === 0) return -1;
    if (width === 2) bytes[at++] = backslash;
    bytes[at++] = byte;
  }
  return at;
}

function writeBase64(bytes: Buffer, start: number, source: Buffer, from: number, to: number): number {
  let at = start;
  for (let next = from; next < to; next += 3) {
    const second = next + 1 < to ? (source[next + 1] as number) : 0;
    const third = next + 2 < to ? (source[next + 2] as number) : 0;
    const bits = ((source[next] as number) << 16) | (second << 8) | third;
    bytes[at++] = base64Digits[bits >> 18] as number;
    bytes[at++] = base64Digits[(bits >> 12) & 63] as number;
    bytes[at++] = next + 1 < to ? (base64Digits[(bits >> 6) & 63] as number) : padding;
    bytes[at++] = next + 2 < to ? (base64Digits[bits & 63] as number) : padding;
  }
  return at;
}

/**
 * Continues a field after its name, as text or as base64, up to the closing quote. Returns the offset there, or -1 for
 * text with a control character.
 */
function writeField(bytes: Buffer, start: number, source: Buffer, from: number, to: number): number {
  const textAt = writeAscii(bytes, start, '":"');
  const end = writeEscaped(bytes, textAt, source, from, to, asciiWidths);
  if (end >= 0) return end;
  if (isUtf8(source.subarray(from, to))) return writeEscaped(bytes, textAt, source, from, to, utf8Widths);
  return writeBase64(bytes, writeAscii(bytes, start, 'B64":"'), source, from, to);
}

export class LineBuffer {
  private bytes = Buffer.allocUnsafe(minCapacity);
  length = 0;
  records = 0;

  get lines(): Buffer {
    return this.bytes.subarray(0, this.length);
  }

  add(line: string): void {
    this.reserve(Buffer.byteLength(line) + 1);
    this.length += this.bytes.write(line, this.length);
    this.bytes[this.length++] = 0x0a;
    this.records++;
  }

  /**
   * The fast path for most keys: adds what `keyLine` returns, straight from the engine's pair. Adds nothing and returns
   * false if the value is long, has a history or has expired by `nowMs`, if a text has a control character, or if
   * the key has the prefix of an ordered bucket.
   */
  addPlain(dataKey: Buffer, encoded: Buffer, nowMs: number): boolean {
    const trailerBytes = valueTrailerBytesAt(encoded, 0);
    const expiresAtMs = expiryOfValueAt(encoded, 0);
    const size = dataKey.length + encoded.length;
    if (size > maxPlainBytes || trailerBytes > checksumBytes || (expiresAtMs > 0 && expiresAtMs <= nowMs)) return false;
    if (dataKey[dataHeaderBytes] === openingBrace && isOrderedKey(userKeyOfDataKey(dataKey))) return false;
    this.reserve(2 * size + frameBytes);
    const { bytes } = this;
    let at = writeNumber(bytes, writeAscii(bytes, this.length, '{"bucket":'), bucketOfDataKey(dataKey));
    at = writeField(bytes, writeAscii(bytes, at, ',"key'), dataKey, dataHeaderBytes, dataKey.length);
    if (at < 0) return false;
    at = writeNumber(bytes, writeAscii(bytes, at, '","revision":'), revisionOfValueAt(encoded, 0));
    at = writeAscii(bytes, at, ',"value');
    at = writeField(bytes, at, encoded, valueHeaderBytesAt(encoded, 0), encoded.length - trailerBytes);
    if (at < 0) return false;
    bytes[at++] = quote;
    if (expiresAtMs > 0) at = writeNumber(bytes, writeAscii(bytes, at, ',"expiresAtMs":'), expiresAtMs);
    this.length = writeAscii(bytes, at, '}\n');
    this.records++;
    return true;
  }

  private reserve(more: number): void {
    if (this.length + more <= this.bytes.length) return;
    const larger = Buffer.allocUnsafe(Math.max(this.length + more, 4 * this.bytes.length));
    this.bytes.copy(larger, 0, 0, this.length);
    this.bytes = larger;
  }
}
