/** Recognizes the rows of totals that end a table, from the rows above them and the text below. */
import { parseRowAt, type TableDialect, type TextSlice } from './table-rows.js';

type Cells = readonly (string | null)[];

/** A row this close to the end of the file may be a footer. */
export const maxFooterLength = 2000;

/** A footer may have this many rows that look like data, such as averages below the totals. */
export const maxFooterRows = 5;

const isFilled = (cell: string | null | undefined): boolean => Boolean(cell?.trim());

const isNumeric = (cell: string | null): cell is string => /\d/.test(cell ?? '') && !/\p{L}/u.test(cell ?? '');

export const beginsWithTotal = (cells: Cells): boolean =>
  /^\s*((grand |sub-?)?totals?|sum|average):?\s*$/i.test(cells.find(isFilled) ?? '');

/** Whether a row is a comment or a sentence, such as `Printed today, by Anna`. */
function isRemark(cells: Cells): boolean {
  const [first, ...otherCells] = cells.filter(isFilled) as readonly string[];
  if (cells.length === 1 || first?.startsWith('# ')) return true;
  return Boolean(first?.trim().includes(' ')) && otherCells.every((cell) => cell.startsWith(' '));
}

/** The ways to write a figure: with a decimal point, and with a decimal comma. */
const notations = [
  { pattern: /^\d*(,\d{2,3})*(\.\d+)?$/, groupMark: ',' },
  { pattern: /^\d*(\.\d{3})*(,\d+)?$/, groupMark: '.' },
] as const;

/** The value of a numeric cell in each notation, or NaN. Accountants put a negative figure in parentheses. */
function valuesOf(cell: string): readonly number[] {
  const figure = cell.replaceAll(/[\p{Sc}\s'’%+]/gu, '');
  const magnitude = figure.replace(/^[-−]|^\((.*)\)$/, '$1');
  return notations.map(({ pattern, groupMark }) => {
    const value = pattern.test(magnitude) ? Number(magnitude.replaceAll(groupMark, '').replace(',', '.')) : Number.NaN;
    return magnitude === figure ? value : -value;
  });
}

/** Allows for the rounding errors of adding decimal fractions in binary. */
const isSame = (a: number, b: number): boolean => Math.abs(a - b) <= 1e-9 + 1e-11 * Math.abs(a);

export class TotalsDetector {
  /** The sum of each column that has figures, in each notation. As in a spreadsheet, other cells count as 0. */
  private readonly sums = new Map<number, readonly number[]>();
  /** The indexes of the columns that all data rows so far fill. */
  private alwaysFilledColumns: readonly number[] | undefined;

  recordDataRow(cells: Cells): void {
    this.alwaysFilledColumns = (this.alwaysFilledColumns ?? [...cells.keys()]).filter((index) =>
      isFilled(cells[index]),
    );
  }

  addToSums(cells: Cells): void {
    for (const [index, cell] of cells.entries()) {
      if (!isNumeric(cell)) continue;
      const sums = this.sums.get(index);
      this.sums.set(
        index,
        valuesOf(cell).map((value, notation) => value + (sums?.[notation] ?? 0)),
      );
    }
  }

  private isSumOfColumn(cell: string, index: number): boolean {
    return valuesOf(cell).some((value, notation) => isSame(value, this.sums.get(index)?.[notation] ?? Number.NaN));
  }

  /**
   * Whether a row is a total: it has the word, its figures are the sums of their columns, it leaves a column empty that
   * all data rows fill, and no data follows from offset `next` on.
   * `textBelow` must reach the end of the file, or extend beyond `maxFooterLength`.
   */
  isTotalRow(cells: Cells, textBelow: TextSlice, next: number, dialect: TableDialect): boolean {
    if (textBelow.text.length - next > maxFooterLength || !beginsWithTotal(cells)) return false;
    if (!cells.some(isNumeric) || !this.alwaysFilledColumns?.some((index) => !isFilled(cells[index]))) return false;
    if (!cells.every((cell, index) => !isNumeric(cell) || this.isSumOfColumn(cell, index))) return false;
    for (let [index, rows] = [next, 1]; index < textBelow.text.length;) {
      const row = parseRowAt(textBelow, index, dialect);
      if (row === undefined) return false;
      index = row.next;
      if (!row.cells.some(isFilled)) continue;
      if (++rows > maxFooterRows || !(beginsWithTotal(row.cells) || isRemark(row.cells))) return false;
    }
    return true;
  }
}
