/** Prepares keys and values for display: detects text, JSON or binary data, and truncates large values. Pure. */
import { isUtf8 } from 'node:buffer';
import type { KeptVersion, ScanItem } from '../../protocol/calls/index.js';
import type { DisplayValue, KeyRow, KeyVersionRow } from './messages/keys.js';

const maxShownBytes = 64 * 1024;
const previewLength = 160;
const previewBytes = 32;

// biome-ignore lint/suspicious/noControlCharactersInRegex: they are what tells bytes from text.
const unprintablePattern = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f]/;

/** Returns undefined if the bytes are not printable UTF-8 text. */
function printableTextOf(bytes: Buffer): string | undefined {
  if (!isUtf8(bytes)) return undefined;
  const text = bytes.toString();
  return unprintablePattern.test(text) ? undefined : text;
}

/** Only objects and arrays count as JSON. A bare number is shown as text. */
function isJson(text: string): boolean {
  if (!/^\s*[[{]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Decodes the first `bytes` bytes without splitting a character. */
const decodePrefix = (value: Buffer, bytes: number): string =>
  new TextDecoder().decode(value.subarray(0, bytes), { stream: true });

export function toDisplayValue(value: Buffer): DisplayValue {
  const metadata = { bytes: value.length, isCut: value.length > maxShownBytes };
  const text = printableTextOf(value);
  if (text === undefined) {
    return { type: 'bytes', data: value.subarray(0, maxShownBytes).toString('base64'), ...metadata };
  }
  const data = metadata.isCut ? decodePrefix(value, maxShownBytes) : text;
  return { type: isJson(text) ? 'json' : 'text', data, ...metadata };
}

/** Returns the display name of a key, which the user also types to confirm a deletion. */
export function keyDisplayName(key: Buffer): string {
  const text = printableTextOf(key);
  return text === undefined || /[\n\r]/.test(text) ? `0x${key.toString('hex')}` : text;
}

export function previewOf(value: Buffer): string {
  // A UTF-8 character has at most four bytes.
  const head = value.subarray(0, 4 * previewLength);
  const text = printableTextOf(value.length === head.length ? value : Buffer.from(decodePrefix(head, head.length)));
  if (text === undefined) return `0x${value.subarray(0, previewBytes).toString('hex')}`;
  return Array.from(text.replace(/\s+/g, ' ')).slice(0, previewLength).join('');
}

export const keyVersionRow = ({ revision, op, value, writtenAtMs, afterGap }: KeptVersion): KeyVersionRow => ({
  revision,
  op,
  bytes: value.length,
  preview: previewOf(value),
  writtenAtMs: writtenAtMs ?? null,
  ...(afterGap && { afterGap }),
});

export const keyRow = ({ key, value, revision, expiresAtMs, siblings }: ScanItem): KeyRow => ({
  id: key.toString('base64url'),
  name: keyDisplayName(key),
  revision,
  expiresAtMs: expiresAtMs ?? null,
  bytes: value.length,
  preview: (siblings ?? [value]).map(previewOf).join(' | '),
  values: siblings?.length ?? 1,
});
