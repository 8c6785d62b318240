/** The encodings in which users can write bytes. */
import { RingraftError } from '../index.js';

export const encodings = ['utf8', 'hex', 'base64'] as const;

export type Encoding = (typeof encodings)[number];

/** Decodes text to bytes. Throws BAD_REQUEST if the text is not valid in that encoding. */
export function decodeText(text: string, encoding: Encoding, label: string): Buffer {
  const bytes = Buffer.from(text, encoding);
  const isValid =
    encoding === 'utf8' ||
    (encoding === 'hex'
      ? /^([0-9a-f]{2})*$/i.test(text)
      : bytes.toString('base64').replace(/=+$/, '') === text.replace(/=+$/, ''));
  if (!isValid) throw new RingraftError('BAD_REQUEST', `the ${label} is not valid ${encoding}: ${text.slice(0, 40)}`);
  return bytes;
}
