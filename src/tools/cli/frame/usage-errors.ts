/**
 * Rewrites the usage errors of yargs, which identifies them only by their text. yargs lists an unknown option letter by
 * letter and in two spellings, and often reports a consequence of it instead. Our messages quote what the user typed.
 */
import { closest } from '../../../base/index.js';
import { shellWord } from '../../../base/text/index.js';
import type { CommandWord } from './command-words.js';
import { operandAdvice } from './failure.js';
import { hintForMissingArgument, hintForMissingValue, hintForOption, hintForSurplus } from './habits.js';
import { type Argv, longOptionsOf, positionalsOf, undeclaredOption } from './yargs.js';

export type FailedLine = {
  readonly parser: Argv;
  /** The line as yargs has parsed it. */
  readonly visible: readonly string[];
  /** The command and subcommands that the line names. */
  readonly path: readonly CommandWord[];
};

const namesOf = (path: readonly CommandWord[]): string[] => path.map(({ names }) => names[0] as string);

const helpOf = (path: readonly CommandWord[]): string => ['kvctl', ...namesOf(path), '--help'].join(' ');

const usageOf = (path: readonly CommandWord[]): string =>
  `Usage: ${['kvctl', ...namesOf(path), path.at(-1)?.usage ?? ''].join(' ').trim()}`;

const spelled = (name: string): string => (name.length === 1 ? `-${name}` : `--${name}`);

function unknownOption(option: string, { parser, path }: FailedLine): string {
  const meant = option.length > 2 ? closest(option.replace(/^-+/, ''), longOptionsOf(parser)) : undefined;
  const advice =
    hintForOption(option, namesOf(path).join(' ')) ??
    (meant === undefined ? undefined : `Did you mean --${meant}?`) ??
    (path.at(-1)?.takes.length ? `${operandAdvice}; otherwise see ${helpOf(path)}` : `See ${helpOf(path)}`);
  return `unknown option ${shellWord(option)}. ${advice}`;
}

/** Returns the message for a usage error that yargs has reported as `message`. */
export function usageError(message: string, line: FailedLine): string {
  const { parser, visible, path } = line;
  const command = namesOf(path).join(' ');
  const option = undeclaredOption(parser, visible);
  if (option !== undefined) return unknownOption(option, line);
  const [, surplus] = /^Unknown arguments?: (.*)/s.exec(message) ?? [];
  if (surplus !== undefined) return `unexpected argument: ${surplus}. ${hintForSurplus(command) ?? usageOf(path)}`;
  if (message.startsWith('Not enough non-option arguments')) {
    return [`missing argument. ${usageOf(path)}`, ...hintForMissingArgument(command)].join('. ');
  }
  const [, lacking] = /^Not enough arguments following: (.*)/.exec(message) ?? [];
  if (lacking !== undefined) return `${spelled(lacking)} requires a value${hintForMissingValue(lacking, command)}`;
  const [, name, given, choices = ''] = /Argument: (\S+), Given: (.*), Choices: (.*)/.exec(message) ?? [];
  if (name !== undefined) {
    const what = positionalsOf(parser).includes(name) ? name : spelled(name);
    return `invalid ${what} ${given}: must be one of ${choices.replaceAll('"', '')}`;
  }
  const [, one, other = ''] = /^Arguments (\S+) and (\S+) are mutually exclusive/.exec(message) ?? [];
  if (one !== undefined) return `${spelled(one)} cannot be combined with ${spelled(other)}`;
  const [, required] = /^Missing required arguments?: (.*)/.exec(message) ?? [];
  if (required === undefined) return message;
  return `${command} requires ${required.split(', ').map(spelled).join(' and ')}. See ${helpOf(path)}`;
}
