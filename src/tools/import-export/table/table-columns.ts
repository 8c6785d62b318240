/**
 * Converts the cells of a table row to a record.
 *
 * Invariant: a missing cell is not invented, and a cell that has no column is not dropped.
 */
import { messageOf, RingraftError, unknownNameMessage } from '../../../base/index.js';
import { splitKeyColumns } from '../composite-key.js';
import { decodeFormulaCells, exportHeaderRows } from '../export-text.js';
import { type ColumnOptions, type InputRow, type RowReader, rowReader, usesStandardColumnNames } from '../fields.js';
import type { AdviceOptions } from '../key-advice.js';
import type { ImportedRecord, ImportReporter } from '../record.js';
import { errorAtLine } from '../record-errors.js';
import { type ColumnType, cellAsJson } from './column-types.js';
import { tableKeyAdvice } from './table-advice.js';
import {
  hasRequiredColumns,
  indexOfColumn,
  isColumnNumber,
  type TableLayout,
  type TableOptions,
} from './table-layout.js';
import { maxCells } from './table-rows.js';
import { TableSurvey, typesOptionItem } from './table-survey.js';

type Cells = readonly (string | null)[];

export type TableColumnOptions = ColumnOptions &
  TableOptions &
  ImportReporter &
  AdviceOptions & {
    /** The result of the first pass of `--types auto`, by the index of the column. */
    readonly detectedTypes?: ReadonlyMap<number, ColumnType> | undefined;
  };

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

class TableRow implements InputRow {
  constructor(
    readonly fields: Readonly<Record<string, string | null | undefined>>,
    readonly line: number,
    readonly source: string,
    private readonly toJson: (row: TableRow) => string,
  ) {}

  textOf(name: string): string {
    const remedy = 'Omit --value to store the whole row, or use --quoting none to keep the text \\N';
    if (this.fields[name] === null) throw errorAtLine(this.line, `column ${name} is NULL. ${remedy}`);
    throw errorAtLine(this.line, `the row has no cell for column ${name}`);
  }

  asJson(): string {
    return this.toJson(this);
  }
}

export class TableColumns {
  readonly width: number;
  /** The number of columns, not counting unnamed ones at the end. */
  readonly namedWidth: number;
  /** Whether the header row is one that `kvctl export` writes. */
  readonly isExport: boolean;
  /** The indexes of the key columns, or just -1 if the keys are in `keyB64`. */
  readonly keyIndexes: readonly number[];
  /** Whether the value is the whole row as JSON. */
  readonly storesRows: boolean;
  /** Examines the columns without a type, in the first pass of `--types auto`. */
  readonly survey: TableSurvey | undefined;
  /** The types that were requested or detected, by the name of the column. */
  private readonly types = new Map<string, ColumnType>();
  private readonly names: readonly string[];
  /** The indexes of the columns that have no name in the header. A row includes them only if its cell is not blank. */
  private readonly unnamedIndexes = new Set<number>();
  private readonly namedIndexes: readonly number[];
  /** The names in the header. Empty if the columns are only numbered. */
  private readonly headerNames: ReadonlySet<string>;
  private readonly readRow: RowReader;
  /** Transforms the raw cells into those that `readRow` expects. */
  private readonly prepareCells: (cells: Cells) => Cells = (cells) => cells;

  constructor(
    private readonly layout: TableLayout,
    private readonly userOptions: TableColumnOptions,
  ) {
    const isMongo = userOptions.key === undefined && layout.names.includes('_id') && !layout.names.some(isKeyColumn);
    const options = isMongo ? { ...userOptions, key: '_id' } : userOptions;
    this.width = layout.names.length;
    this.namedWidth = layout.names.findLastIndex((name) => name !== '') + 1;
    this.isExport = exportHeaderRows.has(layout.names.join());
    const isPair = layout.header === undefined && layout.names.join() === '1,2' && options.key === undefined;
    const names = isPair ? ['key', 'value'] : [...layout.names];
    // Some programs write row numbers in an unnamed first column. It keeps its empty name.
    const rowNumberIndex = options.key === undefined ? 0 : names.indexOf('');
    for (const [index, name] of names.entries()) {
      if (name !== '') continue;
      if (index !== rowNumberIndex) names[index] = `column ${index + 1}`;
      this.unnamedIndexes.add(index);
    }
    const keyColumns = options.key === undefined ? undefined : resolveKeyColumns(names, options.key);
    const key = keyColumns?.join();
    const value = options.value === undefined ? undefined : resolveColumn(names, options.value);
    if (key === undefined) names[0] = (names[0] ?? '').replace(/^#+\s*/, '');
    this.names = names;
    this.namedIndexes = [...names.keys()].filter((index) => !this.unnamedIndexes.has(index));
    this.headerNames = new Set(layout.names.every(isColumnNumber) ? [] : layout.names);
    this.keyIndexes = (keyColumns ?? ['key']).map((name) => indexOfColumn(names, name));
    const isFullExport = this.isExport && usesStandardColumnNames({ key, value });
    const keyAdvice = key === undefined ? () => tableKeyAdvice(layout, userOptions) : undefined;
    this.readRow = rowReader({
      ...options,
      keyAdvice,
      keyColumns,
      ...(isFullExport ? { key: undefined, value: undefined } : { key, value }),
    });
    const isText = options.keyEncoding === 'utf8' && options.valueEncoding === 'utf8';
    if (isFullExport) this.prepareCells = withoutDefaultEncoding;
    else if (this.isExport && key !== undefined && isText) this.prepareCells = decodeFormulaCells;
    else if (isMongo) {
      userOptions.notify('the keys come from column _id, without ObjectId(...). Use --key to choose another column');
      this.prepareCells = (cells) =>
        cells.map((cell, index) => (this.keyIndexes.includes(index) ? withoutObjectId(cell) : cell));
    }
    if (!hasRequiredColumns(names, { key, value })) throw this.missingColumnError(key);
    this.storesRows = key !== undefined && value === undefined;
    this.survey = this.assignTypes();
    const seenNames = new Set<string>();
    const duplicateName = names.find((name) => seenNames.size === seenNames.add(name).size);
    if (duplicateName === undefined) return;
    const remedy = 'Rename all columns with --header --columns NAME,NAME,...';
    throw errorAtLine(layout.header?.line ?? 1, `two columns are named ${JSON.stringify(duplicateName)}. ${remedy}`);
  }

  /** The types as items of `--types`. */
  get typesOptionItems(): readonly string[] {
    const typedColumns = this.names.map((name, index) => ({
      name,
      columnIndex: index,
      type: this.types.get(name) ?? 'string',
    }));
    const items = typedColumns.filter(({ type }) => type !== 'string');
    return (items.length > 0 ? items : typedColumns.slice(0, 1)).map((column) => typesOptionItem(column, column.type));
  }

  /** Returns the survey of the columns that get no type here. */
  private assignTypes(): TableSurvey | undefined {
    const { names, types: assignedTypes } = this;
    const { types, detectedTypes, hasDecimalComma = false } = this.userOptions;
    if (types === undefined) return undefined;
    if (!this.storesRows) {
      const message =
        '--types requires --key and cannot be combined with --value: it applies to rows that are stored as JSON';
      throw new RingraftError('BAD_REQUEST', message);
    }
    for (const [index, type] of detectedTypes ?? []) assignedTypes.set(names[index] as string, type);
    for (const [column, type] of types.byColumn) {
      const name = names.includes(column) ? column : names[indexOfColumn(names, resolveColumn(names, column))];
      if (name === undefined)
        throw new RingraftError('BAD_REQUEST', `--types: ${unknownNameMessage('column', column, names)}`);
      assignedTypes.set(name, type);
    }
    if (detectedTypes !== undefined || !types.isAuto) return undefined;
    const untypedColumns = names.flatMap((name, columnIndex) =>
      assignedTypes.has(name) || (name !== '' && this.unnamedIndexes.has(columnIndex)) ? [] : { name, columnIndex },
    );
    return new TableSurvey(untypedColumns, this.layout.delimiter, hasDecimalComma);
  }

  private readonly toJson = ({ fields, line }: TableRow): string => {
    // A row without a key is rejected for that. It may be a footer, whose cells have other types.
    if (this.types.size === 0 || this.keyIndexes.every((index) => fields[this.names[index] ?? ''] === ''))
      return JSON.stringify(fields);
    const members = Object.entries(fields).flatMap(([column, cell]) => {
      if (cell === undefined) return [];
      const json = cellAsJson(
        { column, cell, line },
        this.types.get(column) ?? 'string',
        this.userOptions.hasDecimalComma === true,
      );
      return [`${JSON.stringify(column)}:${json}`];
    });
    return `{${members.join()}}`;
  };

  /** Throws BAD_REQUEST with the line number. */
  toRecord(cells: Cells, line: number, source: string): ImportedRecord {
    // Spreadsheets omit trailing empty cells in some rows, and add them in others.
    const hasExtraCells = cells.length > this.width && cells.findLastIndex((cell) => cell !== '') >= this.width;
    if (hasExtraCells || cells.length < Math.min(this.width, this.isExport ? minExportCells : 2)) {
      const formattedNames = this.names
        .slice(0, maxShownColumns)
        .map((name) => JSON.stringify(name.slice(0, maxShownNameLength)));
      const columns = `${formattedNames.join(', ')}${this.width > maxShownColumns ? ', ...' : ''}`;
      const count = cells.length < maxCells ? cells.length : `at least ${maxCells}`;
      throw errorAtLine(line, `the row has ${count} ${count === 1 ? 'cell' : 'cells'}, but the columns are ${columns}`);
    }
    const preparedCells = this.prepareCells(cells);
    const record = this.readRow(this.rowOf(preparedCells, line, source));
    if (record.key.length > 0) this.survey?.add(preparedCells, line);
    return record;
  }

  /**
   * Whether a row repeats the header, as happens in concatenated files. Throws if it is a header with fewer columns or
   * another order. A row of one cell never counts: a word list can contain the word in its header.
   */
  isRepeatedHeader(cells: Cells, line: number): boolean {
    const { names } = this.layout;
    if (cells.length > names.length || cells.length === 1) return false;
    const nameAt = (index: number): string => (cells[index] ?? '').trim().replace(/^"(.*)"$/, '$1');
    if (!cells.every((_, index) => this.headerNames.has(nameAt(index)))) return false;
    if (names.every((name, index) => name === nameAt(index))) return true;
    if (new Set(cells).size < cells.length || (cells.length < names.length && cells.includes(''))) return false;
    const remedy = `Import each table separately, using --to-line ${line - 1} for the first. If this line is a row, skip the header with --skip-lines and --no-header`;
    throw errorAtLine(line, `a second table begins here, with fewer or reordered columns. ${remedy}`);
  }

  private rowOf(cells: Cells, line: number, source: string): TableRow {
    const { names, unnamedIndexes } = this;
    const isKept = (index: number): boolean => !unnamedIndexes.has(index) || Boolean(cells[index]?.trim());
    // A header can end in very many unnamed columns. The cost of a short row must not depend on them.
    const columnIndexes =
      unnamedIndexes.size === 0
        ? this.namedIndexes
        : [...names.slice(0, cells.length).keys()]
            .filter(isKept)
            .concat(this.namedIndexes.filter((index) => index >= cells.length));
    const namedCells = columnIndexes.map((index) => [names[index], cells[index]] as const);
    return new TableRow(Object.fromEntries(namedCells), line, source, this.toJson);
  }

  /**
   * The error for a missing key or value column. Every row would fail, so the whole file is refused instead of being
   * rejected row by row.
   */
  private missingColumnError(key: string | undefined): RingraftError {
    const { header } = this.layout;
    const advice = key === undefined ? tableKeyAdvice(this.layout, this.userOptions) : undefined;
    if (header === undefined) {
      const remedy = advice ?? 'Choose among them with --key and --value';
      return new RingraftError('BAD_REQUEST', `the table has the columns ${this.names.join(', ')}. ${remedy}`);
    }
    if (header.line > 1 && /^\s*[{[]/.test(header.source)) {
      return errorAtLine(
        header.line,
        'JSON seems to begin here. Remove the lines above it, because JSON has no comments',
      );
    }
    const line = header.line + header.lines;
    // A table with one of the standard columns may only have misspelled the other, which the reader's error points out.
    if (advice !== undefined && !this.names.some((name) => /^(key|value)(b64)?$/i.test(name)))
      return new RingraftError('BAD_REQUEST', `--key is required. ${advice}`, { fields: { line } });
    let message = `line ${line}: the key column is missing`;
    try {
      this.readRow(this.rowOf(Array<string>(this.width).fill(''), line, ''));
    } catch (error) {
      message = messageOf(error);
    }
    const hint =
      this.width === 1
        ? 'if it has several columns, set --delimiter'
        : 'if it is a row, use --no-header, and if it is a title, use --skip-lines';
    // The reader's error then ends in the command to run.
    if (advice !== undefined) return new RingraftError('BAD_REQUEST', message, { fields: { line } });
    const fullMessage = `${message}${message.endsWith('?') ? '' : '.'} Line ${header.line} was read as the header: ${hint}`;
    return new RingraftError('BAD_REQUEST', fullMessage, { fields: { line } });
  }
}

/** Resolves the argument of `--key` or `--value` to a column name: by name first, then by number. */
function resolveColumn(names: readonly string[], requestedName: string): string {
  if (names.some((name) => name.toLowerCase() === requestedName.trim().toLowerCase())) return requestedName;
  return (
    names[isColumnNumber(requestedName) ? Number(requestedName) - 1 : indexOfColumn(names, requestedName)] ??
    requestedName
  );
}

function resolveKeyColumns(names: readonly string[], key: string): readonly string[] {
  const hasColumn = (name: string): boolean => indexOfColumn(names, resolveColumn(names, name)) >= 0;
  return splitKeyColumns(key, hasColumn).map((name) => resolveColumn(names, name));
}
