/** Chooses a key column from the first rows of a file, and gives the command that imports the file with it. */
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

const isUnique = ({ name, cells }: SampledColumn): boolean =>
  name !== '' && cells.every((cell) => Boolean(cell?.trim())) && new Set(cells).size === cells.length;

export const bestKeyColumn = (columns: readonly SampledColumn[]): SampledColumn | undefined =>
  columns.filter(isUnique).sort((a, b) => rankOf(a) - rankOf(b))[0];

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

/** `noun` is what the format calls a column. `otherOptions` are the options that the file needs besides `--key`. */
export function keyAdvice(
  columns: readonly SampledColumn[],
  noun: 'column' | 'field',
  adviceOptions: AdviceOptions,
  otherOptions: AddedOptions = {},
): string {
  const bestColumn = bestKeyColumn(columns);
  if (bestColumn === undefined) {
    const command = commandSuggestion(adviceOptions, { ...otherOptions, key: noun.toUpperCase() });
    return `No ${noun} is filled and different in every row, and rows with the same key replace each other. After choosing one${command}`;
  }
  const rows = bestColumn.cells.length;
  const evidence = rows > 1 ? `, which is unique in the first ${pluralize(rows, 'row')}` : '';
  return `To take the keys from ${noun} ${quotedExcerpt(bestColumn.name)}${evidence}${commandSuggestion(adviceOptions, { ...otherOptions, key: bestColumn.name })}`;
}
