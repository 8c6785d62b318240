/**
 * Rewrites the usage errors of yargs, which identifies them only by their text. yargs lists an unknown option letter by
 * letter and in two spellings, and often reports a consequence of it instead. Our messages quote what the user typed.
 */
import { closestName } from '../../../base/index.js';
import { shellQuote } from '../../../base/text/index.js';
import type { CommandNode } from './command-tree.js';
import { operandAdvice } from './failure.js';
import { hintForExtraArgument, hintForMissingArgument, hintForMissingValue, hintForOption } from './foreign-syntax.js';
import { type Argv, longOptionsOf, positionalsOf, undeclaredOption } from './yargs.js';

export type FailedCommandLine = {
  readonly parser: Argv;
  /** The line as yargs has parsed it. */
  readonly maskedArgv: readonly string[];
  /** The command and subcommands that the line names. */
  readonly path: readonly CommandNode[];
};

const commandNamesOf = (path: readonly CommandNode[]): string[] => path.map(({ names }) => names[0] as string);

const helpCommandOf = (path: readonly CommandNode[]): string => ['kvctl', ...commandNamesOf(path), '--help'].join(' ');

const usageOf = (path: readonly CommandNode[]): string =>
  `Usage: ${['kvctl', ...commandNamesOf(path), path.at(-1)?.usage ?? ''].join(' ').trim()}`;

const withDashes = (name: string): string => (name.length === 1 ? `-${name}` : `--${name}`);

function unknownOptionMessage(option: string, { parser, path }: FailedCommandLine): string {
  const suggestion = option.length > 2 ? closestName(option.replace(/^-+/, ''), longOptionsOf(parser)) : undefined;
  const advice =
    hintForOption(option, commandNamesOf(path).join(' ')) ??
    (suggestion === undefined ? undefined : `Did you mean --${suggestion}?`) ??
    (path.at(-1)?.positionals.length
      ? `${operandAdvice}; otherwise see ${helpCommandOf(path)}`
      : `See ${helpCommandOf(path)}`);
  return `unknown option ${shellQuote(option)}. ${advice}`;
}

/** Returns the message for a usage error that yargs has reported as `message`. */
export function usageErrorMessage(message: string, line: FailedCommandLine): string {
  const { parser, maskedArgv, path } = line;
  const command = commandNamesOf(path).join(' ');
  const option = undeclaredOption(parser, maskedArgv);
  if (option !== undefined) return unknownOptionMessage(option, line);
  const [, extraArguments] = /^Unknown arguments?: (.*)/s.exec(message) ?? [];
  if (extraArguments !== undefined)
    return `unexpected argument: ${extraArguments}. ${hintForExtraArgument(command) ?? usageOf(path)}`;
  if (message.startsWith('Not enough non-option arguments')) {
    return [`missing argument. ${usageOf(path)}`, ...hintForMissingArgument(command)].join('. ');
  }
  const [, optionWithoutValue] = /^Not enough arguments following: (.*)/.exec(message) ?? [];
  if (optionWithoutValue !== undefined)
    return `${withDashes(optionWithoutValue)} requires a value${hintForMissingValue(optionWithoutValue, command)}`;
  const [, name, invalidValue, choices = ''] = /Argument: (\S+), Given: (.*), Choices: (.*)/.exec(message) ?? [];
  if (name !== undefined) {
    const label = positionalsOf(parser).includes(name) ? name : withDashes(name);
    return `invalid ${label} ${invalidValue}: must be one of ${choices.replaceAll('"', '')}`;
  }
  const [, firstOption, secondOption = ''] = /^Arguments (\S+) and (\S+) are mutually exclusive/.exec(message) ?? [];
  if (firstOption !== undefined)
    return `${withDashes(firstOption)} cannot be combined with ${withDashes(secondOption)}`;
  const [, requiredOptions] = /^Missing required arguments?: (.*)/.exec(message) ?? [];
  if (requiredOptions === undefined) return message;
  return `${command} requires ${requiredOptions.split(', ').map(withDashes).join(' and ')}. See ${helpCommandOf(path)}`;
}
