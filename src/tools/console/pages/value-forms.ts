/** Converts between bytes and their editable forms: text, hex and base64. Pure. */

export type Form = 'text' | 'hex' | 'base64';

const rowBytes = 16;

export const fromBase64 = (text: string): Uint8Array => Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0));

export function toBase64(bytes: Uint8Array): string {
  let letters = '';
  for (const byte of bytes) letters += String.fromCharCode(byte);
  return btoa(letters);
}

/** Encodes the name of a key like `KeyRow.id`. */
export const idOf = (name: string): string =>
  toBase64(new TextEncoder().encode(name)).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');

/** The bytes of a `KeyRow.id`, one per character. Such strings compare like their keys. */
export const bytesOfId = (id: string): string => atob(id.replaceAll('-', '+').replaceAll('_', '/'));

/** A textarea normalizes line endings, so a value with mixed line endings would not survive editing as text. */
const hasOneLineEnd = (text: string): boolean => !text.includes('\r') || !/\r(?!\n)|(?<!\r)\n/.test(text);

const asText = (bytes: Uint8Array): string | undefined => {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return hasOneLineEnd(text) ? text : undefined;
  } catch {
    return undefined;
  }
};

function asHex(bytes: Uint8Array): string {
  const pairs = Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0'));
  const rows: string[] = [];
  for (let at = 0; at < pairs.length; at += rowBytes) rows.push(pairs.slice(at, at + rowBytes).join(' '));
  return rows.join('\n');
}

/** Returns undefined if the bytes would not survive a round trip as text. */
export function written(form: Form, bytes: Uint8Array): string | undefined {
  if (form === 'text') return asText(bytes);
  return form === 'hex' ? asHex(bytes) : toBase64(bytes);
}

/** Throws if the input is invalid. `lineEnd` is the text's original line ending, which a textarea does not preserve. */
export function bytesIn(form: Form, typed: string, lineEnd = '\n'): Uint8Array {
  if (form === 'text') return new TextEncoder().encode(typed.replace(/\r?\n/g, lineEnd));
  const dense = typed.replace(/\s+/g, '');
  if (form === 'base64') {
    try {
      return fromBase64(dense);
    } catch {
      throw new Error('Invalid base64.');
    }
  }
  if (!/^([\da-f]{2})*$/i.test(dense)) throw new Error('Invalid hex. Each byte must be two digits from 0-9 and a-f.');
  return Uint8Array.from(dense.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}
