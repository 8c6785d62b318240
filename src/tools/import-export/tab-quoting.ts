/**
 * Detects whether a tab-separated file uses CSV quoting. Databases and public data sets write quotation marks as plain
 * text: `27" monitor`, `"Heroes"`, JSON. Spreadsheets and CSV libraries quote as in CSV. The file is read literally
 * unless its rows show CSV quoting.
 */
import { rowAt, type SplitRow, type Text } from './table-rows.js';

/** The quoting that a row suggests. `either` means that both readings work, with different results. */
type Verdict = 'csv' | 'none' | 'either';

/** The number of rows with each verdict, and the number of lines examined. */
export type Evidence = Readonly<Record<Verdict | 'lines', number>>;

const literalTabs = { delimiter: '\t', quoting: 'none' } as const;
const quotedTabs = { delimiter: '\t', quoting: 'csv' } as const;

/**
 * A convention for quoting cells that need no quoting. A program applies it to every row, so it is evidence of CSV
 * quoting only if all rows follow it. `fits` gets a cell's raw text.
 */
export type Style = {
  readonly fits: (cell: string) => boolean;
  readonly minQuotedCells: number;
};

const isQuoted = (cell: string): boolean => cell.startsWith('"');

/**
 * The style that quotes every cell, or every cell but numbers and NULL. It needs two quoted cells in a row, because a
 * single one may be a title or a JSON string.
 */
const allText: Style = {
  fits: (cell) => isQuoted(cell) || /^(|[+-]?[\d.]+(e[+-]?\d+)?|\\N|NULL|NA|true|false)$/i.test(cell),
  minQuotedCells: 2,
};

/**
 * Excel quotes cells that contain a comma. See "Text (Tab delimited)" in Microsoft's "Excel formatting and features
 * that are not transferred to other file formats".
 */
const cellsWithCommas: Style = { fits: (cell) => isQuoted(cell) === cell.includes(','), minQuotedCells: 1 };

/**
 * Returns the styles that are possible, given the start of the file. Excel, unlike the databases, ends its lines in
 * CRLF or CR.
 */
export const possibleStyles = (text: string): readonly Style[] =>
  /[\r\n]/.exec(text)?.[0] === '\r' ? [allText, cellsWithCommas] : [allText];

/** The styles that remain possible after a row. */
export const stylesAfter = (styles: readonly Style[], { cells }: SplitRow): readonly Style[] =>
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
  earlierStyles: readonly Style[],
): Evidence {
  const source: Text = { text, isLast: true };
  const evidence = { csv: 0, none: 0, either: 0, lines: 0 };
  let [styles, maxQuotedCells] = [earlierStyles, 0];
  for (let at = from; at < Math.min(to, text.length); ) {
    const literal = rowAt(source, at, literalTabs) as SplitRow;
    let row = literal;
    if (text.slice(at, literal.end).includes('"')) {
      const quoted = rowAt(source, at, quotedTabs) as SplitRow;
      const verdict = verdictOn(text.slice(at, quoted.end), literal, quoted, width);
      evidence[verdict]++;
      if (verdict !== 'none') row = quoted;
      // A consistent quoting style is too weak as evidence to justify joining lines that may be separate rows.
      if (verdict === 'either' && quoted.lines > 1) styles = [];
      maxQuotedCells = Math.max(maxQuotedCells, row.quotedCells ?? 0);
    }
    styles = stylesAfter(styles, literal);
    at = row.next;
    evidence.lines += row.lines;
  }
  const hasStyle = evidence.none === 0 && styles.some(({ minQuotedCells }) => maxQuotedCells >= minQuotedCells);
  return hasStyle ? { ...evidence, csv: evidence.csv + evidence.either, either: 0 } : evidence;
}

function verdictOn(row: string, literal: SplitRow, quoted: SplitRow, width: number): Verdict {
  if (quoted.fault !== undefined || quoted.hasBareQuote === true) return 'none';
  if (quoted.lines > 1) {
    if (quoted.cells.length > width) return 'none';
    return mayBeSeveralRows(row, width) ? 'either' : 'csv';
  }
  if (quoted.cells.length < literal.cells.length) return literal.cells.length === width ? 'none' : 'csv';
  return quoted.cells.some((cell) => cell?.includes('"')) ? 'csv' : 'either';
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
