/**
 * Bytes are Node's `Buffer` inside the process, everywhere: `subarray` is a view, never a copy, and the
 * comparison and text conversions are native.
 */
export const emptyBytes: Buffer = Buffer.alloc(0);

/** The same memory seen as a Buffer. */
export const asBuffer = (bytes: Uint8Array): Buffer =>
  Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);

/** Up to this length a loop is faster than a call of native code. */
export const maxLoopCopyBytes = 32;

/** Like `Buffer.equals`, but faster for short input, as most keys and all ids are. */
export function areBytesEqual(left: Buffer, right: Buffer): boolean {
  const { length } = left;
  if (length !== right.length) return false;
  if (length > maxLoopCopyBytes) return left.equals(right);
  for (let index = length - 1; index >= 0; index--) if (left[index] !== right[index]) return false;
  return true;
}

/** Like `Buffer.from`, but faster for short ASCII text, as most keys are. */
export function utf8Bytes(text: string): Buffer {
  if (text.length > maxLoopCopyBytes) return Buffer.from(text);
  const bytes = Buffer.allocUnsafe(text.length);
  for (let index = 0; index < text.length; index++) {
    const charCode = text.charCodeAt(index);
    if (charCode > 0x7f) return Buffer.from(text);
    bytes[index] = charCode;
  }
  return bytes;
}

/** Like `Buffer.from`, without the cost of its search for the right overload. */
export function copyOfBytes(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafe(bytes.length);
  if (bytes.length > 0) copy.set(bytes);
  return copy;
}

/** Returns a string with one character per byte, for use as a `Map` key. It is not for display. */
export const bytesToMapKey = (bytes: Buffer): string => bytes.toString('latin1');

/** The smallest key greater than this one. */
export const keyAfter = (key: Buffer): Buffer => Buffer.concat([key, Buffer.of(0)]);

/**
 * The smallest key greater than every key that starts with `prefix`, or undefined when there is none
 * (an empty prefix, or one of 0xff bytes only).
 */
export function prefixEnd(prefix: Uint8Array): Buffer | undefined {
  const end = Buffer.from(prefix);
  for (let index = end.length - 1; index >= 0; index--) {
    const byte = end[index] as number;
    if (byte < 0xff) {
      end[index] = byte + 1;
      return end.subarray(0, index + 1);
    }
  }
  return undefined;
}

/** Concatenates the pieces. A single piece is not copied. */
export const concatChunks = (chunks: readonly Buffer[]): Buffer =>
  chunks.length === 1 ? (chunks[0] as Buffer) : Buffer.concat(chunks);
