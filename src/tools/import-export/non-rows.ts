/**
 * Recognizes the comments and footers among the rows of a table.
 *
 * Invariant: a line that is a valid row is skipped only if an option says so, or if it is a comment like those above the
 * table. Any other suspicious line is imported, and named in a note.
 */
import { counted, shellWord } from '../../base/text/index.js';
import { quoted } from './record.js';
import type { Layout, TableOptions } from './table-layout.js';
import type { TextWindow } from './text-window.js';

type Cells = readonly (string | null)[];
type Seen = { readonly line: number; readonly text: string; count: number };

const footerWords = /^\s*((grand )?totals?:?\s*$|sum:?\s*$|(sources?|notes?):)/i;
/** A row this close to the end of the file may be a footer. */
const maxFooterLength = 2000;

const filledIn = (cells: Cells): number => cells.filter((cell) => cell?.trim() !== '').length;

export class NonRows {
  /** The imported rows that begin with `#` in a file with comments. */
  private commentLike: Seen | undefined;
  /** The last rows, as long as all of them look like a footer. */
  private footerLike: Seen | undefined;
  /** The line below the last imported row. */
  private nextLine: number | undefined;

  constructor(
    private readonly options: TableOptions,
    private readonly layout: Pick<Layout, 'hasComments' | 'delimiter'>,
    private readonly width: number,
  ) {}

  /** Returns why the line at offset `at` is skipped without being split into cells, if it is. */
  reasonToSkip(text: string, at: number, line: number): string | undefined {
    const { comment, toLine = line } = this.options;
    if (line > toLine) return 'after --to-line';
    const isComment =
      comment === undefined ? this.layout.hasComments && text.startsWith('# ', at) : text.startsWith(comment, at);
    return isComment ? 'comment' : undefined;
  }

  /** Whether a line is a comment although its `#` is not followed by a space. */
  isComment(source: string, cells: Cells, isValidRow: boolean): boolean {
    if (!this.layout.hasComments || this.options.comment !== undefined || !source.startsWith('#')) return false;
    return cells.length === 1 || (!isValidRow && cells.length < this.width);
  }

  onImported(source: string, cells: Cells, line: number, lines: number): void {
    const seen = (): Seen => ({ line, text: quoted(source), count: 0 });
    if (this.layout.hasComments && this.options.comment === undefined && source.startsWith('#')) {
      this.commentLike ??= seen();
      this.commentLike.count++;
    }
    const isApart = this.footerLike !== undefined || line !== this.nextLine;
    const isFooterLike = footerWords.test(cells[0] ?? '') || (isApart && filledIn(cells) === 1);
    if (isFooterLike && this.nextLine !== undefined && this.width > 1) this.footerLike ??= seen();
    else this.footerLike = undefined;
    this.nextLine = line + lines;
  }

  /** The end of the error message for an invalid row. `window` is at the line below it. */
  adviceFor(source: string, cells: Cells, line: number, window: TextWindow): string {
    const mark = /^(#|\/\/|--(?= )|%)/.exec(source)?.[0];
    if (mark !== undefined)
      return `. If ${quoted(source)} is a comment, add --comment${mark === '--' ? '=' : ' '}${shellWord(mark)}`;
    if (filledIn(cells) >= this.width || this.nextLine === undefined || window.length > maxFooterLength) return '';
    const below = window.text.slice(window.at).split(/[\r\n]+/);
    if (below.some((text) => filledIn(text.split(this.layout.delimiter)) >= this.width)) return '';
    return `. If ${quoted(source)} is a footer, add --to-line ${(this.footerLike?.line ?? line) - 1}`;
  }

  notes(): readonly string[] {
    const { commentLike: comment, footerLike: footer } = this;
    const notes: string[] = [];
    if (comment !== undefined) {
      const rows = `${counted(comment.count, 'line')} beginning with # as data, such as ${comment.text} in line ${comment.line}`;
      notes.push(`read ${rows}. To skip such lines as comments, import with --comment '#'`);
    }
    if (footer !== undefined && footer.line !== comment?.line && this.options.toLine === undefined) {
      const fix = `If it is a footer, import with --to-line ${footer.line - 1}`;
      notes.push(`read ${footer.text} in line ${footer.line} as data. ${fix}`);
    }
    return notes;
  }
}
