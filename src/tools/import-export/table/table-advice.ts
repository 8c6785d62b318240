/** Finds the options that a table without a key column needs. */
import {
  type AddedOptions,
  type AdviceOptions,
  bestKeyColumns,
  hasControlCharacters,
  keyAdvice,
} from '../key-advice.js';
import {
  isComment,
  isFollowedByBlank,
  mayBeTitle,
  mostCommonWidth,
  namedWidth,
  type TableLayout,
  type TableOptions,
  type TopRow,
  wouldDetectHeader,
} from './table-layout.js';
import { parseRowAt } from './table-rows.js';
import { TableSurvey } from './table-survey.js';

const maxSampledColumns = 200;

/** Years are common as column names, so they are no sign of a data row. */
const hasNumber = ({ names }: TopRow): boolean =>
  names.some((name) => /^[+-]?\d[\d.,]*$/.test(name) && !/^(19|20)\d\d$/.test(name));

export type TableAdvice = { readonly header: TopRow | undefined; readonly text: string };

/** The first row below the titles. A row that may be data is never passed over, even if it is short. */
function firstRowOf(rows: readonly TopRow[], width: number): TopRow | undefined {
  const isAsWide = (row: TopRow, index: number): boolean =>
    row.cells.length >= width && 2 * namedWidth(row) > namedWidth(rows[index + 1] ?? row);
  const firstWideRow = rows.find(isAsWide);
  if (firstWideRow === undefined) return rows[0];
  return rows.find((row) => row === firstWideRow || !(mayBeTitle(row, firstWideRow) || isFollowedByBlank(row, rows)));
}

/**
 * Without `--key` no column name confirms the header, so the first row below the titles is taken for it.
 * Returns undefined if there is no table of several columns, or if two columns have the same name.
 */
export function tableKeyAdvice(
  layout: TableLayout,
  options: TableOptions & AdviceOptions & { readonly value?: string | undefined },
): TableAdvice | undefined {
  const { topRows, header: heading } = layout;
  const rows = topRows.filter((row) => !isComment(row));
  const width = mostCommonWidth(rows);
  const isHeaderSpecified = heading === undefined || options.hasHeading === true || options.skipLines !== undefined;
  const firstRow = isHeaderSpecified ? (heading ?? rows[0]) : (firstRowOf(rows, width) ?? heading);
  if (firstRow === undefined || layout.names.length === 1) return undefined;
  const rowAbove = topRows[topRows.indexOf(firstRow) - 1];
  const isCommentedHeader =
    !isHeaderSpecified &&
    rowAbove !== undefined &&
    /^#\w/.test(rowAbove.source) &&
    rowAbove.cells.length >= Math.max(2, firstRow.cells.length);
  const isData =
    heading === undefined || (options.hasHeading === undefined && !isCommentedHeader && hasNumber(firstRow));
  const header = isData ? undefined : isCommentedHeader ? rowAbove : firstRow;
  const { delimiter } = header ?? firstRow;
  const cellsOf = ({ source }: TopRow) =>
    parseRowAt({ text: source, isLast: true }, 0, { delimiter, quoting: options.quoting ?? 'csv' })?.cells ?? [];
  const dataRows = rows.filter(({ line }) => line > (header?.line ?? firstRow.line - 1)).map(cellsOf);
  const columnNumbers = Array.from({ length: width }, (_, index) => String(index + 1));
  const names =
    options.columns ??
    header?.names.map((name, index) => (hasControlCharacters(name) ? String(index + 1) : name)) ??
    columnNumbers;
  const nonEmptyNames = names.filter((name) => name !== '');
  if (new Set(nonEmptyNames).size < nonEmptyNames.length) return undefined;
  const columns = names.slice(0, maxSampledColumns).map((name, index) => ({
    name,
    cells: dataRows.filter(({ length }) => length > 1).map((row) => row[index] ?? undefined),
  }));
  const keyColumns = bestKeyColumns(columns);
  const keys = keyColumns.length === 0 ? nonEmptyNames : keyColumns.map(({ name }) => name);
  const key = keyColumns.length === 0 ? keys[0] : keys.join();
  const isHeaderDetected =
    header === undefined ? firstRow === rows[0] : wouldDetectHeader(header, topRows, { ...options, key });
  const topRow = header ?? firstRow;
  const otherOptions: AddedOptions = {
    ...(!isHeaderSpecified && !isHeaderDetected && topRow.line > 1 && { 'skip-lines': String(topRow.line - 1) }),
    ...(isData && heading !== undefined && { 'no-header': true }),
    ...(isData && heading !== undefined && delimiter !== ',' && { delimiter: delimiter === '\t' ? 'tab' : delimiter }),
    // A key such as 2024 could also be the number of a column.
    ...(header !== undefined &&
      [...keys, options.value ?? ''].some((name) => /^\d+$/.test(name)) && {
        header: true,
        'skip-lines': String(header.line - 1),
      }),
  };
  const survey = new TableSurvey(
    columns.map(({ name }, index) => ({ name, columnIndex: index })),
    delimiter,
    false,
  );
  for (const row of dataRows) if (row.length > 1) survey.add(row, 0);
  const keyIndexes = keys.slice(0, Math.max(1, keyColumns.length)).map((name) => names.indexOf(name));
  const typedColumns = (options.types ?? options.value) === undefined && survey.typedColumns(keyIndexes);
  const typesHint = typedColumns
    ? `\nTo query ${typedColumns.names} as ${typedColumns.what}, add ${typedColumns.options}`
    : '';
  return { header, text: `${keyAdvice(keyColumns, 'column', options, otherOptions)}${typesHint}` };
}
