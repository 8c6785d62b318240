/** Formats bytes as a hex dump with offsets and ASCII characters. Pure. */

const rowBytes = 16;

const asciiOf = (byte: number): string => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·');

export function hexDumpOf(base64: string): string {
  const bytes = Uint8Array.fromBase64(base64);
  const rows: string[] = [];
  for (let offset = 0; offset < bytes.length; offset += rowBytes) {
    const row = Array.from(bytes.subarray(offset, offset + rowBytes));
    const hex = row.map((byte) => byte.toString(16).padStart(2, '0')).join(' ');
    rows.push(`${offset.toString(16).padStart(6, '0')}  ${hex.padEnd(3 * rowBytes)} ${row.map(asciiOf).join('')}`);
  }
  return rows.join('\n');
}
