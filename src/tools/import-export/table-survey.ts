/** Detects which columns of a table hold numbers or booleans, and tells the user how they are stored. */
import { formatCount, shellWord } from '../../base/text/index.js';
import { ColumnSurvey, type ColumnType } from './column-types.js';
import { hasControls } from './key-advice.js';
import { quoted } from './record.js';

/** A column with its index among the cells of a row. */
export type Column = { readonly name: string; readonly at: number };

type Surveyed = Column & {
  readonly survey: ColumnSurvey;
  /** Reads the column with a decimal comma, unless `--decimal-comma` was given. */
  readonly withComma: ColumnSurvey | undefined;
};

const maxShownColumns = 10;

export function columnList(names: readonly string[]): string {
  const more = names.length - maxShownColumns;
  const shown = names.slice(0, maxShownColumns).map(quoted).join(', ');
  return `${names.length === 1 ? 'column' : 'columns'} ${shown}${more > 0 ? ` and ${formatCount(more)} more` : ''}`;
}

const namesOf = (columns: readonly Column[]): string => columnList(columns.map(({ name }) => name));

/** How `--types` names a column. A comma would end the item. */
export const typeItem = ({ name, at }: Column, type: ColumnType): string =>
  `${/^$|,/.test(name) || hasControls(name) ? at + 1 : name}:${type}`;

const needsComma = ({ survey, withComma }: Surveyed): boolean =>
  survey.typeWithNulls === 'string' && withComma?.typeWithNulls === 'number';

function numberAdvice(column: Surveyed): string {
  const { canBeNumbers, losses } = column.survey;
  if (!canBeNumbers) return '';
  const loss = losses.size === 0 ? '' : ` (which drops ${[...losses].join(' and ')})`;
  return `. To store numbers, add ${shellWord(typeItem(column, 'number'))} to --types${loss}`;
}

export class TableSurvey {
  rows = 0;
  private readonly columns: readonly Surveyed[];

  constructor(columns: readonly Column[], delimiter: string, hasDecimalComma: boolean) {
    this.columns = columns.map((column) => ({
      ...column,
      // Spreadsheets write semicolons in the countries where a point separates thousands.
      survey: new ColumnSurvey(column.name, hasDecimalComma ? ',' : '.', !hasDecimalComma && delimiter === ';'),
      withComma: hasDecimalComma ? undefined : new ColumnSurvey(column.name, ',', true),
    }));
  }

  add(cells: readonly (string | null)[], line: number): void {
    this.rows++;
    for (const { at, survey, withComma } of this.columns) {
      if (at >= cells.length) return;
      survey.add(cells[at], line);
      withComma?.add(cells[at], line);
    }
  }

  /** The detected types, by the index of the column. */
  get types(): ReadonlyMap<number, ColumnType> {
    return new Map(this.columns.map(({ at, survey }) => [at, survey.type]));
  }

  /** The report of `--types auto`. */
  notesOfDetection(): readonly string[] {
    const typed = (['number', 'boolean'] as const).flatMap((type) => {
      const columns = this.columns.filter(({ survey }) => survey.type === type);
      return columns.length === 0 ? [] : [`stored as ${type}s: ${namesOf(columns)}`];
    });
    const withComma = this.columns.filter(needsComma);
    const doubtful = this.columns.filter((column) => !needsComma(column) && column.survey.reasonForText !== undefined);
    const reasons = doubtful
      .slice(0, maxShownColumns)
      .map(
        (column) =>
          `stored as text: ${namesOf([column])}, because ${column.survey.reasonForText}${numberAdvice(column)}`,
      );
    const further = doubtful.slice(maxShownColumns);
    return [
      ...typed,
      ...reasons,
      ...(further.length === 0 ? [] : [`also stored as text: ${namesOf(further)}`]),
      ...(withComma.length === 0
        ? []
        : [`stored as text: ${namesOf(withComma)}. If the commas are decimal commas, add --decimal-comma`]),
    ];
  }

  /** The note of an import without `--types`. */
  noteOfText(keyAt: number): string | undefined {
    const typed = this.typedColumns(keyAt);
    if (typed === undefined) return undefined;
    const { what, names, options } = typed;
    const fix = `To query them as ${what}, import with ${options}`;
    return `the ${what} in ${names} are stored as text, and an index compares them as text. ${fix}`;
  }

  /** The columns that `--types` would change, and the options that do so. The key column alone is not worth them. */
  typedColumns(keyAt: number): Readonly<Record<'what' | 'names' | 'options', string>> | undefined {
    const isTyped = (column: Surveyed): boolean => column.survey.typeWithNulls !== 'string' || needsComma(column);
    const columns = this.columns.filter((column) => column.at !== keyAt && isTyped(column));
    if (columns.length === 0) return undefined;
    const booleans = columns.filter(({ survey }) => survey.typeWithNulls === 'boolean').length;
    const what = booleans === 0 ? 'numbers' : booleans === columns.length ? 'booleans' : 'numbers and booleans';
    // Detection takes `NA` for text, so such a column must be named.
    const named = columns.flatMap((column) => {
      const { type, typeWithNulls } = (needsComma(column) && column.withComma) || column.survey;
      return type === typeWithNulls ? [] : [typeItem(column, typeWithNulls)];
    });
    const options = `--types ${shellWord(['auto', ...named].join())}${columns.some(needsComma) ? ' --decimal-comma' : ''}`;
    return { what, names: namesOf(columns), options };
  }
}
