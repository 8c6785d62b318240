/**
 * Recognizes the comments and footers among the rows of a table.
 *
 * Invariant: a line that is a valid row is skipped only if an option says so, if it is a comment like those above the
 * table, or if it is clearly a total. Any other suspicious line is imported, and named in a note.
 */
import { counted, shellWord } from '../../base/text/index.js';
import { quoted } from './record.js';
import type { Layout, TableOptions } from './table-layout.js';
import type { Dialect, SplitRow } from './table-rows.js';
import type { TextWindow } from './text-window.js';
import { beginsWithTotal, maxFooterLength, maxFooterRows, Totals } from './totals.js';

type Cells = readonly (string | null)[];
type Seen = { readonly line: number; readonly text: string; count: number };

const remarkWords = /^\s*(sources?|notes?):/i;

const commentMarkOf = (source: string): string | undefined => /^(#|\/\/|--(?= )|%)/.exec(source)?.[0];
const commentOption = (mark: string): string => `--comment${mark === '--' ? '=' : ' '}${shellWord(mark)}`;

const filledIn = (cells: Cells): number => cells.filter((cell) => cell?.trim() !== '').length;

export class NonRows {
  /** The imported rows that look like comments, by their mark. */
  private readonly commentLike = new Map<string, Seen>();
  /** The last rows, from the first one that looks like a footer. */
  private footerLike: Seen | undefined;
  /** Whether a row that looks like data follows that one. */
  private hasDataInFooter = false;
  /** Whether the first row has a space after a delimiter. Otherwise such a space is a sign of prose. */
  private isPadded: boolean | undefined;
  /** The first comment of several lines. */
  private longComment: string | undefined;
  private longCommentCount = 0;
  /** The line below the last imported row. */
  private nextLine: number | undefined;
  private readonly totals = new Totals();
  private readonly skippedTotals: { readonly text: string; readonly line: number; readonly lastLine: number }[] = [];

  constructor(
    private readonly options: TableOptions,
    private readonly layout: Pick<Layout, 'hasComments' | 'hasSkippedComments' | 'delimiter'>,
    private readonly width: number,
  ) {}

  /** Returns why the line at offset `at` is skipped without being split into cells, if it is. */
  reasonToSkip(text: string, at: number, line: number): string | undefined {
    const { comment, toLine = line } = this.options;
    if (line > toLine) return 'after --to-line';
    return comment !== undefined && text.startsWith(comment, at) ? 'comment' : undefined;
  }

  /** Whether a row is a comment like those above the table. Like any row, it extends to the end of its quoted cells. */
  isComment(source: string, cells: Cells, isValidRow: boolean): boolean {
    const isExpected = this.layout.hasComments || (this.layout.hasSkippedComments && !isValidRow);
    if (!isExpected || this.options.comment !== undefined || !source.startsWith('#')) return false;
    return source[1] === ' ' || cells.length === 1 || (!isValidRow && cells.length < this.width);
  }

  /** Whether `skipsTotal` needs more text below the row. */
  needsTextBelow({ cells, next }: SplitRow, window: TextWindow): boolean {
    return !window.isLast && window.text.length - next <= maxFooterLength && beginsWithTotal(cells);
  }

  /** Whether a row is skipped as a total. `window` is at the line below it. */
  skipsTotal(source: string, cells: Cells, line: number, window: TextWindow, dialect: Dialect): boolean {
    if (this.options.toLine !== undefined || !this.totals.includes(cells, window, window.at, dialect)) return false;
    this.skippedTotals.push({ text: quoted(source), line, lastLine: window.line - 1 });
    return true;
  }

  /** The option that skips a footer. It also turns off the detection of totals, so it must exclude those too. */
  private optionToSkipFrom(line: number): string {
    return `--to-line ${Math.min(line, this.skippedTotals[0]?.line ?? line) - 1}`;
  }

  onComment(line: number, lines: number): void {
    if (lines === 1) return;
    this.longComment ??= `lines ${line} to ${line + lines - 1}`;
    this.longCommentCount++;
  }

  onImported(source: string, cells: Cells, line: number, lines: number): void {
    const seen = (): Seen => ({ line, text: quoted(source), count: 0 });
    const isShort = cells.length < this.width;
    const hasSpace = source.includes(`${this.layout.delimiter} `);
    this.isPadded ??= hasSpace;
    const mark = commentMarkOf(source);
    const isLikeThoseAbove = mark === '#' && this.layout.hasComments && this.options.comment === undefined;
    const isCommentLike = mark !== undefined && (isLikeThoseAbove || isShort || source[mark.length] === ' ');
    if (isCommentLike) {
      const comments = this.commentLike.get(mark) ?? seen();
      comments.count++;
      this.commentLike.set(mark, comments);
    } else this.totals.onData(cells);
    const isApart = (this.footerLike !== undefined && !this.hasDataInFooter) || line !== this.nextLine;
    const isProse = hasSpace && !this.isPadded && (isApart || isShort);
    const isFooterLike =
      beginsWithTotal(cells) || remarkWords.test(cells[0] ?? '') || isProse || (isApart && filledIn(cells) === 1);
    if (this.footerLike !== undefined && !isFooterLike) this.hasDataInFooter = true;
    if (this.hasDataInFooter && (this.footerLike?.count ?? 0) >= maxFooterRows) {
      [this.footerLike, this.hasDataInFooter] = [undefined, false];
    }
    if (isFooterLike && !isCommentLike && this.nextLine !== undefined && this.width > 1) this.footerLike ??= seen();
    if (this.footerLike !== undefined) this.footerLike.count++;
    this.nextLine = line + lines;
  }

  /** The end of the error message for an invalid row. `window` is at the line below it. */
  adviceFor(source: string, cells: Cells, line: number, window: TextWindow): string {
    const mark = commentMarkOf(source);
    if (mark !== undefined) return `. If ${quoted(source)} is a comment, add ${commentOption(mark)}`;
    if (filledIn(cells) >= this.width || this.nextLine === undefined || window.length > maxFooterLength) return '';
    const below = window.text.slice(window.at).split(/[\r\n]+/);
    if (below.some((text) => filledIn(text.split(this.layout.delimiter)) >= this.width)) return '';
    const firstLine = this.hasDataInFooter ? line : (this.footerLike?.line ?? line);
    return `. If ${quoted(source)} is a footer, add ${this.optionToSkipFrom(firstLine)}`;
  }

  notes(): readonly string[] {
    const { footerLike: footer } = this;
    const notes = [...this.commentLike].map(([mark, { count, text, line }]) => {
      const rows = `${counted(count, 'line')} beginning with ${mark} as data, such as ${text} in line ${line}`;
      return `read ${rows}. To skip such lines as comments, import with ${commentOption(mark)}`;
    });
    if (this.longComment !== undefined) {
      const fix = "To skip only the lines that begin with #, import with --comment '#'";
      const more =
        this.longCommentCount > 1 ? `, and ${counted(this.longCommentCount - 1, 'later comment')} likewise` : '';
      notes.push(
        `warning: skipped ${this.longComment} as one comment, because a quotation mark encloses them${more}. ${fix}`,
      );
    }
    for (const { text, line, lastLine } of this.skippedTotals) {
      notes.push(`skipped ${text} in line ${line} as a footer. To import it, add --to-line ${lastLine}`);
    }
    if (footer !== undefined && this.options.toLine === undefined) {
      const below = footer.count > 1 ? ` and the ${counted(footer.count - 1, 'row')} below it` : '';
      const fix = `If that is a footer, import with ${this.optionToSkipFrom(footer.line)}`;
      notes.push(`warning: read ${footer.text} in line ${footer.line}${below} as data. ${fix}`);
    }
    return notes;
  }
}
