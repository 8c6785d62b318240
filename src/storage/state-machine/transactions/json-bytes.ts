/**
 * The size of values in a JSON response: UTF-8 as an escaped string, anything else as base64.
 *
 * Invariant: the result decides whether a transaction commits, so it must be the same on every replica and in every version.
 */
import { isUtf8 } from 'node:buffer';

/** The length of an escape such as `\u0001`. */
const longEscapeBytes = 6;
const firstPrintable = 0x20;
/** Characters that are escaped with a backslash and one more character (RFC 8259 §7). */
const shortEscapes: ReadonlySet<number> = new Set(Buffer.from('"\\\b\f\n\r\t'));

const escapedWidths = Uint8Array.from({ length: 256 }, (_, byte) => {
  if (shortEscapes.has(byte)) return 2;
  return byte < firstPrintable ? longEscapeBytes : 1;
});

/** The size excludes the quotes. */
export function jsonBytesOf(value: Buffer): number {
  if (!isUtf8(value)) return 4 * Math.ceil(value.length / 3);
  let bytes = 0;
  for (let i = 0; i < value.length; i++) bytes += escapedWidths[value[i] as number] as number;
  return bytes;
}

export function fitsAsJson(outcomes: readonly { readonly value: Buffer }[], maxBytes: number): boolean {
  const rawBytes = outcomes.reduce((sum, { value }) => sum + value.length, 0);
  if (rawBytes * longEscapeBytes <= maxBytes) return true;
  return outcomes.reduce((sum, { value }) => sum + jsonBytesOf(value), 0) <= maxBytes;
}
