/** Finds the options that a table without a key column needs. */
import { type AddedOptions, type Advising, bestKey, hasControls, keyAdvice } from './key-advice.js';
import {
  findsHeader,
  isComment,
  type Layout,
  mayBeTitle,
  namedWidth,
  standsApart,
  type TableOptions,
  type TopRow,
  usualWidth,
} from './table-layout.js';
import { rowAt } from './table-rows.js';
import { TableSurvey } from './table-survey.js';

const maxSampledColumns = 200;

/** Years are common as column names, so they are no sign of a data row. */
const hasNumber = ({ names }: TopRow): boolean =>
  names.some((name) => /^[+-]?\d[\d.,]*$/.test(name) && !/^(19|20)\d\d$/.test(name));

export type TableAdvice = { readonly header: TopRow | undefined; readonly text: string };

/** The first row below the titles. A row that may be data is never passed over, even if it is short. */
function firstRowOf(rows: readonly TopRow[], width: number): TopRow | undefined {
  const isAsWide = (row: TopRow, at: number): boolean =>
    row.cells.length >= width && 2 * namedWidth(row) > namedWidth(rows[at + 1] ?? row);
  const wide = rows.find(isAsWide);
  if (wide === undefined) return rows[0];
  return rows.find((row) => row === wide || !(mayBeTitle(row, wide) || standsApart(row, rows)));
}

/**
 * Without `--key` no column name confirms the header, so the first row below the titles is taken for it.
 * Returns undefined if there is no table of several columns, or if two columns have the same name.
 */
export function tableKeyAdvice(
  layout: Layout,
  options: TableOptions & Advising & { readonly value?: string | undefined },
): TableAdvice | undefined {
  const { topRows, heading } = layout;
  const rows = topRows.filter((row) => !isComment(row));
  const width = usualWidth(rows);
  const isChosen = heading === undefined || options.hasHeading === true || options.skipLines !== undefined;
  const first = isChosen ? (heading ?? rows[0]) : (firstRowOf(rows, width) ?? heading);
  if (first === undefined || layout.names.length === 1) return undefined;
  const above = topRows[topRows.indexOf(first) - 1];
  const isCommentedHeader =
    !isChosen &&
    above !== undefined &&
    /^#\w/.test(above.source) &&
    above.cells.length >= Math.max(2, first.cells.length);
  const isData = heading === undefined || (options.hasHeading === undefined && !isCommentedHeader && hasNumber(first));
  const header = isData ? undefined : isCommentedHeader ? above : first;
  const { delimiter } = header ?? first;
  const cellsOf = ({ source }: TopRow) =>
    rowAt({ text: source, isLast: true }, 0, { delimiter, quoting: options.quoting ?? 'csv' })?.cells ?? [];
  const data = rows.filter(({ line }) => line > (header?.line ?? first.line - 1)).map(cellsOf);
  const numbers = Array.from({ length: width }, (_, at) => String(at + 1));
  const names =
    options.columns ?? header?.names.map((name, at) => (hasControls(name) ? String(at + 1) : name)) ?? numbers;
  const filled = names.filter((name) => name !== '');
  if (new Set(filled).size < filled.length) return undefined;
  const columns = names
    .slice(0, maxSampledColumns)
    .map((name, at) => ({ name, cells: data.filter(({ length }) => length > 1).map((row) => row[at] ?? undefined) }));
  const best = bestKey(columns);
  const keys = best === undefined ? filled : [best.name];
  const isFound = header === undefined ? first === rows[0] : findsHeader(header, topRows, { ...options, key: keys[0] });
  const top = header ?? first;
  const others: AddedOptions = {
    ...(!isChosen && !isFound && top.line > 1 && { 'skip-lines': String(top.line - 1) }),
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
    columns.map(({ name }, at) => ({ name, at })),
    delimiter,
    false,
  );
  for (const row of data) if (row.length > 1) survey.add(row, 0);
  const typed = (options.types ?? options.value) === undefined && survey.typedColumns(names.indexOf(keys[0] ?? ''));
  const offer = typed ? `\nTo query ${typed.names} as ${typed.what}, add ${typed.options}` : '';
  return { header, text: `${keyAdvice(columns, 'column', options, others)}${offer}` };
}
