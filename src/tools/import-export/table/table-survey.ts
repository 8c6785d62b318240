/** Detects which columns of a table hold numbers or booleans, and tells the user how they are stored. */
import { formatCount, shellQuote } from '../../../base/text/index.js';
import { hasControlCharacters } from '../key-advice.js';
import { quotedExcerpt } from '../record-errors.js';
import { ColumnSurvey, type ColumnType } from './column-types.js';

/** A column with its index among the cells of a row. */
export type IndexedColumn = { readonly name: string; readonly columnIndex: number };

type SurveyedColumn = IndexedColumn & {
  readonly survey: ColumnSurvey;
  /** Reads the column with a decimal comma, unless `--decimal-comma` was given. */
  readonly decimalCommaSurvey: ColumnSurvey | undefined;
};

const maxShownColumns = 10;

function columnList(names: readonly string[]): string {
  const hiddenCount = names.length - maxShownColumns;
  const formattedNames = names.slice(0, maxShownColumns).map(quotedExcerpt).join(', ');
  return `${names.length === 1 ? 'column' : 'columns'} ${formattedNames}${hiddenCount > 0 ? ` and ${formatCount(hiddenCount)} more` : ''}`;
}

const namesOf = (columns: readonly IndexedColumn[]): string => columnList(columns.map(({ name }) => name));

/** How `--types` names a column. A comma would end the item. */
export const typesOptionItem = ({ name, columnIndex: index }: IndexedColumn, type: ColumnType): string =>
  `${/^$|,/.test(name) || hasControlCharacters(name) ? index + 1 : name}:${type}`;

const needsDecimalComma = ({ survey, decimalCommaSurvey }: SurveyedColumn): boolean =>
  survey.typeWithNulls === 'string' && decimalCommaSurvey?.typeWithNulls === 'number';

function numberAdvice(column: SurveyedColumn): string {
  const { canBeNumbers, lostFormatting } = column.survey;
  if (!canBeNumbers) return '';
  const loss = lostFormatting.size === 0 ? '' : ` (which drops ${[...lostFormatting].join(' and ')})`;
  return `. To store numbers, add ${shellQuote(typesOptionItem(column, 'number'))} to --types${loss}`;
}

export class TableSurvey {
  private readonly columns: readonly SurveyedColumn[];

  constructor(columns: readonly IndexedColumn[], delimiter: string, hasDecimalComma: boolean) {
    this.columns = columns.map((column) => ({
      ...column,
      // Spreadsheets write semicolons in the countries where a point separates thousands.
      survey: new ColumnSurvey(column.name, hasDecimalComma ? ',' : '.', !hasDecimalComma && delimiter === ';'),
      decimalCommaSurvey: hasDecimalComma ? undefined : new ColumnSurvey(column.name, ',', true),
    }));
  }

  add(cells: readonly (string | null)[], line: number): void {
    for (const { columnIndex: index, survey, decimalCommaSurvey } of this.columns) {
      if (index >= cells.length) return;
      survey.add(cells[index], line);
      decimalCommaSurvey?.add(cells[index], line);
    }
  }

  /** The detected types, by the index of the column. */
  get types(): ReadonlyMap<number, ColumnType> {
    return new Map(this.columns.map(({ columnIndex: index, survey }) => [index, survey.type]));
  }

  /** The report of `--types auto`. */
  detectionNotices(): readonly string[] {
    const typeNotices = (['number', 'boolean'] as const).flatMap((type) => {
      const columns = this.columns.filter(({ survey }) => survey.type === type);
      return columns.length === 0 ? [] : [`stored as ${type}s: ${namesOf(columns)}`];
    });
    const commaColumns = this.columns.filter(needsDecimalComma);
    const textColumns = this.columns.filter(
      (column) => !needsDecimalComma(column) && column.survey.reasonForText !== undefined,
    );
    const reasons = textColumns
      .slice(0, maxShownColumns)
      .map(
        (column) =>
          `stored as text: ${namesOf([column])}, because ${column.survey.reasonForText}${numberAdvice(column)}`,
      );
    const remainingColumns = textColumns.slice(maxShownColumns);
    return [
      ...typeNotices,
      ...reasons,
      ...(remainingColumns.length === 0 ? [] : [`also stored as text: ${namesOf(remainingColumns)}`]),
      ...(commaColumns.length === 0
        ? []
        : [`stored as text: ${namesOf(commaColumns)}. If the commas are decimal commas, add --decimal-comma`]),
    ];
  }
}
