/**
 * Rewrites the usage errors of yargs, which identifies them only by their text. yargs lists an unknown option letter by
 * letter and in two spellings, and often reports a consequence of it instead. Our messages quote what the user typed.
 */
import { closestName } from '../../../base/index.js';
import { shellQuote } from '../../../base/text/index.js';
import { isOperand, type NamedArgument, spellingsOf } from './arguments.js';
import { type CliCommand, usageOf } from './command.js';
import { operandAdvice } from './failure.js';
import {
  hintForExtraArgument,
  hintForInvalidChoice,
  hintForMissingArgument,
  hintForMissingValue,
  hintForOption,
} from './foreign-syntax.js';
import { isSwitch } from './switches.js';

export type FailedCommandLine = {
  /** The arguments that the line may contain. */
  readonly declared: readonly NamedArgument[];
  /** The line as yargs has parsed it. */
  readonly maskedArgv: readonly string[];
  /** The command and subcommands that the line names. */
  readonly path: readonly CliCommand[];
};

const commandNamesOf = (path: readonly CliCommand[]): string[] => path.map(({ name }) => name);

const helpCommandOf = (path: readonly CliCommand[]): string => ['kvctl', ...commandNamesOf(path), '--help'].join(' ');

const usageLineOf = (path: readonly CliCommand[]): string =>
  ['Usage: kvctl', ...commandNamesOf(path.slice(0, -1)), ...path.slice(-1).map(usageOf)].join(' ');

const withDashes = (name: string): string => (name.length === 1 ? `-${name}` : `--${name}`);

/** Returns the first option on the line that the command does not declare, as typed but without `=VALUE`. */
function undeclaredOption({ declared, maskedArgv }: FailedCommandLine): string | undefined {
  const names = declared.flatMap(spellingsOf);
  const normalize = (name: string): string => name.replaceAll('-', '').toLowerCase();
  const longNames = names.flatMap((name) => [name, `no${name}`]).map(normalize);
  const isUndeclared = (word: string): boolean => {
    const longName = /^--([^=]+)/.exec(word)?.[1];
    if (longName !== undefined) return !longNames.includes(normalize(longName));
    // Short options can be combined, and only the last one can have a value.
    const letters = [...(/^-([A-Za-z]+)/.exec(word)?.[1] ?? '')];
    return !letters.every((letter, index) =>
      index < letters.length - 1 ? isSwitch(declared, `-${letter}`) : names.includes(letter),
    );
  };
  return maskedArgv.find(isUndeclared)?.split('=', 1)[0];
}

function unknownOptionMessage(option: string, { declared, path }: FailedCommandLine): string {
  const optionNames = declared.filter((argument) => !isOperand(argument)).flatMap(spellingsOf);
  const longNames = optionNames.filter((name) => name.length > 1);
  const suggestion = option.length > 2 ? closestName(option.replace(/^-+/, ''), longNames) : undefined;
  const advice =
    hintForOption(option, commandNamesOf(path).join(' ')) ??
    (suggestion === undefined ? undefined : `Did you mean --${suggestion}?`) ??
    (declared.some(isOperand)
      ? `${operandAdvice}; otherwise see ${helpCommandOf(path)}`
      : `See ${helpCommandOf(path)}`);
  return `unknown option ${shellQuote(option)}. ${advice}`;
}

/** Returns the message for a usage error that yargs has reported as `message`. */
export function usageErrorMessage(message: string, line: FailedCommandLine): string {
  const { path } = line;
  const command = commandNamesOf(path).join(' ');
  const option = undeclaredOption(line);
  if (option !== undefined) return unknownOptionMessage(option, line);
  const [, extraArguments] = /^Unknown arguments?: (.*)/s.exec(message) ?? [];
  if (extraArguments !== undefined)
    return `unexpected argument: ${extraArguments}. ${hintForExtraArgument(command) ?? usageLineOf(path)}`;
  if (message.startsWith('Not enough non-option arguments')) {
    return [`missing argument. ${usageLineOf(path)}`, ...hintForMissingArgument(command)].join('. ');
  }
  const [, optionWithoutValue] = /^Not enough arguments following: (.*)/.exec(message) ?? [];
  if (optionWithoutValue !== undefined)
    return `${withDashes(optionWithoutValue)} requires a value${hintForMissingValue(optionWithoutValue, command)}`;
  const [, name, invalidValue = '', choices = ''] = /Argument: (\S+), Given: (.*), Choices: (.*)/.exec(message) ?? [];
  if (name !== undefined) {
    const hint = hintForInvalidChoice(name, invalidValue.replaceAll('"', ''));
    return `invalid ${withDashes(name)} ${invalidValue}: must be one of ${choices.replaceAll('"', '')}${hint}`;
  }
  const [, firstOption, secondOption = ''] = /^Arguments (\S+) and (\S+) are mutually exclusive/.exec(message) ?? [];
  if (firstOption !== undefined)
    return `${withDashes(firstOption)} cannot be combined with ${withDashes(secondOption)}`;
  const [, requiredOptions] = /^Missing required arguments?: (.*)/.exec(message) ?? [];
  if (requiredOptions === undefined) return message;
  return `${command} requires ${requiredOptions.split(', ').map(withDashes).join(' and ')}. See ${helpCommandOf(path)}`;
}
