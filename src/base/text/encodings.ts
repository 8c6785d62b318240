/** The encodings in which users can write bytes. */
import { RingraftError } from '../index.js';

export const encodings = ['utf8', 'hex', 'base64'] as const;

export type Encoding = (typeof encodings)[number];

/** Returns undefined if the text is not valid in that encoding. Base64 may lack its padding. */
export function tryDecodeText(text: string, encoding: Encoding | 'base64url'): Buffer | undefined {
  if (encoding === 'utf8') return Buffer.from(text);
  // By default `fromBase64` skips spaces and surplus bits, and so would accept `hello world`.
  if (/\s/.test(text)) return undefined;
  try {
    if (encoding === 'hex') return Buffer.from(Uint8Array.fromHex(text).buffer);
    const padded = text.padEnd(4 * Math.ceil(text.length / 4), '=');
    return Buffer.from(Uint8Array.fromBase64(padded, { alphabet: encoding, lastChunkHandling: 'strict' }).buffer);
  } catch {
    return undefined;
  }
}

/** Decodes text to bytes. Throws BAD_REQUEST if the text is not valid in that encoding. */
export function decodeText(text: string, encoding: Encoding, label: string): Buffer {
  const bytes = tryDecodeText(text, encoding);
  if (bytes !== undefined) return bytes;
  throw new RingraftError('BAD_REQUEST', `the ${label} is not valid ${encoding}: ${text.slice(0, 40)}`);
}
