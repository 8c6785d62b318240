/** Reads user-edited text files, which may begin with a byte-order mark. */
import { readFileSync } from 'node:fs';

const byteOrderMarks: readonly (readonly [bytes: Buffer, encoding: string])[] = [
  [Buffer.of(0xef, 0xbb, 0xbf), 'utf-8'],
  [Buffer.of(0xff, 0xfe), 'utf-16le'],
  [Buffer.of(0xfe, 0xff), 'utf-16be'],
];

/** Returns the encoding that a leading byte-order mark indicates, if there is one. */
export const encodingFromBom = (leadingBytes: Buffer): string | undefined =>
  byteOrderMarks.find(([bytes]) => leadingBytes.subarray(0, bytes.length).equals(bytes))?.[1];

/** Returns the text of the file without its byte-order mark. */
export function readTextFile(path: string): string {
  const bytes = readFileSync(path);
  return new TextDecoder(encodingFromBom(bytes)).decode(bytes);
}
