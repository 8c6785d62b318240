/** Finds the value-taking options on the command line, and reports those whose value yargs would silently drop. */
import { findFreeTextArgument, inKebabCase, isOperand, type NamedArgument, type ParsedWords } from './arguments.js';
import { operandAdvice, UsageError } from './failure.js';
import { commonOptions } from './global-options.js';

/** `value` is undefined if the option was given as `--no-NAME`. */
export type ExplicitOption = { readonly argument: NamedArgument; readonly value: string | undefined };

/** In combined short options, the last letter takes the value. */
const argumentOf = (declared: readonly NamedArgument[], option: string): NamedArgument | undefined =>
  option.startsWith('--')
    ? (findFreeTextArgument(declared, option) ?? findFreeTextArgument(declared, inKebabCase(option)))
    : findFreeTextArgument(declared, `-${option.at(-1)}`);

/** `maskedArgv` is the command line as yargs sees it, without the operands after `--`. */
export function findExplicitOptions(
  declared: readonly NamedArgument[],
  maskedArgv: readonly string[],
): readonly ExplicitOption[] {
  return maskedArgv.flatMap((word, index): readonly ExplicitOption[] => {
    // A short option may have its value attached, as in `-n5`.
    const withEquals = word.replace(/^-[A-Za-z]+(?=[^A-Za-z=])/, '$&=');
    const [, negation, option, inlineValue] = /^(--no-)?([\w-]+)(?:=(.*))?$/s.exec(withEquals) ?? [];
    if (option === undefined || !word.startsWith('-')) return [];
    const argument = argumentOf(declared, negation === undefined ? option : `--${option}`);
    if (argument === undefined) return [];
    return [{ argument, value: negation === undefined ? (inlineValue ?? maskedArgv[index + 1] ?? '') : undefined }];
  });
}

const hasSeveralValues = (explicitOptions: readonly ExplicitOption[], option: NamedArgument): boolean =>
  new Set(explicitOptions.filter(({ argument }) => argument === option).map(({ value }) => value)).size > 1;

/** yargs would keep only the last value of a selector. */
export const overriddenSelectorDoubts = (
  declared: readonly NamedArgument[],
  explicitOptions: readonly ExplicitOption[],
): readonly string[] =>
  declared
    .filter((argument) => argument.selects && hasSeveralValues(explicitOptions, argument))
    .map(({ name }) => `--${name} is given more than once. Give it once`);

/**
 * yargs reads the one word `-t 5s` as an option with its value, and `-h is short` as `--no-help`. Throws a UsageError for
 * the latter, and for the former if the command would then take its value from standard input.
 */
export function refuseSentenceAsOption(
  declared: readonly NamedArgument[],
  maskedArgv: readonly string[],
  parsed: ParsedWords,
): void {
  const valueSources = declared.filter(({ gives }) => gives === 'value');
  const isValueMissing = valueSources.length > 0 && valueSources.every(({ name }) => parsed[name] === undefined);
  const sentence = maskedArgv.find((word) => (isValueMissing ? /^-[A-Za-z]\s/ : /^-h\s/).test(word));
  if (sentence === undefined) return;
  throw new UsageError(`${JSON.stringify(sentence)} begins like an option. ${operandAdvice}`);
}

/** Throws a UsageError that names the option whose value would be lost. `masked` still has the placeholders. */
export function refuseDroppedOptionValues(explicitOptions: readonly ExplicitOption[], masked: ParsedWords): void {
  for (const { argument, value } of explicitOptions) {
    const { name, isNegatable, repetitionAdvice } = argument;
    if (value === undefined) {
      // yargs would set the option to `false`, which would become a request id, a key or a path.
      if (!isNegatable)
        throw new UsageError(`unknown option --no-${name}: --${name} requires a value, and cannot be negated`);
    } else if (isOperand(argument)) {
      // yargs uses `--key` as the operand `<key>`, but drops it if that operand is given too.
      const isUsed = [masked[name]].flat().includes(value);
      if (!isUsed) throw new UsageError(`unknown option --${name}. Pass ${JSON.stringify(value)} as an argument`);
    } else if (repetitionAdvice !== undefined && hasSeveralValues(explicitOptions, argument)) {
      throw new UsageError(`--${name} can be given only once. ${repetitionAdvice}`);
    }
  }
}

/**
 * Throws a UsageError for a selector that is empty on the command line, as in `--prefix "$UNSET"`. That includes the
 * global options, which select the cluster and the bucket: an empty `--state-dir` would be the working directory.
 */
export function refuseEmptySelectors(
  declared: readonly NamedArgument[],
  explicitOptions: readonly ExplicitOption[],
  parsed: ParsedWords,
): void {
  for (const argument of declared) {
    const { name, selects = commonOptions.includes(argument), mayBeEmpty, isRequired, emptyAdvice } = argument;
    if (!selects || mayBeEmpty || parsed[name] !== '') continue;
    const advice = emptyAdvice ?? (isRequired ? 'Give a value' : 'Give a value, or leave it out');
    if (isOperand(argument)) throw new UsageError(`the ${name} must not be empty. ${advice}`);
    if (explicitOptions.some((option) => option.argument === argument))
      throw new UsageError(`--${name} must not be empty. ${advice}`);
  }
}
