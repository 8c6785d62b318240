/**
 * Reads records from CSV, TSV and other delimited text.
 *
 * Invariant: every non-blank line below the header belongs to one record, good or bad, or is counted as a comment, a
 * footer, a repeated header or a line of empty cells.
 */
import { append, isRingraftError, type RingraftError } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import { isWebPage, isWholeWebPage } from './input.js';
import { NonRows } from './non-rows.js';
import { atLine, badRecord, maxSourceLength, type Opened, type Parsed, tooLong, withAdvice } from './record.js';
import { possibleStyles, quotingEvidence, type Style, stylesAfter } from './tab-quoting.js';
import { type TableColumnOptions, TableColumns } from './table-columns.js';
import { type Layout, readLayout } from './table-layout.js';
import {
  balancedLines,
  type Dialect,
  type Extent,
  lineAt,
  nullMark,
  quotesIn,
  rowAt,
  type SplitRow,
} from './table-rows.js';
import { TextWindow } from './text-window.js';

/** `reread` returns the text from its start again. A pipe has none. */
export type Rereading = { readonly reread?: (() => AsyncIterable<string>) | undefined };

export type TableReaderOptions = TableColumnOptions & Rereading;

/** An empty table has no `columns`. */
export type OpenedTable = Opened & { readonly columns?: TableColumns };

/**
 * The length of text that is searched for evidence of quoting at a time. `evidenceLookAheadLength` is greater, because
 * a cell that begins in this text may be as long as a value.
 */
const evidenceLength = 256 * 1024;
const evidenceLookAheadLength = evidenceLength + 1024 * 1024;
/** The number of rows examined after an unclosed quotation mark, to decide whether it is a stray one. */
const maxRowsAfterStrayQuote = 32;
const maxGroupRows = 1024;
/** The maximum length of a line of dashes below the header. It equals that of the header. */
const maxRuleLength = 1024 * 1024;
/** The longest row, plus a carriage return that may be the first half of a CRLF. */
const maxWindowLength = maxSourceLength + 1;

export async function openTable(text: AsyncIterable<string>, options: TableReaderOptions): Promise<OpenedTable> {
  const window = new TextWindow(text);
  const layout = await readLayout(window, options);
  if (layout === undefined) return { what: 'an empty table', records: nothing() };
  const { delimiter, heading, delimiterLine } = layout;
  const table = new TableReader(window, layout, options);
  const name = { ',': 'commas', ';': 'semicolons', '\t': 'tabs' }[delimiter] ?? JSON.stringify(delimiter);
  return {
    what: `a table with ${name}`,
    records: table.records(),
    columns: table.columns,
    frame: { opening: heading === undefined ? delimiterLine : `${delimiterLine}${heading.source}\n` },
    optionsToRepeat: () => table.optionsToRepeat,
  };
}

async function* nothing(): AsyncGenerator<readonly Parsed[]> {}

const webPageAt = (line: number): RingraftError =>
  atLine(line, 'an HTML page begins here, so the download probably failed. Download the file again');

class TableReader {
  readonly columns: TableColumns;
  private readonly nonRows: NonRows;
  private dialect: Dialect;
  /**
   * Whether the quoting must be detected: the file is tab-separated, and neither the options nor the header determine
   * it.
   */
  private readonly isGuessed: boolean;
  private isDecided: boolean;
  /** The last line that has been searched for evidence of quoting. */
  private examinedLine = 0;
  /** The first line from which rows were read literally although they could also be read as quoted. */
  private doubtfulLine: number | undefined;
  /** The quoting styles that all rows so far follow. */
  private styles: readonly Style[];
  private hasLateQuoting = false;
  private escapedRows = 0;
  private shortRows = 0;
  private firstShortLine: number | undefined;
  private emptyRows = 0;

  constructor(
    private readonly window: TextWindow,
    private readonly layout: Layout,
    private readonly options: TableReaderOptions,
  ) {
    const { delimiter, heading } = layout;
    this.columns = new TableColumns(layout, options);
    this.nonRows = new NonRows(options, layout, this.columns.namedWidth);
    const isQuoted = delimiter !== '\t' || this.columns.isExport || (heading?.quotedCells ?? 0) > 0;
    const hasLineFeeds =
      heading === undefined ? window.text.includes('\n', window.at) : window.text[heading.next - 1] === '\n';
    this.dialect = { delimiter, quoting: options.quoting ?? (isQuoted ? 'csv' : 'none'), hasLineFeeds };
    this.isGuessed = options.quoting === undefined && !isQuoted;
    this.isDecided = !this.isGuessed;
    this.styles = this.isGuessed ? possibleStyles(window.text) : [];
    if (heading === undefined) return;
    if (heading.fault !== undefined && this.dialect.quoting !== 'none') {
      throw this.malformed(heading.line, heading.fault);
    }
    const isPadded = heading.cells.length > 1 && heading.cells.slice(1).every((cell) => cell?.[0] === ' ');
    if (isPadded && delimiter.length === 1 && delimiter !== '\t') {
      options.note(
        `the spaces after each delimiter are stored as part of the cells. To drop them, use --delimiter '${delimiter} '`,
      );
    }
  }

  /** The detected quoting, as an option. The few rows in the rejects file may not be enough to detect it again. */
  get optionsToRepeat(): string | undefined {
    return this.isGuessed && this.isDecided ? `--quoting ${this.dialect.quoting}` : undefined;
  }

  async *records(): AsyncGenerator<readonly Parsed[]> {
    const { window } = this;
    const group: Parsed[] = [];
    try {
      while (window.length > 0 || !window.isLast) {
        const reason = window.length === 0 ? undefined : this.nonRows.reasonToSkip(window.text, window.at, window.line);
        if (reason !== undefined) {
          if (this.skipLine(reason)) continue;
          yield group.splice(0);
          await window.extend();
          continue;
        }
        const row = window.length === 0 ? undefined : rowAt(window, window.at, this.dialect);
        // The rows of a group are slices of the window's text and keep it in memory, so the group is yielded before
        // more is read.
        const needsText =
          row === undefined ? window.length <= maxWindowLength : this.nonRows.needsTextBelow(row, window);
        const readsOn = needsText || row === undefined || row.fault !== undefined || this.needsEvidence(row);
        if (readsOn || group.length >= maxGroupRows) yield group.splice(0);
        if (needsText) await window.extend();
        else if (row === undefined || row.fault !== undefined) append(group, await this.badRow(row));
        else if (readsOn) yield* this.examineQuoting();
        else this.take(row, group);
      }
    } catch (error) {
      yield group;
      throw error;
    } finally {
      await window.close();
    }
    yield group;
    this.report();
  }

  /** Consumes the current line. Returns false if more text is needed to find its end. */
  private skipLine(reason: string): boolean {
    const { window } = this;
    const line = lineAt(window, window.at);
    if (line === undefined && window.length > maxWindowLength) throw tooLong(window.line);
    if (line === undefined) return false;
    if (line.end > window.at) this.options.onLeftOut?.(reason, 1);
    window.consume(line);
    return true;
  }

  private take(row: SplitRow, group: Parsed[]): void {
    const { window, columns } = this;
    const { line } = window;
    const source = window.text.slice(window.at, row.end);
    if (source.length > maxSourceLength) throw tooLong(line);
    window.consume(row);
    if (row.cells.every((cell) => (row.quotedCells ? cell : cell?.trim()) === '')) {
      if (source.trim() !== '' || row.cells.length > 1) this.emptyRows++;
      return;
    }
    const isComment = this.nonRows.isComment(source, row.cells, true);
    if (isComment) this.nonRows.onComment(line, row.lines);
    if (isComment || columns.isHeading(row.cells, line)) {
      this.options.onLeftOut?.(isComment ? 'comment' : 'repeated heading', 1);
      return;
    }
    // In a file of keys and values, `total` is a key like any other.
    const mayHaveTotals = this.options.key !== undefined && this.options.value === undefined && !columns.isExport;
    if (mayHaveTotals && this.nonRows.skipsTotal(source, row.cells, line, window, this.dialect)) {
      this.options.onLeftOut?.('footer', 1);
      return;
    }
    // Refuse a row that looks like a web page, except in an export: that may have any key, and its `end` marker shows
    // whether it is complete.
    if (columns.keyAt === 0 && !columns.isExport && isWholeWebPage(source)) throw webPageAt(line);
    this.styles = stylesAfter(this.styles, row);
    try {
      this.refuseRule(source, line);
      const record = columns.record(this.cellsOf(row, source), line, source);
      const advice =
        record.key.length === 0 && !columns.isExport
          ? this.nonRows.adviceFor(source, row.cells, line, window)
          : undefined;
      if (advice === undefined) this.nonRows.onImported(source, row.cells, line, row.lines);
      group.push(advice ? { line, source, key: record.key, error: atLine(line, `the key is empty${advice}`) } : record);
      if (row.cells.length < columns.namedWidth) {
        this.shortRows++;
        this.firstShortLine ??= line;
      }
    } catch (error) {
      if (isWebPage(source)) throw webPageAt(line);
      const bad = badRecord(line, source, error);
      const advice = bad.error.fields.option === 'key' ? '' : this.nonRows.adviceFor(source, row.cells, line, window);
      if (this.nonRows.isComment(source, row.cells, false)) {
        this.nonRows.onComment(line, row.lines);
        this.options.onLeftOut?.('comment', 1);
      } else group.push(advice === '' ? bad : { ...bad, error: withAdvice(bad.error, advice) });
    }
  }

  /** Markdown, psql and sqlcmd draw a line of dashes below the heading. */
  private refuseRule(source: string, line: number): void {
    const { heading, delimiter } = this.layout;
    if (heading === undefined || line !== heading.line + heading.lines || this.columns.width === 1) return;
    if (source.length > maxRuleLength) return;
    const dashes = source.replaceAll(delimiter, ' ');
    if (/[^ :+-]/.test(dashes) || !/--[ :+]+--/.test(dashes)) return;
    const fix = `Use --from-line ${line + 1} to start below it; spaces that align the cells are then stored too`;
    throw atLine(line, `a line of dashes underlines the header. ${fix}`);
  }

  /**
   * Treats `\N`, the NULL of database dumps, as NULL in the key column. As a literal key it would make all rows without
   * a key overwrite each other.
   */
  private cellsOf({ cells }: SplitRow, source: string): SplitRow['cells'] {
    if (!this.isGuessed || this.dialect.quoting !== 'none' || !/\\[\\tnrN]/.test(source)) return cells;
    const { keyAt } = this.columns;
    if (cells[keyAt] === nullMark) return cells.with(keyAt, null);
    this.escapedRows++;
    return cells;
  }

  private needsEvidence(row: SplitRow): boolean {
    const window = this.window;
    return !this.isDecided && window.line > this.examinedLine && window.text.slice(window.at, row.end).includes('"');
  }

  private async *examineQuoting(): AsyncGenerator<readonly Parsed[]> {
    const { window } = this;
    await window.lookAhead(evidenceLookAheadLength);
    const { csv, none, lines } = quotingEvidence(
      window.text,
      window.at,
      window.at + evidenceLength,
      this.columns.width,
      this.styles,
    );
    this.examinedLine = window.line + lines - 1;
    const isFirstDoubt = csv + none === 0 && this.doubtfulLine === undefined;
    const isQuoted = csv > none || (isFirstDoubt && (yield* this.showsQuotingLater()));
    this.isDecided = isQuoted || none > 0;
    if (!isQuoted) {
      if (csv > 0 || none === 0) this.doubtfulLine ??= window.line;
      return;
    }
    if (this.doubtfulLine !== undefined) {
      this.hasLateQuoting = true;
      const earlier = `those since line ${this.doubtfulLine} were read as plain text`;
      const fix = 'Import the whole file again with --quoting csv, or continue with --quoting none';
      throw atLine(window.line, `quotation marks enclose cells here, but ${earlier}. ${fix}`);
    }
    this.dialect = { ...this.dialect, quoting: 'csv' };
  }

  /** Reads the file a second time, until its quoting is decided. The empty groups let the caller notice Ctrl-C. */
  private async *showsQuotingLater(): AsyncGenerator<readonly Parsed[], boolean> {
    const text = this.options.reread?.();
    if (text === undefined) return false;
    const options = { ...this.options, reread: undefined, note: () => {}, onLeftOut: () => {} };
    const window = new TextWindow(text);
    await readLayout(window, options);
    const ahead = new TableReader(window, this.layout, options);
    try {
      for await (const _ of ahead.records()) {
        if (ahead.isDecided) break;
        yield [];
      }
    } catch (error) {
      // The second reader fails where the quoting shows. Any other fault of the input stops this reader too, at its line.
      if (!isRingraftError(error)) throw error;
    }
    return ahead.hasLateQuoting;
  }

  /** Consumes a malformed row, and returns it unless it is a comment line. `row` is undefined if it did not end within the maximum record length. */
  private async badRow(row: SplitRow | undefined): Promise<readonly Parsed[]> {
    const { window } = this;
    const { line } = window;
    const extent = this.dialect.quoting === 'csv' ? await this.extentOfMisquoted() : row;
    if (extent === undefined || extent.end - window.at > maxSourceLength) throw tooLong(line);
    const source = window.text.slice(window.at, extent.end);
    window.consume(extent);
    if (extent.lines === 1 && source.startsWith('# ') && this.nonRows.isComment(source, [], false)) {
      this.options.onLeftOut?.('comment', 1);
      return [];
    }
    const lines = extent.lines > 1 ? ` (the row has ${counted(extent.lines, 'line')})` : '';
    const error = this.malformed(line, `${row?.fault ?? 'a closing quotation mark is missing'}${lines}`);
    return [{ line, source, error }];
  }

  private malformed(line: number, fault: string): RingraftError {
    if (this.dialect.quoting !== 'csv') return atLine(line, fault);
    return atLine(line, `invalid CSV: ${fault}. If quotation marks in this file are plain text, use --quoting none`);
  }

  /**
   * Finds the end of a row with broken quoting. A stray quotation mark must not swallow the following rows, and the
   * later lines of a multi-line cell must not become rows.
   */
  private async extentOfMisquoted(): Promise<Extent | undefined> {
    const { window } = this;
    await window.lookAhead(evidenceLength);
    const firstLine = lineAt(window, window.at);
    if (firstLine !== undefined && this.wouldEncloseRows(firstLine)) return firstLine;
    for (;;) {
      const lines = balancedLines(window, window.at);
      if (lines !== undefined || window.length > maxWindowLength) return lines;
      await window.extend();
    }
  }

  /** Whether most of the lines that the open quotation of the current row would enclose are rows of the table. */
  private wouldEncloseRows(firstLine: Extent): boolean {
    const { window, dialect, columns } = this;
    let quotes = quotesIn(window.text.slice(window.at, firstLine.end));
    let [at, rows, fitting] = [firstLine.next, 0, 0];
    while (quotes % 2 === 1 && rows < maxRowsAfterStrayQuote && at < window.text.length) {
      const quoted = rowAt(window, at, dialect);
      const isWellFormed = quoted !== undefined && quoted.fault === undefined;
      const row = isWellFormed ? quoted : rowAt(window, at, { ...dialect, quoting: 'none' });
      if (row === undefined) break;
      if (row.end > at) rows++;
      if (row.end > at && row.cells.length === columns.width) fitting++;
      quotes += quotesIn(window.text.slice(at, row.end));
      at = row.next;
    }
    return 2 * fitting > rows;
  }

  private report(): void {
    const { note } = this.options;
    if (this.doubtfulLine !== undefined) {
      note(
        `quotation marks were read as plain text, starting in line ${this.doubtfulLine}. If they enclose cells, use --quoting csv`,
      );
    }
    if (this.escapedRows > 0) {
      const fix = 'If the file comes from PostgreSQL or MySQL, use --quoting backslash';
      note(`\\t, \\n, \\\\ or \\N in ${counted(this.escapedRows, 'row')} was read as plain text. ${fix}`);
    }
    if (this.emptyRows > 0) note(`skipped ${counted(this.emptyRows, 'line')} of empty cells`);
    if (this.shortRows > 0) {
      const rows = counted(this.shortRows, 'row');
      note(`${rows} had fewer cells than the table has columns, starting in line ${this.firstShortLine}`);
    }
    for (const text of this.nonRows.notes()) note(text);
    const textNote = this.options.types === undefined ? this.columns.survey?.noteOfText(this.columns.keyAt) : undefined;
    if (textNote !== undefined) note(textNote);
  }
}
