/** Recognizes the rows of totals that end a table, from the rows above them and the text below. */
import { type Dialect, rowAt, type Text } from './table-rows.js';

type Cells = readonly (string | null)[];

/** A row this close to the end of the file may be a footer. */
export const maxFooterLength = 2000;

/** A footer may have this many rows that look like data, such as averages below the totals. */
export const maxFooterRows = 5;

const isFilled = (cell: string | null | undefined): boolean => Boolean(cell?.trim());

const isFigure = (cell: string | null): boolean => /\d/.test(cell ?? '') && !/\p{L}/u.test(cell ?? '');

export const beginsWithTotal = (cells: Cells): boolean =>
  /^\s*((grand |sub-?)?totals?|sum|average):?\s*$/i.test(cells.find(isFilled) ?? '');

/** Whether a row is a comment or a sentence, such as `Printed today, by Anna`. */
function isRemark(cells: Cells): boolean {
  const [first, ...others] = cells.filter(isFilled) as readonly string[];
  if (cells.length === 1 || first?.startsWith('# ')) return true;
  return Boolean(first?.trim().includes(' ')) && others.every((cell) => cell.startsWith(' '));
}

export class Totals {
  /** The indexes of the columns that all data rows so far fill. */
  private filled: readonly number[] | undefined;

  onData(cells: Cells): void {
    this.filled = (this.filled ?? [...cells.keys()]).filter((at) => isFilled(cells[at]));
  }

  /**
   * Whether a row is a total: it has the word and a figure, it leaves a column empty that all data rows fill, and no
   * data follows from offset `next` on. `below` must reach the end of the file, or extend beyond `maxFooterLength`.
   */
  includes(cells: Cells, below: Text, next: number, dialect: Dialect): boolean {
    if (below.text.length - next > maxFooterLength || !beginsWithTotal(cells)) return false;
    if (!cells.some(isFigure) || !this.filled?.some((at) => !isFilled(cells[at]))) return false;
    for (let [at, rows] = [next, 1]; at < below.text.length; ) {
      const row = rowAt(below, at, dialect);
      if (row === undefined) return false;
      at = row.next;
      if (!row.cells.some(isFilled)) continue;
      if (++rows > maxFooterRows || !(beginsWithTotal(row.cells) || isRemark(row.cells))) return false;
    }
    return true;
  }
}
