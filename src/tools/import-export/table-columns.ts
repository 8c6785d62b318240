/**
 * Converts the cells of a table row to a record.
 *
 * Invariant: a missing cell is not invented, and a cell that has no column is not dropped.
 */
import { messageOf, RingraftError } from '../../base/index.js';
import { exportHeadings, withBareFormulas } from './export-text.js';
import { type ColumnOptions, namesOwnColumns, type Row, type RowReader, rowReader } from './fields.js';
import { atLine, type ImportedRecord, type Reports } from './record.js';
import { hasWantedColumns, indexOfColumn, isPosition, type Layout } from './table-layout.js';
import { maxCells } from './table-rows.js';

type Cells = readonly (string | null)[];

/** Key, value and encoding. An exported row with fewer cells was truncated. */
const minExportCells = 3;

const maxShownColumns = 100;
const maxShownNameLength = 200;

const isKeyColumn = (name: string): boolean => /^#*\s*key(b64)?$/i.test(name);

/** mongoexport writes an id as `ObjectId(65f1...)` in CSV. */
const withoutObjectId = (cell: string | null): string | null =>
  cell?.replace(/^ObjectId\("?([\da-f]{24})"?\)$/i, '$1') ?? null;

/**
 * Clears an `encoding` cell of `utf8`, so that `--key-encoding` and `--value-encoding` apply to the text cells of an
 * export.
 */
const withoutDefaultEncoding = (cells: Cells): Cells => (cells[2] === 'utf8' ? cells.with(2, '') : cells);

class TableRow implements Row {
  constructor(
    readonly fields: Readonly<Record<string, string | null | undefined>>,
    readonly line: number,
    readonly source: string,
  ) {}

  textOf(name: string): string {
    const fix = 'with --key alone the whole row is stored, and --quoting none keeps the text \\N';
    if (this.fields[name] === null) throw atLine(this.line, `${name} is NULL: ${fix}`);
    throw atLine(this.line, `the row ends before its column ${name}`);
  }

  asJson(): string {
    return JSON.stringify(this.fields);
  }
}

export class TableColumns {
  readonly width: number;
  /** The number of columns, not counting unnamed ones at the end. */
  readonly namedWidth: number;
  /** Whether the header row is one that `kvctl export` writes. */
  readonly isExport: boolean;
  /** The index of the key column, or -1 if the keys are in `keyB64`. */
  readonly keyAt: number;
  private readonly names: readonly string[];
  /** The indexes of the columns that have no name in the header. A row includes them only if its cell is not blank. */
  private readonly unnamed = new Set<number>();
  private readonly namedAt: readonly number[];
  /** The names in the header. Empty if the columns are only numbered. */
  private readonly headingNames: ReadonlySet<string>;
  private readonly read: RowReader;
  /** Transforms the raw cells into those that `read` expects. */
  private readonly prepare: (cells: Cells) => Cells = (cells) => cells;

  constructor(
    private readonly layout: Layout,
    given: ColumnOptions & Reports,
  ) {
    const isMongo = given.key === undefined && layout.names.includes('_id') && !layout.names.some(isKeyColumn);
    const options = isMongo ? { ...given, key: '_id' } : given;
    this.width = layout.names.length;
    this.namedWidth = layout.names.findLastIndex((name) => name !== '') + 1;
    this.isExport = exportHeadings.has(layout.names.join());
    const isPair = layout.heading === undefined && layout.names.join() === '1,2' && options.key === undefined;
    const names = isPair ? ['key', 'value'] : [...layout.names];
    // Some programs write row numbers in an unnamed first column. It keeps its empty name.
    const keptEmpty = options.key === undefined ? 0 : names.indexOf('');
    for (const [at, name] of names.entries()) {
      if (name !== '' || at === keptEmpty) continue;
      names[at] = `column ${at + 1}`;
      this.unnamed.add(at);
    }
    const [key, value] = [options.key, options.value].map((wanted) => resolved(names, wanted));
    if (key === undefined) names[0] = (names[0] ?? '').replace(/^#+\s*/, '');
    this.names = names;
    this.namedAt = [...names.keys()].filter((at) => !this.unnamed.has(at));
    this.headingNames = new Set(layout.names.every(isPosition) ? [] : layout.names);
    this.keyAt = indexOfColumn(names, key ?? 'key');
    const isWholeExport = this.isExport && namesOwnColumns({ key, value });
    this.read = rowReader(
      isWholeExport ? { ...options, key: undefined, value: undefined } : { ...options, key, value },
    );
    const isText = options.keyEncoding === 'utf8' && options.valueEncoding === 'utf8';
    if (isWholeExport) this.prepare = withoutDefaultEncoding;
    else if (this.isExport && key !== undefined && isText) this.prepare = withBareFormulas;
    else if (isMongo) {
      given.note('the keys are the column _id, without ObjectId( ); --key names another');
      this.prepare = (cells) => cells.map((cell, at) => (at === this.keyAt ? withoutObjectId(cell) : cell));
    }
    if (!hasWantedColumns(names, { key, value })) throw this.missingColumn();
    const seen = new Set<string>();
    const twice = names.find((name) => seen.size === seen.add(name).size);
    if (twice === undefined) return;
    const fix = '--header --columns a,b,c gives them other names';
    throw atLine(layout.heading?.line ?? 1, `two columns are called ${JSON.stringify(twice)}: ${fix}`);
  }

  /** Throws BAD_REQUEST with the line number. */
  record(cells: Cells, line: number, source: string): ImportedRecord {
    // Spreadsheets omit trailing empty cells in some rows, and add them in others.
    const isLong = cells.length > this.width && cells.findLastIndex((cell) => cell !== '') >= this.width;
    if (isLong || cells.length < Math.min(this.width, this.isExport ? minExportCells : 2)) {
      const shown = this.names
        .slice(0, maxShownColumns)
        .map((name) => JSON.stringify(name.slice(0, maxShownNameLength)));
      const columns = `${shown.join(', ')}${this.width > maxShownColumns ? ', ...' : ''}`;
      const count = cells.length < maxCells ? cells.length : `at least ${maxCells}`;
      throw atLine(line, `${count} ${count === 1 ? 'cell' : 'cells'} for the columns ${columns}`);
    }
    return this.read(this.rowOf(this.prepare(cells), line, source));
  }

  /**
   * Whether a row repeats the header, as happens in concatenated files. Throws if it is a header with fewer columns or
   * another order. A row of one cell never counts: a word list can contain the word in its header.
   */
  isHeading(cells: Cells, line: number): boolean {
    const { names } = this.layout;
    if (cells.length > names.length || cells.length === 1) return false;
    const nameAt = (at: number): string => (cells[at] ?? '').trim().replace(/^"(.*)"$/, '$1');
    if (!cells.every((_, at) => this.headingNames.has(nameAt(at)))) return false;
    if (names.every((name, at) => name === nameAt(at))) return true;
    if (new Set(cells).size < cells.length || (cells.length < names.length && cells.includes(''))) return false;
    const fix =
      'import each table by itself; if this is a row, pass over the heading with --skip-lines and --no-header';
    throw atLine(line, `a second table begins here, with fewer columns or another order: ${fix}`);
  }

  private rowOf(cells: Cells, line: number, source: string): TableRow {
    const { names, unnamed } = this;
    const isKept = (at: number): boolean => !unnamed.has(at) || Boolean(cells[at]?.trim());
    // A header can end in very many unnamed columns. The cost of a short row must not depend on them.
    const places =
      unnamed.size === 0
        ? this.namedAt
        : [...names.slice(0, cells.length).keys()]
            .filter(isKept)
            .concat(this.namedAt.filter((at) => at >= cells.length));
    const named = places.map((at) => [names[at], cells[at]] as const);
    return new TableRow(Object.fromEntries(named), line, source);
  }

  /**
   * The error for a missing key or value column. Every row would fail, so the whole file is refused instead of being
   * put aside row by row.
   */
  private missingColumn(): RingraftError {
    const { heading } = this.layout;
    if (heading === undefined) {
      const wanted = '--key and --value say which hold the keys and the values';
      return new RingraftError('BAD_REQUEST', `the columns are ${this.names.join(', ')}: ${wanted}`);
    }
    if (heading.line > 1 && /^\s*[{[]/.test(heading.source)) {
      return atLine(heading.line, 'JSON seems to begin here: remove the lines above it, since JSON has no comments');
    }
    const line = heading.line + heading.lines;
    let message = `line ${line}: there is no column with the keys`;
    try {
      this.read(this.rowOf(Array<string>(this.width).fill(''), line, ''));
    } catch (error) {
      message = messageOf(error);
    }
    const hint =
      this.width === 1
        ? '--delimiter names what separates its cells'
        : 'if it is a row, use --no-header; if a title, --skip-lines';
    const whole = `${message}${message.endsWith('?') ? '' : '.'} Line ${heading.line} was taken for the heading: ${hint}`;
    return new RingraftError('BAD_REQUEST', whole, { fields: { line } });
  }
}

/** Resolves the argument of `--key` or `--value` to a column name: by name first, then by number. */
function resolved(names: readonly string[], wanted: string | undefined): string | undefined {
  if (wanted === undefined || names.some((name) => name.toLowerCase() === wanted.trim().toLowerCase())) return wanted;
  return names[isPosition(wanted) ? Number(wanted) - 1 : indexOfColumn(names, wanted)] ?? wanted;
}
