/**
 * Splits delimited text into rows and cells. Even a malformed row has a known extent, so that all of it can go to the
 * rejects file. csv-parse is not used because it reports only the text up to the error.
 */

/**
 * - `csv`: RFC 4180. A quotation mark inside a cell that does not begin with one is text, as spreadsheets read it.
 * - `none`: every character but the delimiter and line ends is text.
 * - `backslash`: the escapes of PostgreSQL's COPY and of MySQL.
 */
export const quotings = ['csv', 'none', 'backslash'] as const;
export type Quoting = (typeof quotings)[number];

export type TableDialect = {
  readonly delimiter: string;
  readonly quoting: Quoting;
  /**
   * Whether the file's lines end in LF or CRLF. Without CSV quoting, a lone CR is then data: SQLite and MySQL do not
   * escape it.
   */
  readonly hasLineFeeds?: boolean;
  /** Whether a space after a delimiter is padding, as in `a, b`. It applies to CSV quoting only. */
  readonly isPadded?: boolean;
};

/** `isLast` is true if the text reaches the end of the file. */
export type TextSlice = { readonly text: string; readonly isLast: boolean };

/** `end` is the offset before the line ending, and `next` the offset after it. */
export type RowExtent = { readonly end: number; readonly next: number; readonly lines: number };

export type SplitRow = RowExtent & {
  /** A null cell is SQL's NULL. */
  readonly cells: readonly (string | null)[];
  /** Why the row is malformed. With `csv` the extent is then that of its first line. */
  readonly fault?: string | undefined;
  /** With `csv` quoting, the number of quoted cells. */
  readonly quotedCells?: number;
  /** With `csv` quoting, whether an unquoted cell contains a quotation mark. */
  readonly hasBareQuote?: boolean;
};

const anyLineEnd = /\r\n|\n|\r/g;
const lineFeed = /\r?\n/g;

/** Returns undefined if more text is needed to find the end of the line. */
export function lineExtentAt({ text, isLast }: TextSlice, from: number, lineEnds = anyLineEnd): RowExtent | undefined {
  lineEnds.lastIndex = from;
  const match = lineEnds.exec(text);
  if (match === null) return isLast ? { end: text.length, next: text.length, lines: 1 } : undefined;
  const next = match.index + match[0].length;
  return match[0] === '\r' && next === text.length && !isLast ? undefined : { end: match.index, next, lines: 1 };
}

/** Counts the matches of a global pattern without collecting them: a row can have millions. */
function countMatches(text: string, pattern: RegExp): number {
  let count = 0;
  for (pattern.lastIndex = 0; pattern.test(text);) count++;
  return count;
}

const countLines = (text: string, lineEnds = anyLineEnd): number => 1 + countMatches(text, lineEnds);

/** The maximum number of cells kept for a row. It exceeds the number of columns in the longest header. */
export const maxCells = 1_250_000;

/** At `maxCells`, the last cell represents all further ones: it is empty or blank only if all of them are. */
function addCell(cells: string[], cell: string): void {
  if (cells.length < maxCells) cells.push(cell);
  else if (cell !== '' && cells[maxCells - 1]?.trim() === '') cells[maxCells - 1] = cell;
}

function cellsIn(line: string, delimiter: string): readonly string[] {
  if (line.length < maxCells) return line.split(delimiter);
  const cells: string[] = [];
  for (let offset = 0; offset <= line.length;) {
    const end = endOfCell(line, offset, delimiter);
    addCell(cells, line.slice(offset, end));
    offset = end + delimiter.length;
  }
  return cells;
}

/** Returns undefined if more text is needed to find the end of the row. */
export function parseRowAt(source: TextSlice, from: number, dialect: TableDialect): SplitRow | undefined {
  const { delimiter, quoting, hasLineFeeds = false, isPadded } = dialect;
  const lineEnds = hasLineFeeds && quoting !== 'csv' ? lineFeed : anyLineEnd;
  const line = lineExtentAt(source, from, lineEnds);
  if (line === undefined) return undefined;
  const text = source.text.slice(from, line.end);
  if (quoting === 'csv' && (isPadded || text.includes('"'))) return parseQuotedRow(source, from, dialect, line);
  if (quoting === 'backslash' && text.includes('\\')) return parseEscapedRow(source, from, delimiter, lineEnds);
  return { end: line.end, next: line.next, lines: 1, cells: cellsIn(text, delimiter) };
}

/** Returns -1 if the text has no closing quotation mark. */
function closingQuote(text: string, openingOffset: number): number {
  let offset = text.indexOf('"', openingOffset + 1);
  while (offset >= 0 && text[offset + 1] === '"') offset = text.indexOf('"', offset + 2);
  return offset;
}

/** `text` must end where the line ends, so that the search does not scan the rest of the file. */
function endOfCell(text: string, from: number, delimiter: string): number {
  const offset = text.indexOf(delimiter, from);
  return offset < 0 ? text.length : offset;
}

function parseQuotedRow(
  source: TextSlice,
  from: number,
  { delimiter, isPadded }: TableDialect,
  firstLine: RowExtent,
): SplitRow | undefined {
  const { text, isLast } = source;
  const cells: string[] = [];
  const malformedRow = (reason: string): SplitRow => ({
    ...firstLine,
    cells,
    fault: `cell ${cells.length + 1} ${reason}`,
  });
  let line: RowExtent | undefined = firstLine;
  let upToLineEnd = text.slice(0, line.end);
  let [quotedCells, hasBareQuote] = [0, false];
  for (let offset = from; offset <= line.end; offset += delimiter.length) {
    if (isPadded && offset > from && text[offset] === ' ') offset++;
    if (text[offset] !== '"') {
      const cell = text.slice(offset, endOfCell(upToLineEnd, offset, delimiter));
      // With `a, "b"` the quotation marks may be meant as text or as quoting.
      if (/^ +"/.test(cell)) return malformedRow('has a space before its opening quotation mark');
      hasBareQuote ||= cell.includes('"');
      addCell(cells, cell);
      offset += cell.length;
      continue;
    }
    const closingOffset = closingQuote(text, offset);
    if (closingOffset < 0) return isLast ? malformedRow('has no closing quotation mark') : undefined;
    if (closingOffset > line.end) line = lineExtentAt(source, closingOffset);
    if (line === undefined) return undefined;
    if (upToLineEnd.length < line.end) upToLineEnd = text.slice(0, line.end);
    if (endOfCell(upToLineEnd, closingOffset + 1, delimiter) > closingOffset + 1) {
      return malformedRow('has text after its closing quotation mark');
    }
    // With a string pattern instead of a regular expression, V8 would allocate a string for each match.
    addCell(cells, text.slice(offset + 1, closingOffset).replace(/""/g, '"'));
    quotedCells++;
    offset = closingOffset + 1;
  }
  const lines = line === firstLine ? 1 : countLines(text.slice(from, line.end));
  return { end: line.end, next: line.next, lines, cells, quotedCells, hasBareQuote };
}

const quotationMark = /"/g;

export const countQuotes = (text: string): number => countMatches(text, quotationMark);

/**
 * Returns the lines from `from` until their quotation marks pair up or the file ends. Returns undefined if more text is
 * needed.
 */
export function extentUntilQuotesBalance(source: TextSlice, from: number): RowExtent | undefined {
  const { text } = source;
  let [offset, quotes] = [from, 0];
  for (let lines = 1; ; lines++) {
    const line = lineExtentAt(source, offset);
    if (line === undefined) return undefined;
    quotes += countQuotes(text.slice(offset, line.end));
    if (quotes % 2 === 0 || (source.isLast && line.next === text.length)) return { ...line, lines };
    offset = line.next;
  }
}

/**
 * The escapes that `COPY TO`, `SELECT INTO OUTFILE` and `mysql --batch` write. MySQL also writes a backslash followed
 * by a literal tab or line feed.
 */
const escapes: Readonly<Record<string, string>> = {
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
  v: '\v',
  0: '\0',
  '\\': '\\',
  '\n': '\n',
  '\t': '\t',
};

export const nullMark = '\\N';

function parseEscapedRow(source: TextSlice, from: number, delimiter: string, lineEnds: RegExp): SplitRow | undefined {
  const { text } = source;
  const rawCells: string[] = [];
  let line = lineExtentAt(source, from, lineEnds);
  if (line === undefined) return undefined;
  let cellStart = from;
  for (let offset = from; offset < line.end; offset++) {
    if (text[offset] === '\\') {
      offset++;
      if (offset === line.end && text[offset] === '\n') line = lineExtentAt(source, line.next, lineEnds);
      if (line === undefined) return undefined;
    } else if (text.startsWith(delimiter, offset)) {
      addCell(rawCells, text.slice(cellStart, offset));
      cellStart = offset + delimiter.length;
      offset = cellStart - 1;
    }
  }
  addCell(rawCells, text.slice(cellStart, line.end));
  let problem: string | undefined;
  const unescapeSequence = (sequence: string, character: string): string => {
    const replacement = character === delimiter ? character : escapes[character];
    if (replacement === undefined)
      problem ??= `invalid escape sequence ${sequence}. If backslashes in this file are plain text, use --quoting none`;
    return replacement ?? sequence;
  };
  const cells = rawCells.map((cell) => (cell === nullMark ? null : cell.replace(/\\(.?)/gs, unescapeSequence)));
  return {
    end: line.end,
    next: line.next,
    lines: countLines(text.slice(from, line.end), lineEnds),
    cells,
    fault: problem,
  };
}
