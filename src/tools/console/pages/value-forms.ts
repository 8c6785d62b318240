/** Bytes as people type them, and back. Pure. */

export type Form = 'text' | 'hex' | 'base64';

const rowBytes = 16;

export const fromBase64 = (text: string): Uint8Array => Uint8Array.from(atob(text), (letter) => letter.charCodeAt(0));

export function toBase64(bytes: Uint8Array): string {
  let letters = '';
  for (const byte of bytes) letters += String.fromCharCode(byte);
  return btoa(letters);
}

/** A field of text has one kind of line ends, whatever it was given: with several of them a value would come back another one. */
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

/** undefined: as text they would come back as others. */
export function written(form: Form, bytes: Uint8Array): string | undefined {
  if (form === 'text') return asText(bytes);
  return form === 'hex' ? asHex(bytes) : toBase64(bytes);
}

/** Throws what is wrong with it. `lineEnd`: of text, which a field of text forgets. */
export function bytesIn(form: Form, typed: string, lineEnd = '\n'): Uint8Array {
  if (form === 'text') return new TextEncoder().encode(typed.replace(/\r?\n/g, lineEnd));
  const dense = typed.replace(/\s+/g, '');
  if (form === 'base64') {
    try {
      return fromBase64(dense);
    } catch {
      throw new Error('This is no base64.');
    }
  }
  if (!/^([\da-f]{2})*$/i.test(dense)) throw new Error('Hex has two digits a byte, 0 to 9 and a to f.');
  return Uint8Array.from(dense.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}
