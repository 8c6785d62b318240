/**
 * Detects whether a tab-separated file uses CSV quoting. Databases and public data sets write quotation marks as plain
 * text: `27" monitor`, `"Heroes"`, JSON. Spreadsheets and CSV libraries quote as in CSV. The file is read literally
 * unless its rows show CSV quoting.
 */
import { parseRowAt, type SplitRow, type TextSlice } from './table-rows.js';

/** The quoting that a row suggests. `either` means that both readings work, with different results. */
type QuotingVerdict = 'csv' | 'none' | 'either';

/** The number of rows with each verdict, and the number of lines examined. */
export type QuotingEvidence = Readonly<Record<QuotingVerdict | 'lines', number>>;

const literalTabs = { delimiter: '\t', quoting: 'none' } as const;
const quotedTabs = { delimiter: '\t', quoting: 'csv' } as const;

/**
 * A convention for quoting cells that need no quoting. A program applies it to every row, so it is evidence of CSV
 * quoting only if all rows follow it. `fits` gets a cell's raw text.
 */
export type QuotingStyle = {
  readonly fits: (cell: string) => boolean;
  readonly minQuotedCells: number;
};

const isQuoted = (cell: string): boolean => cell.startsWith('"');

/**
 * The style that quotes every cell, or every cell but numbers and NULL. It needs two quoted cells in a row, because a
 * single one may be a title or a JSON string.
 */
const quoteAllTextStyle: QuotingStyle = {
  fits: (cell) => isQuoted(cell) || /^(|[+-]?[\d.]+(e[+-]?\d+)?|\\N|NULL|NA|true|false)$/i.test(cell),
  minQuotedCells: 2,
};

/**
 * Excel quotes cells that contain a comma. See "Text (Tab delimited)" in Microsoft's "Excel formatting and features
 * that are not transferred to other file formats".
 */
const quoteCommasStyle: QuotingStyle = { fits: (cell) => isQuoted(cell) === cell.includes(','), minQuotedCells: 1 };

/**
 * Returns the styles that are possible, given the start of the file. Excel, unlike the databases, ends its lines in
 * CRLF or CR.
 */
export const possibleStyles = (text: string): readonly QuotingStyle[] =>
  /[\r\n]/.exec(text)?.[0] === '\r' ? [quoteAllTextStyle, quoteCommasStyle] : [quoteAllTextStyle];

/** The styles that remain possible after a row. */
export const stylesFittingRow = (styles: readonly QuotingStyle[], { cells }: SplitRow): readonly QuotingStyle[] =>
  styles.length === 0 ? styles : styles.filter(({ fits }) => cells.every((cell) => fits(cell ?? '')));

/**
 * Collects the verdicts of the rows that begin between `from` and `to`, in a table of `width` columns whose earlier
 * rows fit `earlierStyles`.
 */
export function quotingEvidence(
  text: string,
  from: number,
  to: number,
  width: number,
  earlierStyles: readonly QuotingStyle[],
): QuotingEvidence {
  const source: TextSlice = { text, isLast: true };
  const evidence = { csv: 0, none: 0, either: 0, lines: 0 };
  let [styles, maxQuotedCells] = [earlierStyles, 0];
  for (let offset = from; offset < Math.min(to, text.length);) {
    const literalRow = parseRowAt(source, offset, literalTabs) as SplitRow;
    let row = literalRow;
    if (text.slice(offset, literalRow.end).includes('"')) {
      const quotedRow = parseRowAt(source, offset, quotedTabs) as SplitRow;
      const verdict = quotingVerdictOf(text.slice(offset, quotedRow.end), literalRow, quotedRow, width);
      evidence[verdict]++;
      if (verdict !== 'none') row = quotedRow;
      // A consistent quoting style is too weak as evidence to justify joining lines that may be separate rows.
      if (verdict === 'either' && quotedRow.lines > 1) styles = [];
      maxQuotedCells = Math.max(maxQuotedCells, row.quotedCells ?? 0);
    }
    styles = stylesFittingRow(styles, literalRow);
    offset = row.next;
    evidence.lines += row.lines;
  }
  const hasStyle = evidence.none === 0 && styles.some(({ minQuotedCells }) => maxQuotedCells >= minQuotedCells);
  return hasStyle ? { ...evidence, csv: evidence.csv + evidence.either, either: 0 } : evidence;
}

function quotingVerdictOf(row: string, literalRow: SplitRow, quotedRow: SplitRow, width: number): QuotingVerdict {
  if (quotedRow.fault !== undefined || quotedRow.hasBareQuote === true) return 'none';
  if (quotedRow.lines > 1) {
    if (quotedRow.cells.length > width) return 'none';
    return mayBeSeveralRows(row, width) ? 'either' : 'csv';
  }
  if (quotedRow.cells.length < literalRow.cells.length) return literalRow.cells.length === width ? 'none' : 'csv';
  return quotedRow.cells.some((cell) => cell?.includes('"')) ? 'csv' : 'either';
}

/**
 * Whether a multi-line quoted row may really be several literal rows: `"Heroes` in one row and `12"` in a later one
 * look like one quoted cell. In that case the first and last lines both have all columns or, if rows can be short,
 * every line has several cells and one has all columns.
 */
function mayBeSeveralRows(text: string, width: number): boolean {
  const lines = text.split(/[\r\n]+/);
  const widths = lines.map((line) => line.split('\t').length);
  if (widths[0] === width && widths.at(-1) === width) return true;
  return widths.includes(width) && lines.every((line) => line.indexOf('\t') > 0);
}
