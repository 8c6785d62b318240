/** Formats bytes as a hex dump with offsets and ASCII characters. Pure. */
import { fromBase64 } from './value-forms.js';

const rowBytes = 16;

const letterOf = (byte: number): string => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·');

export function hexText(base64: string): string {
  const bytes = fromBase64(base64);
  const rows: string[] = [];
  for (let at = 0; at < bytes.length; at += rowBytes) {
    const row = Array.from(bytes.subarray(at, at + rowBytes));
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    rows.push(`${at.toString(16).padStart(6, '0')}  ${hex.padEnd(3 * rowBytes)} ${row.map(letterOf).join('')}`);
  }
  return rows.join('\n');
}
