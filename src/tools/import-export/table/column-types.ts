/**
 * The JSON types of a table's columns (`--types`).
 *
 * Invariants:
 * 1. A column has one type in all rows, because an index never compares a number with a string.
 * 2. A number keeps its digits: the cell is copied into the JSON, and never passes through a float.
 * 3. Detection chooses `number` only if no cell of the column may be a code, such as `007`, `+47`, `1e5` or a long id.
 */
import { RingraftError } from '../../../base/index.js';
import { detachString, errorAtLine, quotedExcerpt } from '../record-errors.js';

const columnTypes = ['number', 'boolean', 'string'] as const;
export type ColumnType = (typeof columnTypes)[number];

export type RequestedTypes = {
  /** Whether the types of the columns that are not in `byColumn` are detected. Otherwise they are strings. */
  readonly isAuto: boolean;
  /** The columns are given by name or by number. */
  readonly byColumn: readonly (readonly [column: string, type: ColumnType])[];
};

/** Parses the items of `--types`: `auto`, or `COLUMN:TYPE`. */
export function parseTypes(items: readonly string[]): RequestedTypes {
  const isAuto = (item: string): boolean => item.trim() === 'auto';
  const byColumn = items
    .filter((item) => !isAuto(item))
    .map((item) => {
      const [, column, name] = /^(.+):\s*(\w+)\s*$/s.exec(item) ?? [];
      const type = columnTypes.find((columnType) => columnType === (name === 'text' ? 'string' : name));
      if (column !== undefined && type !== undefined) return [column, type] as const;
      const rule = 'auto, or COLUMN:TYPE with the type number, boolean or string, as in --types auto,zip:string';
      throw new RingraftError('BAD_REQUEST', `invalid --types ${JSON.stringify(item)}: each item must be ${rule}`);
    });
  return { isAuto: items.some(isAuto), byColumn };
}

const numberPattern = /^([+-]?)(?=[.,]?\d)(\d*)(?:([.,])(\d+))?([eE][+-]?\d+)?$/;

/** Returns the cell as a JSON number, or undefined if it is none. */
function numberIn(cell: string, decimalMark: string): string | undefined {
  const [, sign, integerDigits, mark = decimalMark, fraction, exponent = ''] = numberPattern.exec(cell) ?? [];
  if (integerDigits === undefined || mark !== decimalMark) return undefined;
  const digits = `${integerDigits.replace(/^0+/, '') || '0'}${fraction === undefined ? '' : `.${fraction}`}`;
  const number = `${sign === '-' ? '-' : ''}${digits}${exponent}`;
  return Number.isFinite(Number(number)) ? number : undefined;
}

function booleanIn(cell: string): string | undefined {
  if (/^(true|t|yes|y|1)$/i.test(cell)) return 'true';
  return /^(false|f|no|n|0)$/i.test(cell) ? 'false' : undefined;
}

/** What databases and statistics programs write for a missing value. */
const missingValuePattern = /^(NA|N\/A|#N\/A|NaN|NULL|\\N)$/i;

export type TypedCell = { readonly column: string; readonly cell: string | null; readonly line: number };

/** Returns the JSON of a cell. Throws BAD_REQUEST if the cell does not have the type. */
export function cellAsJson({ column, cell, line }: TypedCell, type: ColumnType, hasDecimalComma: boolean): string {
  if (type === 'string' || cell === null) return JSON.stringify(cell);
  const text = cell.trim();
  if (text === '' || missingValuePattern.test(text)) return 'null';
  const json = type === 'boolean' ? booleanIn(text) : numberIn(text, hasDecimalComma ? ',' : '.');
  if (json !== undefined) return json;
  const needsComma = type === 'number' && numberIn(text, ',') !== undefined;
  const fix = needsComma
    ? 'If the comma is a decimal comma, add --decimal-comma'
    : 'Correct the cell, or give the column the type string';
  throw errorAtLine(line, `${quotedExcerpt(cell)} in column ${quotedExcerpt(column)} is not a ${type}. ${fix}`);
}

/** A 64-bit float holds this many decimal digits exactly. */
const maxExactDigits = 15;

/** Returns why a cell that can be read as a number may be a code, or would lose digits in an index. */
function notNumberReason(cell: string, json: string): string | undefined {
  if (cell.startsWith('+')) return 'begins with +';
  if (/^-?0\d/.test(cell)) return 'has a leading zero';
  if (/e/i.test(cell)) return 'may be a code';
  const digits = json.replace(/^[-0.]+|\./g, '').length;
  const isExact = digits <= maxExactDigits || (json.includes('.') && String(Number(json)) === json);
  return isExact ? undefined : 'has more digits than an index compares';
}

/** Examines the cells of one column. */
export class ColumnSurvey {
  private numberCount = 0;
  private booleanCount = 0;
  private otherCount = 0;
  /** The first cell that the type `number` would refuse. */
  private firstNonNumericCell: string | undefined;
  /** The first cell such as `NA`. */
  private firstNullLikeCell: string | undefined;
  /** The first number that may be a code, with the reason. */
  private firstCodeLikeNumber: string | undefined;
  /** What the type `number` would drop from the cells. */
  readonly lostFormatting = new Set<string>();
  /** The first cell such as `1.10`. It is a price if all cells have as many decimals, and may otherwise be a version. */
  private firstTrailingZeroCell: string | undefined;
  private decimals: number | undefined;
  private hasMixedDecimals = false;
  /** The first cell such as `1.234`. It matters only as long as no other cell shows that the mark is a decimal one. */
  private firstThousandsLikeCell: string | undefined;
  private hasClearDecimals = false;

  /** `mayHaveThousandsSeparator` says that the decimal mark may separate thousands in this file. */
  constructor(
    readonly name: string,
    private readonly decimalMark: '.' | ',',
    private readonly mayHaveThousandsSeparator = false,
  ) {}

  add(cell: string | null | undefined, line: number): void {
    const text = cell?.trim() ?? '';
    if (text === '') return;
    const describeCell = (): string => detachString(`${quotedExcerpt(text)} in line ${line}`);
    const json = numberIn(text, this.decimalMark);
    if (json === undefined && missingValuePattern.test(text)) {
      this.firstNullLikeCell ??= describeCell();
      return;
    }
    if (json === undefined) {
      if (/^(true|false)$/i.test(text)) this.booleanCount++;
      else this.otherCount++;
      this.firstNonNumericCell ??= describeCell();
      return;
    }
    this.numberCount++;
    if (text.startsWith('+')) this.lostFormatting.add('plus signs');
    if (/^[+-]?0\d/.test(text)) this.lostFormatting.add('leading zeros');
    const suspectReason = this.firstCodeLikeNumber === undefined ? notNumberReason(text, json) : undefined;
    if (suspectReason !== undefined) this.firstCodeLikeNumber = `${describeCell()} ${suspectReason}`;
    const fraction = json.split('.')[1];
    if (fraction === undefined) return;
    this.decimals ??= fraction.length;
    this.hasMixedDecimals ||= this.decimals !== fraction.length;
    if (fraction.length > 1 && fraction.endsWith('0')) this.firstTrailingZeroCell ??= describeCell();
    if (/^-?[1-9]\d{0,2}\.\d{3}$/.test(json)) this.firstThousandsLikeCell ??= describeCell();
    else this.hasClearDecimals = true;
  }

  /** Whether the type `number` would accept every cell. */
  get canBeNumbers(): boolean {
    return this.firstNonNumericCell === undefined;
  }

  get type(): ColumnType {
    return this.firstNullLikeCell === undefined ? this.typeWithNulls : 'string';
  }

  /** The type if cells such as `NA` are missing values, as they are in a column that `--types` names. */
  get typeWithNulls(): ColumnType {
    if (this.numberCount > 0) return this.suspectReason === undefined ? 'number' : 'string';
    return this.booleanCount > 0 && this.otherCount === 0 ? 'boolean' : 'string';
  }

  /** Why the column is no number column, if at least half of its cells are numbers. */
  get reasonForText(): string | undefined {
    if (this.numberCount === 0 || this.numberCount < this.booleanCount + this.otherCount) return undefined;
    return this.suspectReason ?? (this.firstNullLikeCell && `${this.firstNullLikeCell} is not a number`);
  }

  private get suspectReason(): string | undefined {
    if (this.firstNonNumericCell !== undefined) return `${this.firstNonNumericCell} is not a number`;
    if (this.firstCodeLikeNumber !== undefined) return this.firstCodeLikeNumber;
    if (
      this.firstTrailingZeroCell !== undefined &&
      (this.hasMixedDecimals || /version|release|^ver$/i.test(this.name))
    ) {
      return `${this.firstTrailingZeroCell} may be a version`;
    }
    const mayBeGrouped =
      this.mayHaveThousandsSeparator && this.firstThousandsLikeCell !== undefined && !this.hasClearDecimals;
    return mayBeGrouped ? `${this.firstThousandsLikeCell} may have a thousands separator` : undefined;
  }
}
