/** Tables without rules, numbers to the right. The only file that imports string-width. */
import stringWidth from 'string-width';
import type { Colors } from './colors.js';
import { betweenTrusted, withoutMarks } from './guard.js';
import { inCell } from './visible-text.js';

export type Column = { readonly name: string; readonly right?: boolean };
export type Row = readonly (string | number)[];

const gap = 2;
/** Rows that say how wide the columns are, where the end of the table is not known yet. */
const usualMeasuredRows = 50;

/** Columns of a terminal; colours take none. The library takes its time, and most texts do not need it. */
const widthOf = (text: string): number => (/^[ -~À-ɏ…]*$/.test(text) ? text.length : stringWidth(withoutMarks(text)));

/**
 * A table whose rows are printed as they come. Its columns are as wide as the first rows want them. A cell that is longer later
 * moves what stands behind it in its own line, and that only as far as it must.
 */
export class GrowingTable {
  private readonly widths: number[];
  private waiting: (readonly string[])[] = [];
  private isMeasured = false;

  constructor(
    private readonly columns: readonly Column[],
    private readonly colors: Colors,
    private readonly measuredRows = usualMeasuredRows,
  ) {
    this.widths = columns.map(({ name }) => widthOf(name));
  }

  /** What can be printed now. */
  add(row: Row): string {
    const cells = row.map((cell) => betweenTrusted(String(cell), inCell));
    if (this.isMeasured) return this.line(cells);
    for (const [at, cell] of cells.entries()) this.widths[at] = Math.max(this.widths[at] ?? 0, widthOf(cell));
    this.waiting.push(cells);
    return this.waiting.length < this.measuredRows ? '' : this.begin();
  }

  /** What is left to print. */
  end(): string {
    return this.isMeasured ? '' : this.begin();
  }

  /** The heading, and the rows that waited for it. */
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

/** A table whose rows are all there. */
export function table(columns: readonly Column[], rows: readonly Row[], colors: Colors): string {
  const whole = new GrowingTable(columns, colors, Number.POSITIVE_INFINITY);
  for (const row of rows) whole.add(row);
  return whole.end();
}
