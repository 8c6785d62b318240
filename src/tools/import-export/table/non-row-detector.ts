/**
 * Recognizes the comments and footers among the rows of a table.
 *
 * Invariant: a line that is a valid row is skipped only if an option says so, if it is a comment like those above the
 * table and does not look like a whole row, or if it has the sums of the columns. Any other suspicious line is rejected,
 * or is imported and named in a note.
 */
import { pluralize, shellQuote } from '../../../base/text/index.js';
import type { TextWindow } from '../files/text-window.js';
import { quotedExcerpt } from '../record-errors.js';
import type { TableLayout, TableOptions } from './table-layout.js';
import type { SplitRow, TableDialect } from './table-rows.js';
import { beginsWithTotal, maxFooterLength, maxFooterRows, TotalsDetector } from './totals-detector.js';

type Cells = readonly (string | null)[];
type SuspectRows = { readonly line: number; readonly text: string; count: number };

const remarkPattern = /^\s*(sources?|notes?):/i;

const commentMarkOf = (source: string): string | undefined => /^(#|\/\/|--(?= )|%)/.exec(source)?.[0];
const commentOption = (mark: string): string => `--comment${mark === '--' ? '=' : ' '}${shellQuote(mark)}`;

const countFilledCells = (cells: Cells): number => cells.filter((cell) => cell?.trim() !== '').length;

export class NonRowDetector {
  /** The imported rows that look like comments, by their mark. */
  private readonly commentLikeRows = new Map<string, SuspectRows>();
  /** The last rows, from the first one that looks like a footer. */
  private footerLikeRows: SuspectRows | undefined;
  /** Whether a row that looks like data follows that one. */
  private hasDataInFooter = false;
  /** Whether the first row has a space after a delimiter. Otherwise such a space is a sign of prose. */
  private hasSpaceAfterDelimiter: boolean | undefined;
  /** The line below the last imported row. */
  private nextLine: number | undefined;
  private readonly totals = new TotalsDetector();
  private readonly skippedTotals: { readonly text: string; readonly line: number; readonly lastLine: number }[] = [];

  constructor(
    private readonly options: TableOptions,
    private readonly layout: Pick<TableLayout, 'hasComments' | 'hasSkippedComments' | 'delimiter'>,
    private readonly width: number,
  ) {}

  /** Returns why the line at offset `offset` is skipped without being split into cells, if it is. */
  reasonToSkip(text: string, offset: number, line: number): string | undefined {
    const { comment, toLine = line } = this.options;
    if (line > toLine) return 'after --to-line';
    return comment !== undefined && text.startsWith(comment, offset) ? 'comment' : undefined;
  }

  /** Whether a row is a comment like those above the table. */
  isComment(source: string, cells: Cells, isValidRow: boolean): boolean {
    const isExpected = this.layout.hasComments || (this.layout.hasSkippedComments && !isValidRow);
    if (!isExpected || this.options.comment !== undefined || !source.startsWith('#')) return false;
    return source[1] === ' ' || cells.length === 1 || (!isValidRow && cells.length < this.width);
  }

  /** Whether `skipIfTotalRow` needs more text below the row. */
  needsTextBelow({ cells, next }: SplitRow, window: TextWindow): boolean {
    return !window.isLast && window.text.length - next <= maxFooterLength && beginsWithTotal(cells);
  }

  /** Whether a row is skipped as a total. `window` is at the line below it. */
  skipIfTotalRow(source: string, cells: Cells, line: number, window: TextWindow, dialect: TableDialect): boolean {
    if (this.options.toLine !== undefined) return false;
    if (!this.totals.isTotalRow(cells, window, window.offset, dialect)) {
      this.totals.addToSums(cells);
      return false;
    }
    this.skippedTotals.push({ text: quotedExcerpt(source), line, lastLine: window.line - 1 });
    return true;
  }

  /** The option that skips a footer. It also turns off the detection of totals, so it must exclude those too. */
  private optionToSkipFrom(line: number): string {
    return `--to-line ${Math.min(line, this.skippedTotals[0]?.line ?? line) - 1}`;
  }

  onImported(source: string, cells: Cells, line: number, lines: number): void {
    const newSuspectRows = (): SuspectRows => ({ line, text: quotedExcerpt(source), count: 0 });
    const isShort = cells.length < this.width;
    const hasSpace = source.includes(`${this.layout.delimiter} `);
    this.hasSpaceAfterDelimiter ??= hasSpace;
    const mark = commentMarkOf(source);
    const matchesLeadingComments = mark === '#' && this.layout.hasComments && this.options.comment === undefined;
    const isCommentLike = mark !== undefined && (matchesLeadingComments || isShort || source[mark.length] === ' ');
    if (isCommentLike) {
      const comments = this.commentLikeRows.get(mark) ?? newSuspectRows();
      comments.count++;
      this.commentLikeRows.set(mark, comments);
    } else this.totals.recordDataRow(cells);
    const isSeparated = (this.footerLikeRows !== undefined && !this.hasDataInFooter) || line !== this.nextLine;
    const isProse = hasSpace && !this.hasSpaceAfterDelimiter && (isSeparated || isShort);
    const isFooterLike =
      beginsWithTotal(cells) ||
      remarkPattern.test(cells[0] ?? '') ||
      isProse ||
      (isSeparated && countFilledCells(cells) === 1);
    if (this.footerLikeRows !== undefined && !isFooterLike) this.hasDataInFooter = true;
    if (this.hasDataInFooter && (this.footerLikeRows?.count ?? 0) >= maxFooterRows) {
      [this.footerLikeRows, this.hasDataInFooter] = [undefined, false];
    }
    if (isFooterLike && !isCommentLike && this.nextLine !== undefined && this.width > 1)
      this.footerLikeRows ??= newSuspectRows();
    if (this.footerLikeRows !== undefined) this.footerLikeRows.count++;
    this.nextLine = line + lines;
  }

  /** The end of the error message for an invalid row. `window` is at the line below it. */
  adviceFor(source: string, cells: Cells, line: number, window: TextWindow): string {
    const mark = commentMarkOf(source);
    if (mark !== undefined) return `. If ${quotedExcerpt(source)} is a comment, add ${commentOption(mark)}`;
    if (countFilledCells(cells) >= this.width || this.nextLine === undefined || window.length > maxFooterLength)
      return '';
    const linesBelow = window.text.slice(window.offset).split(/[\r\n]+/);
    if (linesBelow.some((text) => countFilledCells(text.split(this.layout.delimiter)) >= this.width)) return '';
    const firstLine = this.hasDataInFooter ? line : (this.footerLikeRows?.line ?? line);
    return `. If ${quotedExcerpt(source)} is a footer, add ${this.optionToSkipFrom(firstLine)}`;
  }

  notes(): readonly string[] {
    const { footerLikeRows: footer } = this;
    const notes = [...this.commentLikeRows].map(([mark, { count, text, line }]) => {
      const rows = `${pluralize(count, 'line')} beginning with ${mark} as data, such as ${text} in line ${line}`;
      return `read ${rows}. To skip such lines as comments, import with ${commentOption(mark)}`;
    });
    for (const { text, line, lastLine } of this.skippedTotals) {
      notes.push(`skipped ${text} in line ${line} as a footer. To import it, add --to-line ${lastLine}`);
    }
    if (footer !== undefined && this.options.toLine === undefined) {
      const rowsBelowText = footer.count > 1 ? ` and the ${pluralize(footer.count - 1, 'row')} below it` : '';
      const advice = `If that is a footer, import with ${this.optionToSkipFrom(footer.line)}`;
      notes.push(`warning: read ${footer.text} in line ${footer.line}${rowsBelowText} as data. ${advice}`);
    }
    return notes;
  }
}
