/** Finds the value-taking options on the command line, and reports those whose value yargs would silently drop. */
import { type Arguments, stringListArg } from './command.js';
import { operandAdvice, UsageError } from './failure.js';
import { type Argv, freeTextOptionName, inKebabCase, positionalsOf } from './yargs.js';

/** `value` is undefined if the option was given as `--no-NAME`. */
export type ExplicitOption = { readonly name: string; readonly value: string | undefined };

/**
 * Options that select what a command acts on. As for all options, the last value overrides earlier ones, such as those
 * of a shell alias. But a user who gives two of these may expect both to apply.
 */
const selectorOptions = [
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
    ? (freeTextOptionName(parser, option) ?? freeTextOptionName(parser, inKebabCase(option)))
    : freeTextOptionName(parser, `-${option.at(-1)}`);

/** `maskedArgv` is the command line as yargs sees it, without the operands after `--`. */
export function findExplicitOptions(parser: Argv, maskedArgv: readonly string[]): readonly ExplicitOption[] {
  return maskedArgv.flatMap((word, index): readonly ExplicitOption[] => {
    const [, negation, option, inlineValue] = /^(--no-)?([\w-]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (option === undefined || !word.startsWith('-')) return [];
    const name = nameOfOption(parser, negation === undefined ? option : `--${option}`);
    if (name === undefined) return [];
    return [{ name, value: negation === undefined ? (inlineValue ?? maskedArgv[index + 1] ?? '') : undefined }];
  });
}

const hasSeveralValues = (explicitOptions: readonly ExplicitOption[], option: string): boolean =>
  new Set(explicitOptions.filter(({ name }) => name === option).map(({ value }) => value)).size > 1;

export const overriddenSelectors = (explicitOptions: readonly ExplicitOption[]): readonly string[] =>
  selectorOptions.filter((name) => hasSeveralValues(explicitOptions, name));

/**
 * yargs reads the one word `-t 5s` as an option with its value, and `-h is short` as `--no-help`. Throws a UsageError for
 * the latter, and for the former if the command would then take its value from standard input.
 */
export function refuseSentenceAsOption(maskedArgv: readonly string[], isValueMissing: boolean): void {
  const sentence = maskedArgv.find((word) => (isValueMissing ? /^-[A-Za-z]\s/ : /^-h\s/).test(word));
  if (sentence === undefined) return;
  throw new UsageError(`${JSON.stringify(sentence)} begins like an option. ${operandAdvice}`);
}

/** Throws a UsageError that names the option whose value would be lost. */
export function refuseDroppedOptionValues(
  parser: Argv,
  explicitOptions: readonly ExplicitOption[],
  args: Arguments,
): void {
  const positionals = positionalsOf(parser);
  for (const { name, value } of explicitOptions) {
    if (value === undefined) {
      // yargs would set the option to `false`, which would become a request id, a key or a path. `--announce` does
      // accept false.
      if (name !== 'announce')
        throw new UsageError(`unknown option --no-${name}: --${name} requires a value, and cannot be negated`);
    } else if (positionals.includes(name)) {
      // yargs uses `--key` as the positional argument `<key>`, but drops it if that argument is given too.
      const isUsed = args[name] === value || (Array.isArray(args[name]) && stringListArg(args, name).includes(value));
      if (!isUsed) throw new UsageError(`unknown option --${name}. Pass ${JSON.stringify(value)} as an argument`);
    } else if (name === 'filter' && hasSeveralValues(explicitOptions, name)) {
      throw new UsageError(`--${name} can be given only once. Separate several patterns with spaces`);
    }
  }
}
