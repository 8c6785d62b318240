/**
 * Detects the layout of a table from its first lines: the delimiter, the header row, and the titles and comments above
 * that.
 *
 * Invariant: a line that may be a data row is never skipped. Instead the import stops and names the option that
 * resolves the ambiguity.
 */
import { highest, isRingraftError, RingraftError } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import type { RequestedTypes } from './column-types.js';
import { atLine, quoted } from './record.js';
import { lineAt, type Quoting, rowAt, type SplitRow, type Text } from './table-rows.js';
import type { TextWindow } from './text-window.js';

/** The user's options for a table. An undefined option is detected from the file. */
export type TableOptions = {
  readonly delimiter?: string | undefined;
  readonly quoting?: Quoting | undefined;
  readonly hasHeading?: boolean | undefined;
  /** The column names. If given, the file is assumed to have no header, unless `hasHeading` is true. */
  readonly columns?: readonly string[] | undefined;
  readonly skipLines?: number | undefined;
  /** The last line that is read. */
  readonly toLine?: number | undefined;
  /** The text with which comment lines begin. */
  readonly comment?: string | undefined;
  readonly types?: RequestedTypes | undefined;
  readonly hasDecimalComma?: true | undefined;
};

type Wanted = { readonly key?: string | undefined; readonly value?: string | undefined };
export type LayoutOptions = TableOptions & Wanted & { readonly note: (text: string) => void };

/** A row near the top, split at the delimiter that suits it best. */
export type TopRow = SplitRow & {
  readonly from: number;
  readonly line: number;
  readonly source: string;
  readonly delimiter: string;
  /** The row's cells, trimmed. */
  readonly names: readonly string[];
  /** Whether the row begins with the text of `--comment`. */
  readonly hasCommentMark: boolean;
};

export type Layout = {
  readonly delimiter: string;
  readonly heading: TopRow | undefined;
  /** Excel's `sep=;` line with its line ending, or an empty string. */
  readonly delimiterLine: string;
  /** The column names, or the column numbers if there are no names. */
  readonly names: readonly string[];
  /** Whether `#` comments precede the table. Only then are comments recognized between its rows. */
  readonly hasComments: boolean;
  /** Whether `--skip-lines` skipped a `#` comment. Later ones are then recognized if they cannot be rows. */
  readonly hasSkippedComments: boolean;
  /** The first rows of the file, including titles, comments and the header. */
  readonly topRows: readonly TopRow[];
};

const delimiters = [',', ';', '\t', '|'] as const;
/** Excel's line before the header that declares the delimiter. */
const declaredDelimiter = /^sep=(.)(\r\n|\n|\r)/;
/**
 * The maximum length of the header. It allows thousands of columns, but keeps the cells of an endless line from filling
 * the memory.
 */
const maxHeadingLength = 1024 * 1024;
const minTopLength = 32 * 1024;
const maxTopRows = 1000;
/** The maximum number of title lines above the header, not counting comments. More are probably another table. */
const maxTitleRows = 10;

const plain = (name: string): string => name.trim().toLowerCase();
const withoutQuoted = (text: string): string => text.replace(/"[^"]*"/g, '');
export const isComment = ({ source, hasCommentMark }: TopRow): boolean =>
  hasCommentMark || /^"?\s*(#|\/\/|--\s|%)/.test(source);
const filledCells = ({ names }: TopRow): number => names.filter((name) => name !== '').length;
const isNextTo = (upper: TopRow, lower: TopRow): boolean => upper.line + upper.lines === lower.line;
export const namedWidth = ({ names }: TopRow): number => names.findLastIndex((name) => name !== '') + 1;
export const isPosition = (name: string | undefined): boolean => name !== undefined && /^[1-9]\d*$/.test(name);

/** Finds a column by name. The header can itself be written as a comment: `#id,name`. */
export const indexOfColumn = (names: readonly string[], wanted: string): number =>
  names.findIndex(
    (name, at) => plain(name) === plain(wanted) || (at === 0 && plain(name.replace(/^#+/, '')) === plain(wanted)),
  );

export function hasWantedColumns(names: readonly string[], { key, value }: Wanted): boolean {
  const has = (name: string): boolean => indexOfColumn(names, name) >= 0;
  if (key === undefined) return (has('key') || has('keyB64')) && (has('value') || has('valueB64'));
  return has(key) && (value === undefined || has(value));
}

/** Leaves the window at the first data row. Returns undefined if the file has no rows. */
export async function readLayout(window: TextWindow, given: LayoutOptions): Promise<Layout | undefined> {
  const hasSkippedComments = await skipLines(window, given.skipLines ?? 0);
  await window.lookAhead(minTopLength);
  const [delimiterLine = '', told] = declaredDelimiter.exec(window.text.slice(window.at, window.at + 7)) ?? [];
  if (told !== undefined) window.consume({ next: window.at + delimiterLine.length, lines: 1 });
  const options = { ...given, delimiter: given.delimiter ?? told };
  let rows = topRows(window, options);
  if (!window.isLast && rows.every(isComment)) {
    await window.lookAhead(maxHeadingLength / 2);
    rows = topRows(window, options);
  }
  if (rows.length === 0) {
    window.throwIfUnreadable();
    if (window.isLast && window.length <= maxHeadingLength) return undefined;
    throw atLine(
      window.line,
      `no header found in the first ${maxHeadingLength / 1024 / 1024} MiB. Check that the file has line breaks`,
    );
  }
  const hasHeading = options.hasHeading ?? options.columns === undefined;
  if (!hasHeading && options.delimiter === undefined) {
    rows = topRows(window, { ...options, delimiter: delimiterOfData(rows) });
    if (rows.length === 0) return undefined;
  }
  const first = hasHeading ? headingAmong(rows, options) : firstDataRow(rows, options);
  if (!hasHeading && options.skipLines === undefined) refuseIfTitle(first, rows);
  const above = rows.indexOf(first);
  const [{ source }] = rows as [TopRow];
  if (above > 0) {
    options.note(
      `skipped ${counted(above, 'title or comment line')} above line ${first.line}, starting with ${quoted(source)}`,
    );
  }
  window.line = first.line;
  window.consume(hasHeading ? first : { next: first.from, lines: 0 });
  const numbers = () => Array.from({ length: usualWidth(rows.slice(above)) }, (_, at) => String(at + 1));
  const names = options.columns ?? (hasHeading ? first.names : numbers());
  const hasComments = rows.slice(0, above).some((row) => row.source.startsWith('#'));
  return {
    hasComments,
    hasSkippedComments,
    delimiter: first.delimiter,
    heading: hasHeading ? first : undefined,
    delimiterLine,
    names,
    topRows: rows,
  };
}

/** Returns whether one of the lines is a `#` comment. */
async function skipLines(window: TextWindow, count: number): Promise<boolean> {
  let hasComments = false;
  while (window.line <= count) {
    if (window.isLast && window.length === 0) {
      throw new RingraftError(
        'BAD_REQUEST',
        `--skip-lines ${count} is too high: the file has ${counted(window.line - 1, 'line')}`,
      );
    }
    const line = window.length === 0 ? undefined : lineAt(window, window.at);
    hasComments ||= window.text.startsWith('#', window.at);
    if (line !== undefined) window.consume(line);
    else if (window.length > maxHeadingLength)
      throw atLine(window.line, 'the line is too long for --skip-lines. Check that the file has line breaks');
    else await window.extend();
  }
  return hasComments;
}

/** The first rows that are not blank. */
function topRows(window: TextWindow, options: LayoutOptions): readonly TopRow[] {
  const rows: TopRow[] = [];
  let { at, line } = window;
  while (rows.length < maxTopRows && at < window.text.length && at - window.at < maxHeadingLength) {
    if (rows.length > 0 && line > (options.toLine ?? line)) break;
    const row = topRow(window, at, line, options);
    if (row === undefined) break;
    if (filledCells(row) > 0) rows.push(row);
    at = row.next;
    line += row.lines;
  }
  return rows;
}

/** Splits a row at the delimiter that yields the wanted columns, or else at the most frequent one outside quotes. */
function topRow(text: Text, from: number, line: number, options: LayoutOptions): TopRow | undefined {
  const firstLine = lineAt(text, from);
  if (firstLine === undefined || firstLine.end - from > maxHeadingLength) return undefined;
  const hasCommentMark = options.comment !== undefined && text.text.startsWith(options.comment, from);
  const split = (delimiter: string): TopRow => {
    const parsed = rowAt(text, from, { delimiter, quoting: options.quoting ?? 'csv' });
    const isUsable = parsed !== undefined && parsed.fault === undefined;
    const row = isUsable ? parsed : (rowAt(text, from, { delimiter, quoting: 'none' }) as SplitRow);
    const names = row.cells.map((cell) => (cell ?? '').trim());
    return {
      ...row,
      fault: parsed?.fault,
      from,
      line,
      source: text.text.slice(from, row.end),
      delimiter,
      names,
      hasCommentMark,
    };
  };
  if (options.delimiter !== undefined) return split(options.delimiter);
  const unquoted = withoutQuoted(text.text.slice(from, firstLine.end));
  const counts = delimiters.map((delimiter) => unquoted.split(delimiter).length);
  // In a data row a tab wins: data often contains commas, but seldom tabs.
  const isData = options.hasHeading === false || (options.hasHeading === undefined && options.columns !== undefined);
  const usual = split(
    isData && unquoted.includes('\t') ? '\t' : (delimiters[counts.indexOf(highest(counts))] as string),
  );
  if (isData || hasWantedColumns(usual.names, options)) return usual;
  const others = delimiters.filter((delimiter, at) => delimiter !== usual.delimiter && counts[at] !== 1).map(split);
  return others.find(({ names }) => hasWantedColumns(names, options)) ?? usual;
}

/**
 * Returns the delimiter that gives the most rows the same number of cells. One row is not enough: `a;1,5` has a decimal
 * comma.
 */
function delimiterOfData(rows: readonly TopRow[]): string {
  const data = rows.every(isComment) ? rows : rows.filter((row) => !isComment(row));
  const [first] = data as [TopRow];
  if (first.delimiter === '\t') return '\t';
  const texts = data.map(({ source }) => withoutQuoted(source));
  const scores = delimiters.map((delimiter) => {
    const widths = texts.map((text) => text.split(delimiter).length).filter((width) => width > 1);
    return 2 * widths.length > texts.length ? (mostFrequent(widths)?.count ?? 0) : 0;
  });
  const top = highest(scores);
  const [best = first.delimiter, rival] = delimiters.filter((_, at) => top > 0 && scores[at] === top);
  if (rival === undefined) return best;
  const both = `${JSON.stringify(best)} or ${JSON.stringify(rival)}`;
  throw atLine(first.line, `the delimiter in ${quoted(first.source)} may be ${both}. Choose one with --delimiter`);
}

function headingAmong(rows: readonly TopRow[], options: LayoutOptions): TopRow {
  const likeliest = rows.find((row) => !isComment(row) && filledCells(row) > 1) ?? (rows[0] as TopRow);
  const matching = rows.filter(({ names }) => hasWantedColumns(names, options));
  const isByPosition = isPosition(options.key) && (options.value === undefined || isPosition(options.value));
  if (isByPosition && options.hasHeading === undefined) refuseIfData(likeliest, options);
  if (options.hasHeading === true && (isByPosition || options.columns !== undefined)) {
    return options.skipLines === undefined ? unambiguous(checked(likeliest, rows), rows) : (rows[0] as TopRow);
  }
  if (isByPosition) return checked(likeliest, rows);
  const [first] = matching;
  if (first === undefined) return likeliest;
  // A comment, a title or a data row can contain the wanted column names too. So if the first match cannot be the
  // header, prefer the likeliest row, provided that it also matches.
  return checked(matching.includes(likeliest) && !headsTable(first, rows) ? likeliest : first, rows);
}

/** Whether an import with these options takes `header` for the header. */
export function findsHeader(header: TopRow, rows: readonly TopRow[], options: TableOptions & Wanted): boolean {
  try {
    return headingAmong(rows, { ...options, note: () => {} }) === header;
  } catch (error) {
    if (isRingraftError(error)) return false;
    throw error;
  }
}

/**
 * Whether a row can be the header: it is not a prose comment, and most rows from it on have the same number of cells.
 */
function headsTable(row: TopRow, rows: readonly TopRow[]): boolean {
  const table = rows.slice(rows.indexOf(row));
  const fitting = table.filter(({ cells }) => cells.length === row.cells.length);
  return !/^"?(#+|\/\/|--) /.test(row.source) && 2 * fitting.length > table.length;
}

/**
 * Throws if the row may be data. `--key 1` can mean a column named 1, or the first column of a file with or without a
 * header.
 */
function refuseIfData(row: TopRow, options: LayoutOptions): void {
  const { names } = row;
  const mayBeFirstId = names[Number(options.key) - 1] === options.key && names.some((name) => /\D/.test(name));
  if (!hasWantedColumns(names, options) || mayBeFirstId) {
    throw atLine(row.line, `${quoted(row.source)} may be a header or a row. Add --header or --no-header`);
  }
  if (Number(options.key) > names.length) return;
  options.note(
    `the keys come from the column named ${options.key} in line ${row.line}. If that line is a row, use --no-header`,
  );
}

/** Whether a blank line follows the row, in a file that is not double-spaced throughout. */
export function standsApart(row: TopRow, rows: readonly TopRow[]): boolean {
  const [below, ...later] = rows.slice(rows.indexOf(row) + 1);
  if (below === undefined || isNextTo(row, below)) return false;
  return later.length === 0 || later.some((next, at) => isNextTo(later[at - 1] ?? below, next));
}

export function mayBeTitle(row: TopRow, { delimiter, source }: TopRow): boolean {
  if (filledCells(row) === 1 || row.names[0]?.endsWith(':') === true) return true;
  const isProse = withoutQuoted(row.source).includes(`${delimiter} `) && !source.includes(`${delimiter} `);
  return isProse || row.delimiter !== delimiter;
}

/**
 * Throws unless the header is unambiguous, for cases where no column name confirms it. Mistaking a title for the header
 * would store the real header as data; mistaking a data row for it would lose that row.
 */
function unambiguous(heading: TopRow, rows: readonly TopRow[]): TopRow {
  const at = rows.indexOf(heading);
  const [above, below] = [rows[at - 1], rows[at + 1]];
  const doubt = (upper: TopRow, lower: TopRow): RingraftError => {
    const choices = [upper, lower].map(({ line, source }) => `--skip-lines ${line - 1} for ${quoted(source)}`);
    return atLine(upper.line, `cannot tell which line is the header. Use ${choices.join(', or ')}`);
  };
  if (above !== undefined && isNextTo(above, heading) && namedWidth(above) >= namedWidth(heading)) {
    if (above.delimiter === heading.delimiter || filledCells(above) === 1) throw doubt(above, heading);
  }
  if (below === undefined) {
    // In a table of one column, the last row can be the only line with a delimiter.
    const top = rows.find((row) => !isComment(row)) ?? heading;
    if (top !== heading) throw doubt(top, heading);
    return heading;
  }
  if (standsApart(heading, rows)) {
    throw doubt(heading, rows.slice(at + 1).find((row) => !standsApart(row, rows)) ?? below);
  }
  // A row with decimal commas can seem to have another delimiter.
  const sharesDelimiter = withoutQuoted(below.source).includes(heading.delimiter);
  const isTitle =
    filledCells(heading) > 1 &&
    mayBeTitle(heading, sharesDelimiter ? { ...below, delimiter: heading.delimiter } : below);
  const isNarrow = below.delimiter === heading.delimiter && namedWidth(heading) < namedWidth(below);
  if (isTitle || isNarrow) throw doubt(heading, below);
  return heading;
}

function checked(heading: TopRow, rows: readonly TopRow[]): TopRow {
  const { line } = heading;
  const above = rows.slice(0, rows.indexOf(heading)).filter((row) => !isComment(row));
  // Statistical offices write pairs such as `"Last updated","2024-06-28"`, and then a blank line, above a wider table.
  const last = above.at(-1);
  const isDetail = (row: TopRow): boolean =>
    last !== undefined && standsApart(last, rows) && namedWidth(row) === 2 && namedWidth(heading) > 2;
  const data = above.find((row, at) => !(mayBeTitle(row, heading) || isDetail(row)) || at >= maxTitleRows);
  if (data === undefined) return heading;
  const fix = `Use --skip-lines ${line - 1} to skip the lines above it, or --no-header to import all lines`;
  throw atLine(data.line, `${quoted(data.source)} may be a row, but the header seems to be in line ${line}. ${fix}`);
}

function refuseIfTitle(row: TopRow, rows: readonly TopRow[]): void {
  const below = rows[rows.indexOf(row) + 1];
  if (below === undefined || !standsApart(row, rows) || !mayBeTitle(row, below)) return;
  const fix = `Use --skip-lines ${below.line - 1} to skip it, or --skip-lines ${row.line - 1} to import it`;
  throw atLine(row.line, `${quoted(row.source)} may be a title or a row. ${fix}`);
}

/** In a file without a header, only comments are skipped. `#ff0000,red` is a row, and `# of items,12` may be one. */
function firstDataRow(rows: readonly TopRow[], { skipLines }: TableOptions): TopRow {
  const [first] = rows as [TopRow];
  const data = rows.find((row) => !isComment(row));
  if (data === undefined) return first;
  const isProse = ({ source }: TopRow): boolean => /^(#+|\/\/|--|%+) /.test(source);
  const hasNumber = ({ cells }: TopRow): boolean => cells.some((cell) => /^-?\d[\d.,]*$/.test(cell ?? ''));
  const mayBeData = (row: TopRow): boolean =>
    !row.hasCommentMark && row.cells.length === data.cells.length && (!isProse(row) || hasNumber(row));
  const found = rows.find((row) => row === data || mayBeData(row)) as TopRow;
  if (found === data || (found === first && (skipLines !== undefined || !isProse(found)))) return found;
  const fix = `Use --skip-lines ${data.line - 1} to skip the comments, or --skip-lines ${found.line - 1} to import it`;
  throw atLine(found.line, `${quoted(found.source)} may be a comment or a row. ${fix}`);
}

/** On a tie, returns the number that occurs first. */
function mostFrequent(numbers: readonly number[]): { readonly value: number; readonly count: number } | undefined {
  const counts = new Map<number, number>();
  for (const value of numbers) counts.set(value, (counts.get(value) ?? 0) + 1);
  const top = highest([...counts.values()]);
  return [...counts].map(([value, count]) => ({ value, count })).find(({ count }) => count === top);
}

export const usualWidth = (rows: readonly TopRow[]): number =>
  mostFrequent(rows.map(({ cells }) => cells.length))?.value ?? 0;
