/** The options that were typed with a value, and the refusal of those whose value yargs would drop. */
import { type Arguments, texts } from './command.js';
import { UsageError } from './failure.js';
import { type Argv, inKebabCase, optionWithText, positionalsOf } from './yargs.js';

/** `value` undefined: it was typed as `--no-NAME`. */
export type TypedOption = { readonly name: string; readonly value: string | undefined };

/**
 * Options that say what a command acts on. Two values mean both to the user, and only one could count. Other options are settings:
 * the last value overrides earlier ones, such as those of an alias.
 */
const selectors = [
  ...['prefix', 'key', 'value', 'field', 'lease', 'revision', 'rank', 'from-file', 'exec'],
  ...['from', 'to', 'at', 'as', 'id', 'source', 'from-nats-kv', 'redis-database', 'zones'],
];

/** Of several letters in one word, the last takes the value. */
const nameOfOption = (parser: Argv, option: string): string | undefined =>
  option.startsWith('--')
    ? (optionWithText(parser, option) ?? optionWithText(parser, inKebabCase(option)))
    : optionWithText(parser, `-${option.at(-1)}`);

/** `words`: the line as yargs sees it, without the operands behind `--`. */
export function typedOptions(parser: Argv, words: readonly string[]): readonly TypedOption[] {
  return words.flatMap((word, at): readonly TypedOption[] => {
    const [, negation, option, attached] = /^(--no-)?([\w-]+)(?:=(.*))?$/s.exec(word) ?? [];
    if (option === undefined || !word.startsWith('-')) return [];
    const name = nameOfOption(parser, negation === undefined ? option : `--${option}`);
    if (name === undefined) return [];
    return [{ name, value: negation === undefined ? (attached ?? words[at + 1] ?? '') : undefined }];
  });
}

/** Throws a UsageError that names the option whose value would be lost. */
export function refuseLostValues(parser: Argv, typed: readonly TypedOption[], args: Arguments): void {
  const positionals = positionalsOf(parser);
  for (const { name, value } of typed) {
    if (value === undefined) {
      // yargs gives it the value `false`, which would become a request id, a key or a path. `--announce` takes on or off.
      if (name !== 'announce') throw new UsageError(`--no-${name} is no option: --${name} takes a value`);
    } else if (positionals.includes(name)) {
      // yargs takes `--key` for the argument `<key>`, unless that is given too.
      const isTaken = args[name] === value || (Array.isArray(args[name]) && texts(args, name).includes(value));
      if (!isTaken)
        throw new UsageError(`--${name} is no option of this command: give ${JSON.stringify(value)} as an argument`);
    } else if (selectors.includes(name) && typed.some((other) => other.name === name && other.value !== value)) {
      throw new UsageError(`--${name} is given more than once, and takes one value`);
    }
  }
}
