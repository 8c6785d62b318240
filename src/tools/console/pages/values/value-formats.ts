/** Converts between bytes and their editable forms: text, hex and base64. Pure. */
import type { DisplayValue } from '../../messages/keys.js';

export type ValueInputFormat = 'text' | 'hex' | 'base64';

const rowBytes = 16;

export const textToBase64 = (text: string): string => new TextEncoder().encode(text).toBase64();

/** Encodes the name of a key like `KeyRow.id`. */
export const keyIdOf = (name: string): string =>
  new TextEncoder().encode(name).toBase64({ alphabet: 'base64url', omitPadding: true });

/** The bytes of a `KeyRow.id`, one per character. Such strings compare like their keys. */
export const bytesOfId = (id: string): string => atob(id.replaceAll('-', '+').replaceAll('_', '/'));

/** A textarea normalizes line endings, so a value with mixed line endings would not survive editing as text. */
const hasUniformLineEndings = (text: string): boolean => !text.includes('\r') || !/\r(?!\n)|(?<!\r)\n/.test(text);

const asText = (bytes: Uint8Array): string | undefined => {
  try {
    const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
    return hasUniformLineEndings(text) ? text : undefined;
  } catch {
    return undefined;
  }
};

function asHex(bytes: Uint8Array): string {
  const pairs = Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0'));
  const rows: string[] = [];
  for (let offset = 0; offset < pairs.length; offset += rowBytes)
    rows.push(pairs.slice(offset, offset + rowBytes).join(' '));
  return rows.join('\n');
}

/** Returns undefined if the bytes would not survive a round trip as text. */
export function formatBytesAs(format: ValueInputFormat, bytes: Uint8Array): string | undefined {
  if (format === 'text') return asText(bytes);
  return format === 'hex' ? asHex(bytes) : bytes.toBase64();
}

/**
 * The editable form of a value, or of siblings one below the other, so that the user can merge them. Text is joined by
 * its own line ending. If one sibling is not text, all become hex, and a blank line that is not saved divides them.
 */
export function editableFormOf(values: readonly Pick<DisplayValue, 'type' | 'data'>[]): {
  form: ValueInputFormat;
  text: string;
  lineEnd: string;
} {
  const lineEnd = values.some(({ data }) => data.includes('\r\n')) ? '\r\n' : '\n';
  const text = values.map(({ data }) => data).join(lineEnd);
  if (values.every(({ type }) => type !== 'bytes') && hasUniformLineEndings(text))
    return { form: 'text', text, lineEnd };
  const hexTexts = values.map(({ type, data }) =>
    asHex(type === 'bytes' ? Uint8Array.fromBase64(data) : new TextEncoder().encode(data)),
  );
  return { form: 'hex', text: hexTexts.join('\n\n'), lineEnd };
}

/** Throws if the input is invalid. `lineEnd` is the text's original line ending, which a textarea does not preserve. */
export function parseBytes(format: ValueInputFormat, text: string, lineEnd = '\n'): Uint8Array {
  if (format === 'text') return new TextEncoder().encode(text.replace(/\r?\n/g, lineEnd));
  const compactText = text.replace(/\s+/g, '');
  try {
    return format === 'hex' ? Uint8Array.fromHex(compactText) : Uint8Array.fromBase64(compactText);
  } catch {
    throw new Error(
      format === 'hex' ? 'Invalid hex. Each byte must be two digits from 0-9 and a-f.' : 'Invalid base64.',
    );
  }
}
