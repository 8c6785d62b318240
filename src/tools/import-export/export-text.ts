/**
 * Records as the text that an import reads back. The first one says `"export":"begin"` and the last one `"export":"end 171075"`, with the
 * number of records: what is complete can be told from the file, and one that was cut off as well.
 */
import { isUtf8 } from 'node:buffer';
import { stringify } from 'csv-stringify/sync';
import { type MemberExpiries, RingraftError, shownBytes } from '../../base/index.js';
import type { Encoding } from '../../base/text/index.js';
import { exportMark } from './fields.js';
import { isFormula } from './formulas.js';
import { expiriesText } from './member-expiries.js';
import type { ImportedRecord } from './record.js';
import { siblingsText } from './siblings.js';

export const exportFormats = ['ndjson', 'csv', 'tsv'] as const;
export type ExportFormat = (typeof exportFormats)[number];

export type ExportedRecord = {
  readonly key: Buffer;
  readonly value: Buffer;
  readonly revision: number;
  readonly siblings?: readonly Buffer[] | undefined;
  readonly expiresAtMs?: number | undefined;
  /** Written in the place of `expiresAtMs`, so that a table has the same columns with and without them. */
  readonly memberExpiries?: MemberExpiries | undefined;
};

export type ExportOptions = {
  readonly format: ExportFormat;
  readonly withRevisions: boolean;
  /** Tables have a column for values that stand side by side. */
  readonly withSiblings: boolean;
  readonly keyEncoding: Encoding;
  readonly valueEncoding: Encoding;
  /** Tables hold text as it is, also where a spreadsheet would run it as a formula. */
  readonly isBare?: boolean;
  /** Called for each cell that is encoded only because of that. */
  readonly onFormula?: () => void;
};

/** Of a record: whether it is the first, and the number of all if it is the last. */
export type Place = { readonly isFirst: boolean; readonly total: number | undefined };

const markOf = ({ isFirst, total }: Place): string =>
  [...(isFirst ? ['begin'] : []), ...(total === undefined ? [] : [`end ${total}`])].join(', ');

/** What stands before the first record. */
export const headingOf = (options: ExportOptions): string =>
  options.format === 'ndjson' ? '' : rowText(['key', 'value', 'encoding', ...moreColumns(options)], options.format);

const moreColumns = ({
  withRevisions,
  withSiblings,
}: Pick<ExportOptions, 'withRevisions' | 'withSiblings'>): readonly string[] => [
  ...(withSiblings ? ['siblings'] : []),
  'expiresAtMs',
  ...(withRevisions ? ['revision'] : []),
  exportMark,
];

/** Every heading that an export writes, with commas. Such a file is quoted as CSV, also with tabs. */
export const exportHeadings: ReadonlySet<string> = new Set(
  [false, true].flatMap((withRevisions) =>
    [false, true].map((withSiblings) =>
      ['key', 'value', 'encoding', ...moreColumns({ withRevisions, withSiblings })].join(),
    ),
  ),
);

const rowText = (cells: readonly string[], format: ExportFormat): string =>
  stringify([cells], { delimiter: format === 'tsv' ? '\t' : ',' });

export const recordText = (record: ExportedRecord, place: Place, options: ExportOptions): string =>
  options.format === 'ndjson' ? lineOf(record, place, options) : rowOf(record, place, options);

/** Text where it is text, else base64, as the service API has it. */
function jsonField(name: 'key' | 'value', bytes: Buffer, encoding: Encoding): object {
  if (encoding === 'hex') return { [name]: bytes.toString('hex') };
  if (encoding === 'utf8' && isUtf8(bytes)) return { [name]: bytes.toString() };
  return { [`${name}B64`]: bytes.toString('base64') };
}

/** The text under which a record is put aside. A file that is no text gives NDJSON. */
export function sourceOf({ key, keyInFile = key, value, siblings, expiresAtMs, source, mark }: ImportedRecord): string {
  // With the mark of a first record, the file would be refused as an export that lacks its end.
  if (source !== undefined)
    return mark === 'begin' ? source.replace(/,"export":"begin"(?=\}$)|(?<=[,\t])begin$/, '') : source;
  return JSON.stringify({
    ...jsonField('key', keyInFile, 'utf8'),
    ...jsonField('value', value, 'utf8'),
    siblings: siblings?.map(shownBytes),
    expiresAtMs,
  });
}

function lineOf(record: ExportedRecord, place: Place, options: ExportOptions): string {
  const { key, value, siblings, revision } = record;
  const expiresAtMs = record.memberExpiries ?? record.expiresAtMs;
  const encodings = [options.keyEncoding, options.valueEncoding];
  const mark = markOf(place);
  const fields = {
    ...jsonField('key', key, options.keyEncoding),
    ...jsonField('value', value, options.valueEncoding),
    ...(encodings.includes('hex') ? { encoding: encodings.join('/') } : {}),
    ...(siblings === undefined ? {} : { siblings: siblings.map(shownBytes) }),
    ...(expiresAtMs === undefined ? {} : { expiresAtMs }),
    ...(options.withRevisions ? { revision } : {}),
    ...(mark === '' ? {} : { [exportMark]: mark }),
  };
  return `${JSON.stringify(fields)}\n`;
}

function rowOf(record: ExportedRecord, place: Place, options: ExportOptions): string {
  const { key, value, siblings, revision, expiresAtMs, memberExpiries } = record;
  const { keyEncoding, valueEncoding, withRevisions, withSiblings, format } = options;
  if (siblings !== undefined && !withSiblings) {
    throw new RingraftError('BUSY', 'nobody could say that the bucket holds several values a key: export it again');
  }
  const isPlain = keyEncoding === 'utf8' && valueEncoding === 'utf8';
  const areTexts = isPlain && isUtf8(key) && isUtf8(value);
  const isBinary = isPlain && !areTexts;
  const [keyCell, ofKey] = cellOf(key, isBinary ? 'base64' : safe(key, keyEncoding), options);
  const [valueCell, ofValue] = cellOf(value, isBinary ? 'base64' : safe(value, valueEncoding), options);
  const mayBeText = (text: string): boolean => options.isBare === true || !isFormula(text);
  const cells = [
    keyCell,
    valueCell,
    ofKey === ofValue ? ofKey : `${ofKey}/${ofValue}`,
    ...(withSiblings ? [siblings === undefined ? '' : siblingsText(siblings, mayBeText)] : []),
    memberExpiries === undefined ? String(expiresAtMs ?? '') : expiriesText(memberExpiries),
    ...(withRevisions ? [String(revision)] : []),
    markOf(place),
  ];
  return rowText(cells, format);
}

/**
 * A formula is written in an encoding that the row names. The usual apostrophe before it would become part of the value in the imports of
 * earlier releases. Base64 of binary data can itself begin with a plus sign; hex cannot.
 */
function cellOf(bytes: Buffer, encoding: Encoding, options: ExportOptions): readonly [string, Encoding] {
  const text = bytes.toString(encoding);
  if (options.isBare === true || !isFormula(text)) return [text, encoding];
  options.onFormula?.();
  const other = encoding === 'utf8' ? 'base64' : 'hex';
  return [bytes.toString(other), other];
}

/** The cells of an exported row as `--bare` writes them. */
export function withBareFormulas<Cell extends string | null>(cells: readonly Cell[]): readonly (Cell | string)[] {
  const [ofKey = '', ofValue = ofKey] = (cells[2] ?? '').split('/');
  const bare = (cell: Cell, encoding: string): readonly [Cell | string, string] => {
    if (encoding !== 'base64') return [cell, encoding];
    const bytes = Buffer.from(cell ?? '', encoding);
    const isEncodedFormula = bytes.toString(encoding) === cell && isUtf8(bytes) && isFormula(bytes.toString());
    return isEncodedFormula ? [bytes.toString(), 'utf8'] : [cell, encoding];
  };
  const [key, keyEncoding] = bare(cells[0] as Cell, ofKey);
  const [value, valueEncoding] = bare(cells[1] as Cell, ofValue);
  return [
    key,
    value,
    keyEncoding === valueEncoding ? keyEncoding : `${keyEncoding}/${valueEncoding}`,
    ...cells.slice(3),
  ];
}

/** Bytes that are no text are never written as if they were. */
const safe = (bytes: Buffer, encoding: Encoding): Encoding =>
  encoding === 'utf8' && !isUtf8(bytes) ? 'base64' : encoding;
