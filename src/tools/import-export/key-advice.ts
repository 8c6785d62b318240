/** Chooses the key columns from the first rows of a file, and gives the command that imports the file with it. */
import { pluralize } from '../../base/text/index.js';
import { quotedExcerpt } from './record-errors.js';

/** Options by their names without dashes. `true` stands for a switch. */
export type AddedOptions = Readonly<Record<string, string | true>>;

export type AdviceOptions = {
  /** Returns the user's command line, quoted for a shell, with these options added or replaced. */
  readonly commandWith?: ((options: AddedOptions) => string) | undefined;
};

/** The first cells of a column or field. Undefined stands for a cell that cannot be a key. */
export type SampledColumn = { readonly name: string; readonly cells: readonly (string | undefined)[] };

/** The names that suggest a key, best first. */
const keyNamePatterns = [
  /^(key|_?id|uuid|guid)$/i,
  /([\W_](id|ID|Id)|[a-z](ID|Id))$|^(sku|slug|isbn)$/,
  /code|name$|mail/i,
];

function rankOf({ name }: SampledColumn): number {
  const rank = keyNamePatterns.findIndex((pattern) => pattern.test(name.slice(name.lastIndexOf('.') + 1)));
  return rank < 0 ? keyNamePatterns.length : rank;
}

/** Pairs are formed of only this many columns, because their number grows with the square. */
const maxPairedColumns = 12;

const isFilled = ({ name, cells }: SampledColumn): boolean =>
  name !== '' && cells.every((cell) => Boolean(cell?.trim()));

function isUnique(columns: readonly SampledColumn[]): boolean {
  const keys = (columns[0]?.cells ?? []).map((_, row) => JSON.stringify(columns.map(({ cells }) => cells[row])));
  return new Set(keys).size === keys.length;
}

/** Returns a column that is filled and different in every row, or else such a pair, or else none. */
export function bestKeyColumns(columns: readonly SampledColumn[]): readonly SampledColumn[] {
  const ranked = columns.filter(isFilled).sort((a, b) => rankOf(a) - rankOf(b));
  const pairs = ranked
    .slice(0, maxPairedColumns)
    .flatMap((second, index) => ranked.slice(0, index).map((first) => [first, second]));
  const best = [...ranked.map((column) => [column]), ...pairs].find(isUnique) ?? [];
  return columns.filter((column) => best.includes(column));
}

/** A terminal would act on such a name when the command is shown or pasted. */
export const hasControlCharacters = (name: string): boolean => /\p{Cc}/u.test(name);

const withPlaceholder = ([name, value]: readonly [string, string | true]) =>
  [
    name,
    value === true || !hasControlCharacters(value) ? value : name === 'delimiter' ? 'DELIMITER' : 'FIELD',
  ] as const;

/** Ends a message with a command on a line of its own. */
export const commandSuggestion = ({ commandWith }: AdviceOptions, options: AddedOptions): string =>
  commandWith === undefined
    ? ''
    : `, run:\n  ${commandWith(Object.fromEntries(Object.entries(options).map(withPlaceholder)))}`;

/** `keyColumns` is empty if none were found. `noun` is what the format calls a column. `otherOptions` are the options that the file needs besides `--key`. */
export function keyAdvice(
  keyColumns: readonly SampledColumn[],
  noun: 'column' | 'field',
  adviceOptions: AdviceOptions,
  otherOptions: AddedOptions = {},
): string {
  const [firstColumn, secondColumn] = keyColumns;
  if (firstColumn === undefined) {
    const command = commandSuggestion(adviceOptions, { ...otherOptions, key: noun.toUpperCase() });
    return `No ${noun} is filled and different in every row, and rows with the same key replace each other. After choosing one, or several with commas between them${command}`;
  }
  const names = keyColumns.map(({ name }) => name);
  const [label, verb] = secondColumn === undefined ? [noun, 'is'] : [`${noun}s`, 'together are'];
  const rows = firstColumn.cells.length;
  const evidence = rows > 1 ? `, which ${verb} unique in the first ${pluralize(rows, 'row')}` : '';
  const command = commandSuggestion(adviceOptions, { ...otherOptions, key: names.join() });
  return `To take the keys from ${label} ${names.map(quotedExcerpt).join(' and ')}${evidence}${command}`;
}
