/** Finds the value-taking options on the command line, and reports those whose value yargs would silently drop. */
import { type Arguments, texts } from './command.js';
import { operandAdvice, UsageError } from './failure.js';
import { type Argv, inKebabCase, optionWithText, positionalsOf } from './yargs.js';

/** `value` is undefined if the option was given as `--no-NAME`. */
export type TypedOption = { readonly name: string; readonly value: string | undefined };

/**
 * Options that select what a command acts on. As for all options, the last value overrides earlier ones, such as those
 * of a shell alias. But a user who gives two of these may expect both to apply.
 */
const selectors = [
  'prefix',
  'key',
  'value',
  'field',
  'lease',
  'revision',
  'rank',
  'from-file',
  'exec',
  'from',
  'to',
  'at',
  'as',
  'id',
  'source',
  'from-nats-kv',
  'redis-database',
  'zones',
];

/** In combined short options, the last letter takes the value. */
const nameOfOption = (parser: Argv, option: string): string | undefined =>
  option.startsWith('--')
    ? (optionWithText(parser, option) ?? optionWithText(parser, inKebabCase(option)))
    : optionWithText(parser, `-${option.at(-1)}`);

/** `words` is the command line as yargs sees it, without the operands after `--`. */
export function typedOptions(parser: Argv, words: readonly string[]): readonly TypedOption[] {
  return words.flatMap((word, at): readonly TypedOption[] => {
    const [, negation, option, attached] = /^(--no-)?([\w-]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (option === undefined || !word.startsWith('-')) return [];
    const name = nameOfOption(parser, negation === undefined ? option : `--${option}`);
    if (name === undefined) return [];
    return [{ name, value: negation === undefined ? (attached ?? words[at + 1] ?? '') : undefined }];
  });
}

const hasSeveralValues = (typed: readonly TypedOption[], option: string): boolean =>
  new Set(typed.filter(({ name }) => name === option).map(({ value }) => value)).size > 1;

export const overriddenSelectors = (typed: readonly TypedOption[]): readonly string[] =>
  selectors.filter((name) => hasSeveralValues(typed, name));

/**
 * yargs reads the one word `-t 5s` as an option with its value, and `-h is short` as `--no-help`. Throws a UsageError for
 * the latter, and for the former if the command would then take its value from standard input.
 */
export function refuseSentenceAsOption(words: readonly string[], lacksValue: boolean): void {
  const sentence = words.find((word) => (lacksValue ? /^-[A-Za-z]\s/ : /^-h\s/).test(word));
  if (sentence === undefined) return;
  throw new UsageError(`${JSON.stringify(sentence)} begins like an option. ${operandAdvice}`);
}

/** Throws a UsageError that names the option whose value would be lost. */
export function refuseLostValues(parser: Argv, typed: readonly TypedOption[], args: Arguments): void {
  const positionals = positionalsOf(parser);
  for (const { name, value } of typed) {
    if (value === undefined) {
      // yargs would set the option to `false`, which would become a request id, a key or a path. `--announce` does
      // accept false.
      if (name !== 'announce')
        throw new UsageError(`unknown option --no-${name}: --${name} requires a value, and cannot be negated`);
    } else if (positionals.includes(name)) {
      // yargs uses `--key` as the positional argument `<key>`, but drops it if that argument is given too.
      const isTaken = args[name] === value || (Array.isArray(args[name]) && texts(args, name).includes(value));
      if (!isTaken) throw new UsageError(`unknown option --${name}. Pass ${JSON.stringify(value)} as an argument`);
    } else if (name === 'filter' && hasSeveralValues(typed, name)) {
      throw new UsageError(`--${name} can be given only once. Separate several patterns with spaces`);
    }
  }
}
