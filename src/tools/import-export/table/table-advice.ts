/**
 * Writes the commands that may import a table for which no key column was named.
 *
 * Invariant: only a column name can confirm a header, so there is a command for each way to read the table that the
 * user's options leave open.
 */
import { type AdviceOptions, bestKeyColumns, hasControlCharacters, keyAdvice } from '../key-advice.js';
import { quotedExcerpt } from '../record-errors.js';
import {
  isComment,
  isFollowedByBlank,
  likeliestDelimiters,
  mayBeTitle,
  mostCommonWidth,
  namedWidth,
  type TableLayout,
  type TableOptions,
  type TopRow,
  topRow,
  wouldDetectHeader,
} from './table-layout.js';

type TableAdviceOptions = TableOptions & AdviceOptions & { readonly value?: string | undefined };

/** One way to read a table. `rows` are its first rows, split at `delimiter`. */
type Reading = {
  readonly rows: readonly TopRow[];
  readonly header: TopRow | undefined;
  readonly delimiter: string;
  readonly isDelimiterAmbiguous: boolean;
};

const maxSampledColumns = 200;

/** The first row below the titles, and a comment such as `#id,name` above it. */
function possibleHeaders(topRows: readonly TopRow[]): readonly TopRow[] {
  const rows = topRows.filter((row) => !isComment(row));
  const width = mostCommonWidth(rows);
  const wideRow = rows.find(
    (row, index) => row.cells.length >= width && 2 * namedWidth(row) > namedWidth(rows[index + 1] ?? row),
  );
  const firstRow = rows.find(
    (row) => wideRow === undefined || row === wideRow || !(mayBeTitle(row, wideRow) || isFollowedByBlank(row, rows)),
  );
  if (firstRow === undefined) return [];
  const rowAbove = topRows[topRows.indexOf(firstRow) - 1];
  const isCommentedHeader =
    rowAbove !== undefined && /^#\w/.test(rowAbove.source) && rowAbove.cells.length >= firstRow.cells.length;
  return isCommentedHeader ? [rowAbove, firstRow] : [firstRow];
}

function readingsOf(layout: TableLayout, options: TableAdviceOptions): readonly Reading[] {
  const { topRows, header, declaredDelimiter } = layout;
  const delimiters = declaredDelimiter === undefined ? likeliestDelimiters(topRows) : [declaredDelimiter];
  return delimiters.flatMap((delimiter) => {
    const rows = topRows.flatMap(
      ({ source, line }) => topRow({ text: source, isLast: true }, 0, line, { ...options, delimiter }) ?? [],
    );
    const headers = header === undefined ? [] : possibleHeaders(rows);
    const choices = options.hasHeading === true ? headers : [...headers, undefined];
    return choices.map((choice) => ({ rows, header: choice, delimiter, isDelimiterAmbiguous: delimiters.length > 1 }));
  });
}

/** Returns undefined if the reading gives two columns the same name. */
function adviceFor(reading: Reading, layout: TableLayout, options: TableAdviceOptions): string | undefined {
  const { rows, header, delimiter } = reading;
  const dataRows = rows.filter((row) => !isComment(row) && row.line > (header?.line ?? 0) && row.cells.length > 1);
  const names =
    options.columns ??
    header?.names.map((name, index) => (hasControlCharacters(name) ? String(index + 1) : name)) ??
    Array.from({ length: mostCommonWidth(dataRows) }, (_, index) => String(index + 1));
  const nonEmptyNames = names.filter((name) => name !== '');
  if (new Set(nonEmptyNames).size < nonEmptyNames.length) return undefined;
  const keyColumns = bestKeyColumns(
    names
      .slice(0, maxSampledColumns)
      .map((name, index) => ({ name, cells: dataRows.map(({ cells }) => cells[index] ?? undefined) })),
  );
  const keys = keyColumns.length === 0 ? nonEmptyNames.slice(0, 1) : keyColumns.map(({ name }) => name);
  // A key such as 2024 could also be the number of a column.
  const hasNumericName = [...keys, options.value ?? ''].some((name) => /^\d+$/.test(name));
  const isFound = (row: TopRow): boolean =>
    !hasNumericName && wouldDetectHeader(row, layout.topRows, { ...options, key: keys.join() });
  const needsDelimiter =
    reading.isDelimiterAmbiguous ||
    layout.topRows.some((row) => row.line === header?.line && row.delimiter !== delimiter);
  return keyAdvice(keyColumns, 'column', options, {
    ...(header === undefined && layout.header !== undefined && { 'no-header': true }),
    ...(header !== undefined && !isFound(header) && { header: true, 'skip-lines': String(header.line - 1) }),
    ...(needsDelimiter && { delimiter }),
  });
}

/** Returns undefined if there is no table of several columns, or if two columns may have the same name. */
export function tableKeyAdvice(layout: TableLayout, options: TableAdviceOptions): string | undefined {
  if (layout.names.length === 1) return undefined;
  const readings = readingsOf(layout, options);
  const advices = readings.map((reading) => adviceFor(reading, layout, options));
  if (advices.includes(undefined)) return undefined;
  if (advices.length < 2) return advices[0];
  const choices = readings.map(({ header, delimiter, isDelimiterAmbiguous }, index) => {
    const headerText = header === undefined ? 'has no header' : `has the header ${quotedExcerpt(header.source)}`;
    const delimiterText = isDelimiterAmbiguous ? `, and the delimiter ${JSON.stringify(delimiter)}` : '';
    return `If the table ${headerText}${delimiterText}: ${advices[index]}`;
  });
  return ['Choose the command that fits the file.', ...choices].join('\n');
}
