/**
 * Formats records for `kvctl export`, as text that an import reads back. The first record has the marker
 * `"export":"begin"`, and the last has `"export":"end 171075"` with the record count. An import uses the markers to
 * detect a truncated export.
 */
import { isUtf8 } from 'node:buffer';
import { type MemberExpiries, RingraftError, toJsonBytes } from '../../base/index.js';
import type { Encoding } from '../../base/text/index.js';
import { exportMarkerField } from './fields.js';
import { isFormula } from './formulas.js';
import { expiriesText } from './member-expiries.js';
import { type ImportedRecord, neverExpires } from './record.js';
import { siblingsText } from './siblings.js';

export const exportFormats = ['ndjson', 'csv', 'tsv'] as const;
export type ExportFormat = (typeof exportFormats)[number];

export type ExportedRecord = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision: number;
  readonly siblings?: readonly Buffer[] | undefined;
  readonly expiresAtMs?: number | undefined;
  /**
   * The expiry times of set members or map fields. They are written to the `expiresAtMs` field, so that a table has the
   * same columns with and without them.
   */
  readonly memberExpiries?: MemberExpiries | undefined;
};

export type ExportOptions = {
  readonly format: ExportFormat;
  readonly withRevisions: boolean;
  /** Whether a table gets a column for siblings (concurrent values of one key). */
  readonly withSiblings: boolean;
  /** Whether the bucket has a TTL. A line of NDJSON then says if its key has none, so that it can be imported alone. */
  readonly hasBucketTtl?: boolean;
  readonly keyEncoding: Encoding;
  readonly valueEncoding: Encoding;
  /** Whether a table holds text unencoded even if a spreadsheet would run it as a formula. */
  readonly isBare?: boolean;
  /** Called for each cell that is encoded only because it looks like a formula. */
  readonly onFormula?: () => void;
};

/** The position of a record in the export. `total`, the record count, is set only for the last record. */
export type RecordPosition = { readonly isFirst: boolean; readonly total: number | undefined };

function exportMarkerOf({ isFirst, total }: RecordPosition): string {
  if (total === undefined) return isFirst ? 'begin' : '';
  return isFirst ? `begin, end ${total}` : `end ${total}`;
}

/** The header row of a table. NDJSON has none. */
export const headerRowText = (options: ExportOptions): string =>
  options.format === 'ndjson' ? '' : rowText(['key', 'value', 'encoding', ...extraColumns(options)], options.format);

const extraColumns = ({
  withRevisions,
  withSiblings,
}: Pick<ExportOptions, 'withRevisions' | 'withSiblings'>): readonly string[] => [
  ...(withSiblings ? ['siblings'] : []),
  'expiresAtMs',
  ...(withRevisions ? ['revision'] : []),
  exportMarkerField,
];

/**
 * Every header row that an export can write, joined with commas. A file with such a header uses CSV quoting, even if it
 * is tab-separated.
 */
export const exportHeaderRows: ReadonlySet<string> = new Set(
  [false, true].flatMap((withRevisions) =>
    [false, true].map((withSiblings) =>
      ['key', 'value', 'encoding', ...extraColumns({ withRevisions, withSiblings })].join(),
    ),
  ),
);

const tsvDialect = { delimiter: '\t', needsQuotes: /["\t\r\n]/ };
const csvDialect = { delimiter: ',', needsQuotes: /[",\r\n]/ };

/** Quotes as RFC 4180 does, and only where it is needed. */
function rowText(cells: readonly string[], format: ExportFormat): string {
  const { delimiter, needsQuotes } = format === 'tsv' ? tsvDialect : csvDialect;
  return `${cells.map((cell) => (needsQuotes.test(cell) ? `"${cell.replaceAll('"', '""')}"` : cell)).join(delimiter)}\n`;
}

export const recordText = (record: ExportedRecord, position: RecordPosition, options: ExportOptions): string =>
  options.format === 'ndjson' ? ndjsonLineOf(record, position, options) : tableRowOf(record, position, options);

/** Anything but printable ASCII that JSON has as it is. */
const needsEscaping = /[^ !#-[\]-~]/;

/** With the encoding `utf8`, bytes that are not valid UTF-8 go into `keyB64` or `valueB64`, as in the NATS API. */
function jsonField(name: 'key' | 'value', bytes: Buffer, encoding: Encoding): string {
  if (encoding === 'hex') return `"${name}":"${bytes.toString('hex')}"`;
  if (encoding === 'utf8') {
    const text = bytes.toString();
    if (!needsEscaping.test(text)) return `"${name}":"${text}"`;
    if (isUtf8(bytes)) return `"${name}":${JSON.stringify(text)}`;
  }
  return `"${name}B64":"${bytes.toString('base64')}"`;
}

/** The text of a record for the rejects file. Records from a binary source are written as NDJSON. */
export function rejectsFileTextOf(record: ImportedRecord): string {
  const { key, keyInFile = key, value, siblings, expiresAtMs, source, mark } = record;
  // The `begin` marker is removed. Otherwise an import would refuse the rejects file as a truncated export.
  if (source !== undefined)
    return mark === 'begin' ? source.replace(/,"export":"begin"(?=\}$)|(?<=[,\t])begin$/, '') : source;
  const ttlMs = neverExpires(record) ? -1 : undefined;
  const extraFields = JSON.stringify({ siblings: siblings?.map(toJsonBytes), expiresAtMs, ttlMs }).slice(1);
  return `{${jsonField('key', keyInFile, 'utf8')},${jsonField('value', value, 'utf8')}${extraFields === '}' ? '' : ','}${extraFields}`;
}

function ndjsonLineOf(record: ExportedRecord, position: RecordPosition, options: ExportOptions): string {
  const { key, value, siblings, revision } = record;
  const { keyEncoding, valueEncoding } = options;
  const expiresAtMs = record.memberExpiries ?? record.expiresAtMs;
  const mark = exportMarkerOf(position);
  let line = `{${jsonField('key', key, keyEncoding)},${jsonField('value', value, valueEncoding)}`;
  if (keyEncoding === 'hex' || valueEncoding === 'hex') line += `,"encoding":"${keyEncoding}/${valueEncoding}"`;
  if (siblings !== undefined) line += `,"siblings":${JSON.stringify(siblings.map(toJsonBytes))}`;
  if (expiresAtMs !== undefined) line += `,"expiresAtMs":${JSON.stringify(expiresAtMs)}`;
  else if (options.hasBucketTtl === true) line += ',"ttlMs":-1';
  if (options.withRevisions) line += `,"revision":${revision}`;
  return mark === '' ? `${line}}\n` : `${line},"${exportMarkerField}":"${mark}"}\n`;
}

function tableRowOf(record: ExportedRecord, position: RecordPosition, options: ExportOptions): string {
  const { key, value, siblings, revision, expiresAtMs, memberExpiries } = record;
  const { keyEncoding, valueEncoding, withRevisions, withSiblings, format } = options;
  if (siblings !== undefined && !withSiblings) {
    throw new RingraftError(
      'BUSY',
      "a key has siblings, but the table has no column for them because the bucket's settings could not be read. Run the export again",
    );
  }
  const isUtf8Requested = keyEncoding === 'utf8' && valueEncoding === 'utf8';
  const areValidUtf8 = isUtf8Requested && isUtf8(key) && isUtf8(value);
  const isBinary = isUtf8Requested && !areValidUtf8;
  const [keyCell, keyCellEncoding] = cellOf(key, isBinary ? 'base64' : losslessEncoding(key, keyEncoding), options);
  const [valueCell, valueCellEncoding] = cellOf(
    value,
    isBinary ? 'base64' : losslessEncoding(value, valueEncoding),
    options,
  );
  const mayBeText = (text: string): boolean => options.isBare === true || !isFormula(text);
  const cells = [
    keyCell,
    valueCell,
    keyCellEncoding === valueCellEncoding ? keyCellEncoding : `${keyCellEncoding}/${valueCellEncoding}`,
    ...(withSiblings ? [siblings === undefined ? '' : siblingsText(siblings, mayBeText)] : []),
    memberExpiries === undefined ? String(expiresAtMs ?? '') : expiriesText(memberExpiries),
    ...(withRevisions ? [String(revision)] : []),
    exportMarkerOf(position),
  ];
  return rowText(cells, format);
}

/**
 * Encodes a cell that looks like a formula; the row's `encoding` column names the encoding. The usual defence, a
 * leading apostrophe, would become part of the value when the file is imported. Base64 of binary data
 * can itself begin with a plus sign, so it falls back to hex.
 */
function cellOf(bytes: Buffer, encoding: Encoding, options: ExportOptions): readonly [string, Encoding] {
  const text = bytes.toString(encoding);
  if (options.isBare === true || !isFormula(text)) return [text, encoding];
  options.onFormula?.();
  const fallbackEncoding = encoding === 'utf8' ? 'base64' : 'hex';
  return [bytes.toString(fallbackEncoding), fallbackEncoding];
}

/** Decodes the formula cells of an exported row, which gives the row as `--bare` writes it. */
export function decodeFormulaCells<Cell extends string | null>(cells: readonly Cell[]): readonly (Cell | string)[] {
  const [keyCellEncoding = '', valueCellEncoding = keyCellEncoding] = (cells[2] ?? '').split('/');
  const decodeFormula = (cell: Cell, encoding: string): readonly [Cell | string, string] => {
    if (encoding !== 'base64') return [cell, encoding];
    const bytes = Buffer.from(cell ?? '', encoding);
    const isEncodedFormula = bytes.toString(encoding) === cell && isUtf8(bytes) && isFormula(bytes.toString());
    return isEncodedFormula ? [bytes.toString(), 'utf8'] : [cell, encoding];
  };
  const [key, keyEncoding] = decodeFormula(cells[0] as Cell, keyCellEncoding);
  const [value, valueEncoding] = decodeFormula(cells[1] as Cell, valueCellEncoding);
  return [
    key,
    value,
    keyEncoding === valueEncoding ? keyEncoding : `${keyEncoding}/${valueEncoding}`,
    ...cells.slice(3),
  ];
}

/** Falls back to base64 for bytes that are not valid UTF-8. */
const losslessEncoding = (bytes: Buffer, encoding: Encoding): Encoding =>
  encoding === 'utf8' && !isUtf8(bytes) ? 'base64' : encoding;
