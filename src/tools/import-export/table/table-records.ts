/**
 * Reads records from CSV, TSV and other delimited text.
 *
 * Invariant: every non-blank line below the header belongs to one record, good or bad, or is counted as a comment, a
 * footer, a repeated header or a line of empty cells.
 */
import { append, isRingraftError, type RingraftError } from '../../../base/index.js';
import { pluralize } from '../../../base/text/index.js';
import { isFullWebPage, looksLikeMarkup } from '../files/input.js';
import { TextWindow } from '../files/text-window.js';
import type { ImportSource, ParsedRecord } from '../record.js';
import { badRecord, errorAtLine, quotedExcerpt, withAdvice } from '../record-errors.js';
import { maxRecordTextLength, recordTooLongError } from '../record-limits.js';
import { NonRowDetector } from './non-row-detector.js';
import { possibleStyles, type QuotingStyle, quotingEvidence, stylesFittingRow } from './tab-quoting.js';
import { type TableColumnOptions, TableColumns } from './table-columns.js';
import { readLayout, type TableLayout } from './table-layout.js';
import {
  countQuotes,
  extentUntilQuotesBalance,
  lineExtentAt,
  nullMark,
  parseRowAt,
  type RowExtent,
  type SplitRow,
  type TableDialect,
} from './table-rows.js';

/** `reread` returns the text from its start again. A pipe has none. */
export type Rereading = { readonly reread?: (() => AsyncIterable<string>) | undefined };

export type TableReaderOptions = TableColumnOptions & Rereading;

/** An empty table has no `columns`. */
export type OpenedTable = ImportSource & { readonly columns?: TableColumns };

/**
 * The length of text that is searched for evidence of quoting at a time. `quotingLookAheadLength` is greater, because
 * a cell that begins in this text may be as long as a value.
 */
const quotingSampleLength = 256 * 1024;
const quotingLookAheadLength = quotingSampleLength + 1024 * 1024;
/** The number of rows examined after an unclosed quotation mark, to decide whether it is a stray one. */
const maxRowsAfterStrayQuote = 32;
const maxGroupRows = 1024;
/** The maximum length of a line of dashes below the header. It equals that of the header. */
const maxDashedLineLength = 1024 * 1024;
/** The longest row, plus a carriage return that may be the first half of a CRLF. */
const maxWindowLength = maxRecordTextLength + 1;

export async function openTable(text: AsyncIterable<string>, options: TableReaderOptions): Promise<OpenedTable> {
  const window = new TextWindow(text);
  const layout = await readLayout(window, options);
  if (layout === undefined) return { description: 'an empty table', records: noRecords() };
  const { delimiter, header, delimiterLine } = layout;
  const table = new TableReader(window, layout, options);
  const name = { ',': 'commas', ';': 'semicolons', '\t': 'tabs' }[delimiter] ?? JSON.stringify(delimiter);
  return {
    description: `a table with ${name}`,
    records: table.records(),
    columns: table.columns,
    rejectsFraming: { opening: header === undefined ? delimiterLine : `${delimiterLine}${header.source}\n` },
    reimportOptions: () => table.reimportOptions,
  };
}

async function* noRecords(): AsyncGenerator<readonly ParsedRecord[]> {}

const webPageError = (line: number): RingraftError =>
  errorAtLine(line, 'an HTML page begins here, so the download probably failed. Download the file again');

class TableReader {
  readonly columns: TableColumns;
  private readonly nonRowDetector: NonRowDetector;
  private dialect: TableDialect;
  /**
   * Whether the quoting must be detected: the file is tab-separated, and neither the options nor the header determine
   * it.
   */
  private readonly mustDetectQuoting: boolean;
  private isQuotingDecided: boolean;
  /** The last line that has been searched for evidence of quoting. */
  private lastExaminedLine = 0;
  /** The first line from which rows were read literally although they could also be read as quoted. */
  private firstAmbiguousLine: number | undefined;
  /** The quoting styles that all rows so far follow. */
  private quotingStyles: readonly QuotingStyle[];
  private hasLateQuoting = false;
  private escapedRows = 0;
  private shortRows = 0;
  private firstShortLine: number | undefined;
  private emptyRows = 0;

  constructor(
    private readonly window: TextWindow,
    private readonly layout: TableLayout,
    private readonly options: TableReaderOptions,
  ) {
    const { delimiter, header } = layout;
    this.columns = new TableColumns(layout, options);
    this.nonRowDetector = new NonRowDetector(options, layout, this.columns.namedWidth);
    const isQuoted = delimiter !== '\t' || this.columns.isExport || (header?.quotedCells ?? 0) > 0;
    const hasLineFeeds =
      header === undefined ? window.text.includes('\n', window.offset) : window.text[header.next - 1] === '\n';
    const laterNames = header?.cells.slice(1).filter(Boolean) ?? [];
    // A space inside quotation marks belongs to the name.
    const mayBePadded = options.delimiter === undefined && header?.source.includes(`${delimiter}"`) === false;
    const isPadded = mayBePadded && laterNames.length > 0 && laterNames.every((name) => name?.[0] === ' ');
    this.dialect = { delimiter, quoting: options.quoting ?? (isQuoted ? 'csv' : 'none'), hasLineFeeds, isPadded };
    this.mustDetectQuoting = options.quoting === undefined && !isQuoted;
    this.isQuotingDecided = !this.mustDetectQuoting;
    this.quotingStyles = this.mustDetectQuoting ? possibleStyles(window.text) : [];
    if (header?.fault !== undefined && this.dialect.quoting !== 'none')
      throw this.malformedError(header.line, header.fault);
  }

  /** The detected quoting, as an option. The few rows in the rejects file may not be enough to detect it again. */
  get reimportOptions(): string | undefined {
    return this.mustDetectQuoting && this.isQuotingDecided ? `--quoting ${this.dialect.quoting}` : undefined;
  }

  async *records(): AsyncGenerator<readonly ParsedRecord[]> {
    const { window } = this;
    const group: ParsedRecord[] = [];
    try {
      while (window.length > 0 || !window.isLast) {
        const reason =
          window.length === 0 ? undefined : this.nonRowDetector.reasonToSkip(window.text, window.offset, window.line);
        if (reason !== undefined) {
          if (this.skipLine(reason)) continue;
          yield group.splice(0);
          await window.readMore();
          continue;
        }
        const row = window.length === 0 ? undefined : parseRowAt(window, window.offset, this.dialect);
        // The rows of a group are slices of the window's text and keep it in memory, so the group is yielded before
        // more is read.
        const needsText =
          row === undefined ? window.length <= maxWindowLength : this.nonRowDetector.needsTextBelow(row, window);
        const needsMoreInput =
          needsText || row === undefined || row.fault !== undefined || this.needsQuotingDetection(row);
        if (needsMoreInput || group.length >= maxGroupRows) yield group.splice(0);
        if (needsText) await window.readMore();
        else if (row === undefined || row.fault !== undefined) append(group, await this.consumeMalformedRow(row));
        else if (needsMoreInput) yield* this.detectQuoting();
        else this.acceptRow(row, group);
      }
    } catch (error) {
      yield group;
      throw error;
    } finally {
      await window.close();
    }
    yield group;
    this.reportNotices();
  }

  /** Consumes the current line. Returns false if more text is needed to find its end. */
  private skipLine(reason: string): boolean {
    const { window } = this;
    const line = lineExtentAt(window, window.offset);
    if (line === undefined && window.length > maxWindowLength) throw recordTooLongError(window.line);
    if (line === undefined) return false;
    if (line.end > window.offset) this.options.onSkipped?.(reason, 1);
    window.consume(line);
    return true;
  }

  private acceptRow(row: SplitRow, group: ParsedRecord[]): void {
    const { window, columns } = this;
    const { line } = window;
    const source = window.text.slice(window.offset, row.end);
    if (source.length > maxRecordTextLength) throw recordTooLongError(line);
    window.consume(row);
    if (row.cells.every((cell) => (row.quotedCells ? cell : cell?.trim()) === '')) {
      if (source.trim() !== '' || row.cells.length > 1) this.emptyRows++;
      return;
    }
    const isComment = this.nonRowDetector.isComment(source, row.cells, true);
    if (isComment && row.lines > 1) {
      const advice = "To skip only the lines that begin with #, add --comment '#'";
      throw errorAtLine(
        line,
        `a quotation mark in this comment encloses ${row.lines} lines, which may be rows. ${advice}`,
      );
    }
    if (isComment && row.cells.length === columns.namedWidth && (row.cells.length > 1 || /^#\w/.test(source))) {
      const advice = `To skip it, add --comment '#'. To import it, add --skip-lines ${this.layout.firstLine - 1}`;
      const error = errorAtLine(line, `${quotedExcerpt(source)} may be a comment or a row. ${advice}`);
      group.push({ line, source, error });
      return;
    }
    if (isComment || columns.isRepeatedHeader(row.cells, line)) {
      this.options.onSkipped?.(isComment ? 'comment' : 'repeated heading', 1);
      return;
    }
    // In a file of keys and values, `total` is a key like any other.
    const mayHaveTotals = this.options.key !== undefined && this.options.value === undefined && !columns.isExport;
    if (mayHaveTotals && this.nonRowDetector.skipIfTotalRow(source, row.cells, line, window, this.dialect)) {
      this.options.onSkipped?.('footer', 1);
      return;
    }
    // Refuse a row that looks like a web page, except in an export: that may have any key, and its `end` marker shows
    // whether it is complete.
    if (columns.keyIndexes.includes(0) && !columns.isExport && isFullWebPage(source)) throw webPageError(line);
    this.quotingStyles = stylesFittingRow(this.quotingStyles, row);
    try {
      this.refuseDashedLine(source, line);
      const record = columns.toRecord(this.cellsOf(row, source), line, source);
      const advice =
        record.key.length === 0 && !columns.isExport
          ? this.nonRowDetector.adviceFor(source, row.cells, line, window)
          : undefined;
      if (advice === undefined) this.nonRowDetector.onImported(source, row.cells, line, row.lines);
      group.push(
        advice ? { line, source, key: record.key, error: errorAtLine(line, `the key is empty${advice}`) } : record,
      );
      if (row.cells.length < columns.namedWidth) {
        this.shortRows++;
        this.firstShortLine ??= line;
      }
    } catch (error) {
      if (looksLikeMarkup(source)) throw webPageError(line);
      const rejectedRecord = badRecord(line, source, error);
      const advice =
        rejectedRecord.error.fields.option === 'key'
          ? ''
          : this.nonRowDetector.adviceFor(source, row.cells, line, window);
      if (row.lines === 1 && this.nonRowDetector.isComment(source, row.cells, false))
        this.options.onSkipped?.('comment', 1);
      else
        group.push(
          advice === '' ? rejectedRecord : { ...rejectedRecord, error: withAdvice(rejectedRecord.error, advice) },
        );
    }
  }

  /** Markdown, psql and sqlcmd draw a line of dashes below the heading. */
  private refuseDashedLine(source: string, line: number): void {
    const { header, delimiter } = this.layout;
    if (header === undefined || line !== header.line + header.lines || this.columns.width === 1) return;
    if (source.length > maxDashedLineLength) return;
    const dashes = source.replaceAll(delimiter, ' ');
    if (/[^ :+-]/.test(dashes) || !/--[ :+]+--/.test(dashes)) return;
    const advice = `Use --from-line ${line + 1} to start below it; spaces that align the cells are then stored too`;
    throw errorAtLine(line, `a line of dashes underlines the header. ${advice}`);
  }

  /**
   * Treats `\N`, the NULL of database dumps, as NULL in a key column. As a literal key it would make all rows without
   * a key overwrite each other.
   */
  private cellsOf({ cells }: SplitRow, source: string): SplitRow['cells'] {
    if (!this.mustDetectQuoting || this.dialect.quoting !== 'none' || !/\\[\\tnrN]/.test(source)) return cells;
    const nullIndex = this.columns.keyIndexes.find((index) => cells[index] === nullMark);
    if (nullIndex !== undefined) return cells.with(nullIndex, null);
    this.escapedRows++;
    return cells;
  }

  private needsQuotingDetection(row: SplitRow): boolean {
    const window = this.window;
    return (
      !this.isQuotingDecided &&
      window.line > this.lastExaminedLine &&
      window.text.slice(window.offset, row.end).includes('"')
    );
  }

  private async *detectQuoting(): AsyncGenerator<readonly ParsedRecord[]> {
    const { window } = this;
    await window.lookAhead(quotingLookAheadLength);
    const { csv, none, lines } = quotingEvidence(
      window.text,
      window.offset,
      window.offset + quotingSampleLength,
      this.columns.width,
      this.quotingStyles,
    );
    this.lastExaminedLine = window.line + lines - 1;
    const isFirstAmbiguity = csv + none === 0 && this.firstAmbiguousLine === undefined;
    const isQuoted = csv > none || (isFirstAmbiguity && (yield* this.showsQuotingLater()));
    this.isQuotingDecided = isQuoted || none > 0;
    if (!isQuoted) {
      if (csv > 0 || none === 0) this.firstAmbiguousLine ??= window.line;
      return;
    }
    if (this.firstAmbiguousLine !== undefined) {
      this.hasLateQuoting = true;
      const earlierRowsText = `those since line ${this.firstAmbiguousLine} were read as plain text`;
      const advice = 'Import the whole file again with --quoting csv, or continue with --quoting none';
      throw errorAtLine(window.line, `quotation marks enclose cells here, but ${earlierRowsText}. ${advice}`);
    }
    this.dialect = { ...this.dialect, quoting: 'csv' };
  }

  /** Reads the file a second time, until its quoting is decided. The empty groups let the caller notice Ctrl-C. */
  private async *showsQuotingLater(): AsyncGenerator<readonly ParsedRecord[], boolean> {
    const text = this.options.reread?.();
    if (text === undefined) return false;
    const options = { ...this.options, reread: undefined, notify: () => {}, onSkipped: () => {} };
    const window = new TextWindow(text);
    await readLayout(window, options);
    const lookAheadReader = new TableReader(window, this.layout, options);
    try {
      for await (const _ of lookAheadReader.records()) {
        if (lookAheadReader.isQuotingDecided) break;
        yield [];
      }
    } catch (error) {
      // The second reader fails where the quoting shows. Any other fault of the input stops this reader too, at its line.
      if (!isRingraftError(error)) throw error;
    }
    return lookAheadReader.hasLateQuoting;
  }

  /** Consumes a malformed row, and returns it unless it is a comment line. `row` is undefined if it did not end within the maximum record length. */
  private async consumeMalformedRow(row: SplitRow | undefined): Promise<readonly ParsedRecord[]> {
    const { window } = this;
    const { line } = window;
    const extent = this.dialect.quoting === 'csv' ? await this.extentOfMisquoted() : row;
    if (extent === undefined || extent.end - window.offset > maxRecordTextLength) throw recordTooLongError(line);
    const source = window.text.slice(window.offset, extent.end);
    window.consume(extent);
    if (extent.lines === 1 && source.startsWith('# ') && this.nonRowDetector.isComment(source, [], false)) {
      this.options.onSkipped?.('comment', 1);
      return [];
    }
    const lines = extent.lines > 1 ? ` (the row has ${pluralize(extent.lines, 'line')})` : '';
    const error = this.malformedError(line, `${row?.fault ?? 'a closing quotation mark is missing'}${lines}`);
    return [{ line, source, error }];
  }

  private malformedError(line: number, problem: string): RingraftError {
    if (this.dialect.quoting !== 'csv') return errorAtLine(line, problem);
    return errorAtLine(
      line,
      `invalid CSV: ${problem}. If quotation marks in this file are plain text, use --quoting none`,
    );
  }

  /**
   * Finds the end of a row with broken quoting. A stray quotation mark must not swallow the following rows, and the
   * later lines of a multi-line cell must not become rows.
   */
  private async extentOfMisquoted(): Promise<RowExtent | undefined> {
    const { window } = this;
    await window.lookAhead(quotingSampleLength);
    const firstLine = lineExtentAt(window, window.offset);
    if (firstLine !== undefined && this.wouldEncloseRows(firstLine)) return firstLine;
    for (;;) {
      const lines = extentUntilQuotesBalance(window, window.offset);
      if (lines !== undefined || window.length > maxWindowLength) return lines;
      await window.readMore();
    }
  }

  /** Whether most of the lines that the open quotation of the current row would enclose are rows of the table. */
  private wouldEncloseRows(firstLine: RowExtent): boolean {
    const { window, dialect, columns } = this;
    let quotes = countQuotes(window.text.slice(window.offset, firstLine.end));
    let [offset, rows, fullWidthRows] = [firstLine.next, 0, 0];
    while (quotes % 2 === 1 && rows < maxRowsAfterStrayQuote && offset < window.text.length) {
      const quotedRow = parseRowAt(window, offset, dialect);
      const isWellFormed = quotedRow !== undefined && quotedRow.fault === undefined;
      const row = isWellFormed ? quotedRow : parseRowAt(window, offset, { ...dialect, quoting: 'none' });
      if (row === undefined) break;
      if (row.end > offset) rows++;
      if (row.end > offset && row.cells.length === columns.width) fullWidthRows++;
      quotes += countQuotes(window.text.slice(offset, row.end));
      offset = row.next;
    }
    return 2 * fullWidthRows > rows;
  }

  private reportNotices(): void {
    const { notify } = this.options;
    if (this.firstAmbiguousLine !== undefined) {
      notify(
        `quotation marks were read as plain text, starting in line ${this.firstAmbiguousLine}. If they enclose cells, use --quoting csv`,
      );
    }
    if (this.escapedRows > 0) {
      const advice = 'If the file comes from PostgreSQL or MySQL, use --quoting backslash';
      notify(`\\t, \\n, \\\\ or \\N in ${pluralize(this.escapedRows, 'row')} was read as plain text. ${advice}`);
    }
    if (this.emptyRows > 0) notify(`skipped ${pluralize(this.emptyRows, 'line')} of empty cells`);
    if (this.shortRows > 0) {
      const rows = pluralize(this.shortRows, 'row');
      notify(`${rows} had fewer cells than the table has columns, starting in line ${this.firstShortLine}`);
    }
    for (const text of this.nonRowDetector.notes()) notify(text);
    if (this.columns.storesRows && this.options.types === undefined)
      notify('every cell is read as text. To query numbers and booleans, import with --types auto');
  }
}
