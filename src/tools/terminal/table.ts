/** Borderless tables with right-aligned numbers. This is the only file that imports string-width. */
import stringWidth from 'string-width';
import type { Colors } from './colors.js';
import { betweenTrusted, withoutMarks } from './guard.js';
import { inCell } from './visible-text.js';

export type Column = { readonly name: string; readonly right?: boolean };
export type Row = readonly (string | number)[];

const gap = 2;
/** The number of initial rows that determine the column widths of a streamed table. */
const defaultMeasuredRows = 50;

/** Returns the width in terminal columns, ignoring colours. string-width is slow, so simple Latin text bypasses it. */
const widthOf = (text: string): number => (/^[ -~À-ɏ…]*$/.test(text) ? text.length : stringWidth(withoutMarks(text)));

/**
 * A table that is printed row by row. The first rows determine the column widths. A longer cell in a later row shifts
 * the rest of that row only, and only as far as necessary.
 */
export class GrowingTable {
  private readonly widths: number[];
  private waiting: (readonly string[])[] = [];
  private isMeasured = false;

  constructor(
    private readonly columns: readonly Column[],
    private readonly colors: Colors,
    private readonly measuredRows = defaultMeasuredRows,
  ) {
    this.widths = columns.map(({ name }) => widthOf(name));
  }

  /** Adds a row and returns the text that can be printed now. */
  add(row: Row): string {
    const cells = row.map((cell) => betweenTrusted(String(cell), inCell));
    if (this.isMeasured) return this.line(cells);
    for (const [at, cell] of cells.entries()) this.widths[at] = Math.max(this.widths[at] ?? 0, widthOf(cell));
    this.waiting.push(cells);
    return this.waiting.length < this.measuredRows ? '' : this.begin();
  }

  /** Returns the text that is still buffered. */
  end(): string {
    return this.isMeasured ? '' : this.begin();
  }

  /** Fixes the column widths, and returns the heading and the buffered rows. */
  private begin(): string {
    this.isMeasured = true;
    const heading = this.line(this.columns.map(({ name }) => this.colors.bold(name)));
    const first = this.waiting.map((cells) => this.line(cells)).join('');
    this.waiting = [];
    return heading + first;
  }

  private line(cells: readonly string[]): string {
    let text = '';
    let used = 0;
    let start = 0;
    for (const [at, cell] of cells.entries()) {
      const width = this.widths[at] ?? 0;
      const own = widthOf(cell);
      const wanted = this.columns[at]?.right === true ? start + Math.max(0, width - own) : start;
      const from = Math.max(wanted, at === 0 ? 0 : used + gap);
      text += ' '.repeat(from - used) + cell;
      used = from + own;
      start += width + gap;
    }
    return `${text.trimEnd()}\n`;
  }
}

/** Formats a complete table. */
export function table(columns: readonly Column[], rows: readonly Row[], colors: Colors): string {
  const whole = new GrowingTable(columns, colors, Number.POSITIVE_INFINITY);
  for (const row of rows) whole.add(row);
  return whole.end();
}
