/** Borderless tables with right-aligned numbers. This is the only file that imports string-width. */
import stringWidth from 'string-width';
import type { Colors } from './colors.js';
import { mapUntrustedText, withoutTrustMarkers } from './guard.js';
import { escapeForCell } from './visible-text.js';

export type TerminalColumn = { readonly name: string; readonly right?: boolean };
export type TerminalRow = readonly (string | number)[];

const columnGap = 2;
/** The number of initial rows that determine the column widths of a streamed table. */
const defaultRowsToMeasure = 50;

/** Returns the width in terminal columns, ignoring colours. string-width is slow, so simple Latin text bypasses it. */
const widthOf = (text: string): number =>
  /^[ -~À-ɏ…]*$/.test(text) ? text.length : stringWidth(withoutTrustMarkers(text));

/**
 * A table that is printed row by row. The first rows determine the column widths. A longer cell in a later row shifts
 * the rest of that row only, and only as far as necessary.
 */
export class StreamingTable {
  private readonly widths: number[];
  private bufferedRows: (readonly string[])[] = [];
  private areWidthsFixed = false;

  constructor(
    private readonly columns: readonly TerminalColumn[],
    private readonly colors: Colors,
    private readonly rowsToMeasure = defaultRowsToMeasure,
  ) {
    this.widths = columns.map(({ name }) => widthOf(name));
  }

  /** Adds a row and returns the text that can be printed now. */
  add(row: TerminalRow): string {
    const cells = row.map((cell) => mapUntrustedText(String(cell), escapeForCell));
    if (this.areWidthsFixed) return this.formatLine(cells);
    for (const [index, cell] of cells.entries())
      this.widths[index] = Math.max(this.widths[index] ?? 0, this.widthInColumn(index, cell));
    this.bufferedRows.push(cells);
    return this.bufferedRows.length < this.rowsToMeasure ? '' : this.flushMeasuredRows();
  }

  /** Returns the text that is still buffered. */
  end(): string {
    return this.areWidthsFixed ? '' : this.flushMeasuredRows();
  }

  /** Fixes the column widths, and returns the heading and the buffered rows. */
  private flushMeasuredRows(): string {
    this.areWidthsFixed = true;
    const heading = this.formatLine(this.columns.map(({ name }) => this.colors.bold(name)));
    const firstRows = this.bufferedRows.map((cells) => this.formatLine(cells)).join('');
    this.bufferedRows = [];
    return heading + firstRows;
  }

  /** No position depends on the end of a line, so a last cell, which may hold a value of megabytes, is not measured. */
  private widthInColumn(index: number, cell: string): number {
    return index === this.columns.length - 1 && this.columns[index]?.right !== true ? 0 : widthOf(cell);
  }

  private formatLine(cells: readonly string[]): string {
    let text = '';
    let usedWidth = 0;
    let start = 0;
    // Empty cells at the end get no padding, and the last other cell keeps its own spaces.
    for (const [index, cell] of cells.slice(0, cells.findLastIndex(Boolean) + 1).entries()) {
      const width = this.widths[index] ?? 0;
      const cellWidth = this.widthInColumn(index, cell);
      const alignedStart = this.columns[index]?.right === true ? start + Math.max(0, width - cellWidth) : start;
      const from = Math.max(alignedStart, index === 0 ? 0 : usedWidth + columnGap);
      text += ' '.repeat(from - usedWidth) + cell;
      usedWidth = from + cellWidth;
      start += width + columnGap;
    }
    return `${text}\n`;
  }
}

/** Formats a complete table. */
export function table(columns: readonly TerminalColumn[], rows: readonly TerminalRow[], colors: Colors): string {
  const streamingTable = new StreamingTable(columns, colors, Number.POSITIVE_INFINITY);
  for (const row of rows) streamingTable.add(row);
  return streamingTable.end();
}
