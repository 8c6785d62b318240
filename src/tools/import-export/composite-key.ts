/**
 * Keys of several columns, as in `--key year,title`.
 *
 * Invariant: rows that differ in a key cell get different keys.
 */

/**
 * Splits the argument of `--key` into column names. A name can contain commas itself, so the longest one that exists
 * wins. An argument that names no column is returned whole.
 */
export function splitKeyColumns(key: string, hasColumn: (name: string) => boolean): readonly string[] {
  if (!key.includes(',')) return [key];
  const pieces = key.split(',');
  const names: string[] = [];
  while (pieces.length > 0) {
    const lastIndex = pieces.findLastIndex((_, index) => hasColumn(pieces.slice(0, index + 1).join()));
    names.push(pieces.splice(0, Math.max(1, lastIndex + 1)).join());
  }
  return names.some(hasColumn) ? [...new Set(names)] : [key];
}

const escapePart = (part: Buffer): string => part.toString('latin1').replaceAll('%', '%25').replaceAll('/', '%2F');

/**
 * Joins the parts with `/`, and percent-encodes `/` and `%` inside them. A single part is the key itself. If all parts
 * are empty, so is the key, which the importer refuses.
 */
export function joinKeyParts(parts: readonly Buffer[]): Buffer {
  if (parts.length === 1 || parts.every(({ length }) => length === 0)) return parts[0] as Buffer;
  return Buffer.from(parts.map(escapePart).join('/'), 'latin1');
}
