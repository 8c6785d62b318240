/**
 * Detects the layout of a table from its first lines: the delimiter, the header row, and the titles and comments above
 * that.
 *
 * Invariant: a line that may be a data row is never skipped. Instead the import stops and names the option that
 * resolves the ambiguity.
 */
import { highest, isRingraftError, RingraftError } from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import { splitKeyColumns } from '../composite-key.js';
import type { TextWindow } from '../files/text-window.js';
import { errorAtLine, quotedExcerpt } from '../record-errors.js';
import type { RequestedTypes } from './column-types.js';
import { lineExtentAt, parseRowAt, type Quoting, type SplitRow, type TextSlice } from './table-rows.js';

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

type KeyValueColumns = { readonly key?: string | undefined; readonly value?: string | undefined };
export type LayoutOptions = TableOptions & KeyValueColumns & { readonly notify: (text: string) => void };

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

export type TableLayout = {
  readonly delimiter: string;
  readonly header: TopRow | undefined;
  /** Excel's `sep=;` line with its line ending, or an empty string. */
  readonly delimiterLine: string;
  /** The column names, or the column numbers if there are no names. */
  readonly names: readonly string[];
  /** Whether `#` comments precede the table. Only then are comments recognized between its rows. */
  readonly hasComments: boolean;
  /** Whether `--skip-lines` skipped a `#` comment. Later ones are then recognized if they cannot be rows. */
  readonly hasSkippedComments: boolean;
  /** The line of the header, or else of the first row. */
  readonly firstLine: number;
  /** The delimiter that an option or the file has declared. */
  readonly declaredDelimiter: string | undefined;
  /** The first rows of the file, including titles, comments and the header. */
  readonly topRows: readonly TopRow[];
};

const delimiters = [',', ';', '\t', '|'] as const;
/** Excel's line before the header that declares the delimiter. */
const delimiterLinePattern = /^sep=(.)(\r\n|\n|\r)/;
/**
 * The maximum length of the header. It allows thousands of columns, but keeps the cells of an endless line from filling
 * the memory.
 */
const maxHeaderSearchLength = 1024 * 1024;
const minLookAheadLength = 32 * 1024;
const maxTopRows = 1000;
/** The maximum number of title lines above the header, not counting comments. More are probably another table. */
const maxTitleRows = 10;

const normalizeName = (name: string): string => name.trim().toLowerCase();
const withoutQuoted = (text: string): string => text.replace(/"[^"]*"/g, '');
export const isComment = ({ source, hasCommentMark }: TopRow): boolean =>
  hasCommentMark || /^"?\s*(#|\/\/|--\s|%)/.test(source);
const filledCellCount = ({ names }: TopRow): number => names.filter((name) => name !== '').length;
const isDirectlyAbove = (upper: TopRow, lower: TopRow): boolean => upper.line + upper.lines === lower.line;
export const namedWidth = ({ names }: TopRow): number => names.findLastIndex((name) => name !== '') + 1;
export const isColumnNumber = (name: string | undefined): boolean => name !== undefined && /^[1-9]\d*$/.test(name);

/** Finds a column by name. The header can itself be written as a comment: `#id,name`. */
export const indexOfColumn = (names: readonly string[], requestedName: string): number =>
  names.findIndex(
    (name, index) =>
      normalizeName(name) === normalizeName(requestedName) ||
      (index === 0 && normalizeName(name.replace(/^#+/, '')) === normalizeName(requestedName)),
  );

export function hasRequiredColumns(names: readonly string[], { key, value }: KeyValueColumns): boolean {
  const has = (name: string): boolean => indexOfColumn(names, name) >= 0;
  if (key === undefined) return (has('key') || has('keyB64')) && (has('value') || has('valueB64'));
  return splitKeyColumns(key, has).every(has) && (value === undefined || has(value));
}

/** Leaves the window at the first data row. Returns undefined if the file has no rows. */
export async function readLayout(window: TextWindow, userOptions: LayoutOptions): Promise<TableLayout | undefined> {
  const hasSkippedComments = await skipLines(window, userOptions.skipLines ?? 0);
  await window.lookAhead(minLookAheadLength);
  const [delimiterLine = '', fileDelimiter] =
    delimiterLinePattern.exec(window.text.slice(window.offset, window.offset + 7)) ?? [];
  if (fileDelimiter !== undefined) window.consume({ next: window.offset + delimiterLine.length, lines: 1 });
  const options = { ...userOptions, delimiter: userOptions.delimiter ?? fileDelimiter };
  let rows = topRows(window, options);
  if (!window.isLast && rows.every(isComment)) {
    await window.lookAhead(maxHeaderSearchLength / 2);
    rows = topRows(window, options);
  }
  if (rows.length === 0) {
    window.throwIfUnreadable();
    if (window.isLast && window.length <= maxHeaderSearchLength) return undefined;
    throw errorAtLine(
      window.line,
      `no header found in the first ${maxHeaderSearchLength / 1024 / 1024} MiB. Check that the file has line breaks`,
    );
  }
  const hasHeader = options.hasHeading ?? options.columns === undefined;
  if (!hasHeader && options.delimiter === undefined) {
    rows = topRows(window, { ...options, delimiter: onlyDelimiterOf(rows) });
    if (rows.length === 0) return undefined;
  }
  const firstRow = hasHeader ? findHeader(rows, options) : firstDataRow(rows, options);
  if (!hasHeader && options.skipLines === undefined) refuseIfMayBeTitle(firstRow, rows);
  const skippedRowCount = rows.indexOf(firstRow);
  const [{ source }] = rows as [TopRow];
  if (skippedRowCount > 0) {
    options.notify(
      `skipped ${pluralize(skippedRowCount, 'title or comment line')} above line ${firstRow.line}, starting with ${quotedExcerpt(source)}`,
    );
  }
  window.line = firstRow.line;
  window.consume(hasHeader ? firstRow : { next: firstRow.from, lines: 0 });
  const columnNumbers = () =>
    Array.from({ length: mostCommonWidth(rows.slice(skippedRowCount)) }, (_, index) => String(index + 1));
  const names = options.columns ?? (hasHeader ? firstRow.names : columnNumbers());
  const hasComments = rows.slice(0, skippedRowCount).some((row) => row.source.startsWith('#'));
  return {
    hasComments,
    hasSkippedComments,
    delimiter: firstRow.delimiter,
    header: hasHeader ? firstRow : undefined,
    firstLine: firstRow.line,
    delimiterLine,
    declaredDelimiter: options.delimiter,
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
        `--skip-lines ${count} is too high: the file has ${pluralize(window.line - 1, 'line')}`,
      );
    }
    const line = window.length === 0 ? undefined : lineExtentAt(window, window.offset);
    hasComments ||= window.text.startsWith('#', window.offset);
    if (line !== undefined) window.consume(line);
    else if (window.length > maxHeaderSearchLength)
      throw errorAtLine(window.line, 'the line is too long for --skip-lines. Check that the file has line breaks');
    else await window.readMore();
  }
  return hasComments;
}

/** The first rows that are not blank. */
function topRows(window: TextWindow, options: LayoutOptions): readonly TopRow[] {
  const rows: TopRow[] = [];
  let { offset, line } = window;
  while (rows.length < maxTopRows && offset < window.text.length && offset - window.offset < maxHeaderSearchLength) {
    if (rows.length > 0 && line > (options.toLine ?? line)) break;
    const row = topRow(window, offset, line, options);
    if (row === undefined) break;
    if (filledCellCount(row) > 0) rows.push(row);
    offset = row.next;
    line += row.lines;
  }
  return rows;
}

/** Splits a row at the delimiter that yields the wanted columns, or else at the most frequent one outside quotes. */
export function topRow(
  text: TextSlice,
  from: number,
  line: number,
  options: TableOptions & KeyValueColumns,
): TopRow | undefined {
  const firstLine = lineExtentAt(text, from);
  if (firstLine === undefined || firstLine.end - from > maxHeaderSearchLength) return undefined;
  const hasCommentMark = options.comment !== undefined && text.text.startsWith(options.comment, from);
  const split = (delimiter: string): TopRow => {
    const parsed = parseRowAt(text, from, { delimiter, quoting: options.quoting ?? 'csv' });
    const isUsable = parsed !== undefined && parsed.fault === undefined;
    const row = isUsable ? parsed : (parseRowAt(text, from, { delimiter, quoting: 'none' }) as SplitRow);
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
  const defaultSplit = split(delimiters[counts.indexOf(highest(counts))] as string);
  if (hasRequiredColumns(defaultSplit.names, options)) return defaultSplit;
  const otherSplits = delimiters
    .filter((delimiter, index) => delimiter !== defaultSplit.delimiter && counts[index] !== 1)
    .map(split);
  return otherSplits.find(({ names }) => hasRequiredColumns(names, options)) ?? defaultSplit;
}

/**
 * Returns the delimiters that give the most rows the same number of cells. One row is not enough: `a;1,5` has a decimal
 * comma. A tab in the first row wins, because data often contains commas, but seldom tabs.
 */
export function likeliestDelimiters(rows: readonly TopRow[]): readonly string[] {
  const dataRows = rows.every(isComment) ? rows : rows.filter((row) => !isComment(row));
  const texts = dataRows.map(({ source }) => withoutQuoted(source));
  if (texts[0]?.includes('\t')) return ['\t'];
  const scores = delimiters.map((delimiter) => {
    const widths = texts.map((text) => text.split(delimiter).length).filter((width) => width > 1);
    return 2 * widths.length > texts.length ? (mostFrequent(widths)?.count ?? 0) : 0;
  });
  const topScore = highest(scores);
  if (topScore === 0) return [(dataRows[0] as TopRow).delimiter];
  return delimiters.filter((_, index) => scores[index] === topScore);
}

function onlyDelimiterOf(rows: readonly TopRow[]): string {
  const choices = likeliestDelimiters(rows);
  if (choices.length === 1) return choices[0] as string;
  const { line, source } = rows.find((row) => !isComment(row)) ?? (rows[0] as TopRow);
  const choicesText = choices.map((delimiter) => JSON.stringify(delimiter)).join(' or ');
  throw errorAtLine(
    line,
    `the delimiter in ${quotedExcerpt(source)} may be ${choicesText}. Choose one with --delimiter`,
  );
}

function findHeader(rows: readonly TopRow[], options: LayoutOptions): TopRow {
  const likeliestRow = rows.find((row) => !isComment(row) && filledCellCount(row) > 1) ?? (rows[0] as TopRow);
  const matchingRows = rows.filter(({ names }) => hasRequiredColumns(names, options));
  const { key = '', value } = options;
  const keyColumns = splitKeyColumns(key, (name) => isColumnNumber(name) || likeliestRow.names.includes(name));
  const isByPosition = keyColumns.every(isColumnNumber) && (value === undefined || isColumnNumber(value));
  if (isByPosition && options.hasHeading === undefined) refuseIfMayBeData(likeliestRow, keyColumns, options);
  if (options.hasHeading === true && (isByPosition || options.columns !== undefined)) {
    return options.skipLines === undefined
      ? requireUnambiguousHeader(requireOnlyTitlesAbove(likeliestRow, rows), rows)
      : (rows[0] as TopRow);
  }
  if (isByPosition) return requireOnlyTitlesAbove(likeliestRow, rows);
  const [first] = matchingRows;
  if (first === undefined) return likeliestRow;
  // A comment, a title or a data row can contain the wanted column names too. So if the first match cannot be the
  // header, prefer the likeliest row, provided that it also matches.
  return requireOnlyTitlesAbove(
    matchingRows.includes(likeliestRow) && !canBeHeader(first, rows) ? likeliestRow : first,
    rows,
  );
}

/** Whether an import with these options takes `header` for the header. */
export function wouldDetectHeader(
  header: TopRow,
  rows: readonly TopRow[],
  options: TableOptions & KeyValueColumns,
): boolean {
  try {
    return findHeader(rows, { ...options, notify: () => {} }).line === header.line;
  } catch (error) {
    if (isRingraftError(error)) return false;
    throw error;
  }
}

/**
 * Whether a row can be the header: it is not a prose comment, and most rows from it on have the same number of cells.
 */
function canBeHeader(row: TopRow, rows: readonly TopRow[]): boolean {
  const table = rows.slice(rows.indexOf(row));
  const sameWidthRows = table.filter(({ cells }) => cells.length === row.cells.length);
  return !/^"?(#+|\/\/|--) /.test(row.source) && 2 * sameWidthRows.length > table.length;
}

/**
 * Throws if the row may be data. `--key 1` can mean a column named 1, or the first column of a file with or without a
 * header.
 */
function refuseIfMayBeData(row: TopRow, keyColumns: readonly string[], options: LayoutOptions): void {
  const { names } = row;
  const mayBeFirstId =
    keyColumns.some((key) => names[Number(key) - 1] === key) && names.some((name) => /\D/.test(name));
  if (!hasRequiredColumns(names, options) || mayBeFirstId) {
    throw errorAtLine(row.line, `${quotedExcerpt(row.source)} may be a header or a row. Add --header or --no-header`);
  }
  if (keyColumns.every((key) => Number(key) > names.length)) return;
  options.notify(
    `the keys come from the column named ${options.key} in line ${row.line}. If that line is a row, use --no-header`,
  );
}

/** Whether a blank line follows the row, in a file that is not double-spaced throughout. */
export function isFollowedByBlank(row: TopRow, rows: readonly TopRow[]): boolean {
  const [rowBelow, ...laterRows] = rows.slice(rows.indexOf(row) + 1);
  if (rowBelow === undefined || isDirectlyAbove(row, rowBelow)) return false;
  return (
    laterRows.length === 0 || laterRows.some((next, index) => isDirectlyAbove(laterRows[index - 1] ?? rowBelow, next))
  );
}

export function mayBeTitle(row: TopRow, { delimiter, source }: TopRow): boolean {
  if (filledCellCount(row) === 1 || row.names[0]?.endsWith(':') === true) return true;
  const isProse = withoutQuoted(row.source).includes(`${delimiter} `) && !source.includes(`${delimiter} `);
  return isProse || row.delimiter !== delimiter;
}

/**
 * Throws unless the header is unambiguous, for cases where no column name confirms it. Mistaking a title for the header
 * would store the real header as data; mistaking a data row for it would lose that row.
 */
function requireUnambiguousHeader(header: TopRow, rows: readonly TopRow[]): TopRow {
  const index = rows.indexOf(header);
  const [rowAbove, rowBelow] = [rows[index - 1], rows[index + 1]];
  const ambiguityError = (upper: TopRow, lower: TopRow): RingraftError => {
    const choices = [upper, lower].map(({ line, source }) => `--skip-lines ${line - 1} for ${quotedExcerpt(source)}`);
    return errorAtLine(upper.line, `cannot tell which line is the header. Use ${choices.join(', or ')}`);
  };
  if (rowAbove !== undefined && isDirectlyAbove(rowAbove, header) && namedWidth(rowAbove) >= namedWidth(header)) {
    if (rowAbove.delimiter === header.delimiter || filledCellCount(rowAbove) === 1)
      throw ambiguityError(rowAbove, header);
  }
  if (rowBelow === undefined) {
    // In a table of one column, the last row can be the only line with a delimiter.
    const firstRow = rows.find((row) => !isComment(row)) ?? header;
    if (firstRow !== header) throw ambiguityError(firstRow, header);
    return header;
  }
  if (isFollowedByBlank(header, rows)) {
    throw ambiguityError(header, rows.slice(index + 1).find((row) => !isFollowedByBlank(row, rows)) ?? rowBelow);
  }
  // A row with decimal commas can seem to have another delimiter.
  const sharesDelimiter = withoutQuoted(rowBelow.source).includes(header.delimiter);
  const isTitle =
    filledCellCount(header) > 1 &&
    mayBeTitle(header, sharesDelimiter ? { ...rowBelow, delimiter: header.delimiter } : rowBelow);
  const isNarrow = rowBelow.delimiter === header.delimiter && namedWidth(header) < namedWidth(rowBelow);
  if (isTitle || isNarrow) throw ambiguityError(header, rowBelow);
  return header;
}

function requireOnlyTitlesAbove(header: TopRow, rows: readonly TopRow[]): TopRow {
  const { line } = header;
  const rowsAbove = rows.slice(0, rows.indexOf(header)).filter((row) => !isComment(row));
  // Statistical offices write pairs such as `"Last updated","2024-06-28"`, and then a blank line, above a wider table.
  const lastRowAbove = rowsAbove.at(-1);
  const isDetail = (row: TopRow): boolean =>
    lastRowAbove !== undefined &&
    isFollowedByBlank(lastRowAbove, rows) &&
    namedWidth(row) === 2 &&
    namedWidth(header) > 2;
  const dataRow = rowsAbove.find((row, index) => !(mayBeTitle(row, header) || isDetail(row)) || index >= maxTitleRows);
  if (dataRow === undefined) return header;
  const advice = `Use --skip-lines ${line - 1} to skip the lines above it, or --no-header to import all lines`;
  throw errorAtLine(
    dataRow.line,
    `${quotedExcerpt(dataRow.source)} may be a row, but the header seems to be in line ${line}. ${advice}`,
  );
}

function refuseIfMayBeTitle(row: TopRow, rows: readonly TopRow[]): void {
  const rowBelow = rows[rows.indexOf(row) + 1];
  if (rowBelow === undefined || !isFollowedByBlank(row, rows) || !mayBeTitle(row, rowBelow)) return;
  const advice = `Use --skip-lines ${rowBelow.line - 1} to skip it, or --skip-lines ${row.line - 1} to import it`;
  throw errorAtLine(row.line, `${quotedExcerpt(row.source)} may be a title or a row. ${advice}`);
}

/** In a file without a header, only comments are skipped. `#ff0000,red` is a row, and `# of items,12` may be one. */
function firstDataRow(rows: readonly TopRow[], { skipLines }: TableOptions): TopRow {
  const [first] = rows as [TopRow];
  const dataRow = rows.find((row) => !isComment(row));
  if (dataRow === undefined) return first;
  const isProse = ({ source }: TopRow): boolean => /^(#+|\/\/|--|%+) /.test(source);
  const hasNumber = ({ cells }: TopRow): boolean => cells.some((cell) => /^-?\d[\d.,]*$/.test(cell ?? ''));
  const mayBeData = (row: TopRow): boolean =>
    !row.hasCommentMark && row.cells.length === dataRow.cells.length && (!isProse(row) || hasNumber(row));
  const candidateRow = rows.find((row) => row === dataRow || mayBeData(row)) as TopRow;
  if (candidateRow === dataRow || (candidateRow === first && (skipLines !== undefined || !isProse(candidateRow))))
    return candidateRow;
  const advice = `Use --skip-lines ${dataRow.line - 1} to skip the comments, or --skip-lines ${candidateRow.line - 1} to import it`;
  throw errorAtLine(candidateRow.line, `${quotedExcerpt(candidateRow.source)} may be a comment or a row. ${advice}`);
}

/** On a tie, returns the number that occurs first. */
function mostFrequent(numbers: readonly number[]): { readonly value: number; readonly count: number } | undefined {
  const counts = new Map<number, number>();
  for (const value of numbers) counts.set(value, (counts.get(value) ?? 0) + 1);
  const maxCount = highest([...counts.values()]);
  return [...counts].map(([value, count]) => ({ value, count })).find(({ count }) => count === maxCount);
}

export const mostCommonWidth = (rows: readonly TopRow[]): number =>
  mostFrequent(rows.map(({ cells }) => cells.length))?.value ?? 0;
