/** Collects the lines of one piece of a checkpoint as bytes. */
import { bucketOfDataKey, dataHeaderBytes } from '../records/keys.js';
import {
  checksumBytes,
  expiryOfValueAt,
  revisionOfValueAt,
  valueHeaderBytesAt,
  valueTrailerBytesAt,
} from '../records/stored-values.js';

const minCapacity = 4096;
/** More than the field names, the punctuation and the numbers of a plain line. */
const frameBytes = 96;
/** A longer value is converted faster by native code. */
const maxPlainBytes = 4096;
export const maxPlainLineBytes = 2 * maxPlainBytes + frameBytes;
const [quote, backslash, zero] = [0x22, 0x5c, 0x30];

/** 1 for the bytes that JSON has as they are, 2 for those that need only a backslash, and 0 for all others. */
const widths = Uint8Array.from({ length: 256 }, (_, byte) => {
  if (byte === quote || byte === backslash) return 2;
  return byte >= 0x20 && byte < 0x80 ? 1 : 0;
});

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

/** Writes the inside of a JSON string, and returns the offset after it, or -1 unless the source is printable ASCII. */
function writeEscaped(bytes: Buffer, start: number, source: Buffer, from: number, to: number): number {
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
   * false unless key and value are printable ASCII, and the value is short and has neither a TTL nor a history.
   */
  addPlain(dataKey: Buffer, encoded: Buffer): boolean {
    const trailerBytes = valueTrailerBytesAt(encoded, 0);
    const size = dataKey.length + encoded.length;
    if (size > maxPlainBytes || trailerBytes > checksumBytes || expiryOfValueAt(encoded, 0) !== 0) return false;
    this.reserve(2 * size + frameBytes);
    const { bytes } = this;
    let at = writeNumber(bytes, writeAscii(bytes, this.length, '{"bucket":'), bucketOfDataKey(dataKey));
    at = writeEscaped(bytes, writeAscii(bytes, at, ',"key":"'), dataKey, dataHeaderBytes, dataKey.length);
    if (at < 0) return false;
    at = writeNumber(bytes, writeAscii(bytes, at, '","revision":'), revisionOfValueAt(encoded, 0));
    at = writeAscii(bytes, at, ',"value":"');
    at = writeEscaped(bytes, at, encoded, valueHeaderBytesAt(encoded, 0), encoded.length - trailerBytes);
    if (at < 0) return false;
    this.length = writeAscii(bytes, at, '"}\n');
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
