/** Refuses a line that does not fit the declarations of its command. A message quotes what the user typed. */
import { closestName } from '../../../base/index.js';
import { parseSwitch, shellQuote } from '../../../base/text/index.js';
import { type ArgumentValues, envVariableOf, isOperand, spellingsOf } from './arguments.js';
import { usageOf } from './command.js';
import type { CommandLine } from './command-line.js';
import { operandAdvice, UsageError } from './failure.js';
import {
  hintForExtraArgument,
  hintForInvalidChoice,
  hintForMissingArgument,
  hintForMissingValue,
  hintForOption,
} from './foreign-syntax.js';
import { lacksValue } from './option-words.js';
import { wordsOfOperand } from './values.js';

/** Such as `bucket create`. */
const commandOf = ({ path }: CommandLine): string => path.map(({ name }) => name).join(' ');

const helpCommandOf = ({ path }: CommandLine): string => ['kvctl', ...path.map(({ name }) => name), '--help'].join(' ');

const usageLineOf = ({ path }: CommandLine): string =>
  ['Usage: kvctl', ...path.slice(0, -1).map(({ name }) => name), ...path.slice(-1).map(usageOf)].join(' ');

export function refuseUnknownOption(line: CommandLine): void {
  const { declared, options } = line;
  const option = options.find(({ argument }) => argument === undefined)?.spelling;
  if (option === undefined) return;
  const optionNames = declared.filter((argument) => !isOperand(argument)).flatMap(spellingsOf);
  // A word with one dash, such as `-hello`, is more likely data than a mistyped long option.
  const longNames = optionNames.filter((name) => name.length > 1 && (option.startsWith('--') || option === `-${name}`));
  const suggestion = closestName(option.replace(/^-+/, ''), longNames);
  const advice =
    hintForOption(option, commandOf(line)) ??
    (suggestion === undefined ? undefined : `Did you mean --${suggestion}?`) ??
    (declared.some(isOperand)
      ? `${operandAdvice}; otherwise see ${helpCommandOf(line)}`
      : `See ${helpCommandOf(line)}`);
  throw new UsageError(`unknown option ${shellQuote(option)}. ${advice}`);
}

function checkOperands(line: CommandLine): void {
  const declared = line.declared.filter(isOperand);
  if (declared.some((operand) => operand.isRequired && wordsOfOperand(line, operand).length === 0))
    throw new UsageError(
      [`missing argument. ${usageLineOf(line)}`, ...hintForMissingArgument(commandOf(line))].join('. '),
    );
  const extraWords = [...line.operands, ...line.literalOperands].slice(declared.length);
  if (extraWords.length > 0 && declared.at(-1)?.kind !== 'operands') {
    const text = extraWords.map((word) => (word.trim() ? word : `"${word}"`)).join(', ');
    throw new UsageError(`unexpected argument: ${text}. ${hintForExtraArgument(commandOf(line)) ?? usageLineOf(line)}`);
  }
}

function checkOptionWords(line: CommandLine): void {
  for (const option of line.options) {
    const { argument, spelling, isNegated, attachedValue, nextWord } = option;
    if (argument === undefined) continue;
    const { name, kind, isNegatable } = argument;
    if (kind === 'flag') {
      if (attachedValue !== undefined) parseSwitch(attachedValue, spelling);
    } else if (isNegated && !isNegatable) {
      // yargs sets the option to `false`, which would become a request id, a key or a path.
      throw new UsageError(`unknown option --no-${name}: --${name} requires a value, and cannot be negated`);
    } else if (lacksValue(option)) {
      throw new UsageError(`--${name} requires a value${hintForMissingValue(name, commandOf(line))}`);
    } else if (isOperand(argument) && wordsOfOperand(line, argument).length > 0) {
      throw new UsageError(
        `unknown option --${name}. Pass ${JSON.stringify(attachedValue ?? nextWord)} as an argument`,
      );
    }
  }
}

/** These checks apply to the values from environment variables too. */
function checkValues(line: CommandLine, values: ArgumentValues): void {
  const { declared, path } = line;
  const missing = declared.filter(({ name, isRequired }) => isRequired && values[name] === undefined);
  if (missing.length > 0) {
    const names = missing.map(({ name }) => `--${name}`).join(' and ');
    throw new UsageError(`${commandOf(line)} requires ${names}. See ${helpCommandOf(line)}`);
  }
  for (const { name, kind, choices } of declared) {
    const value = values[name];
    if (typeof value !== 'string') continue;
    if (kind === 'flag') parseSwitch(value, envVariableOf(name));
    if (choices?.includes(value) === false) {
      const hint = hintForInvalidChoice(name, value);
      throw new UsageError(`invalid --${name} ${JSON.stringify(value)}: must be one of ${choices.join(', ')}${hint}`);
    }
  }
  const [first, second] = (path.at(-1)?.conflicts ?? []).flatMap((conflictingKey) =>
    declared.filter(({ key, name }) => key === conflictingKey && values[name] !== undefined),
  );
  if (first && second) throw new UsageError(`--${first.name} cannot be combined with --${second.name}`);
}

/** Throws a UsageError, or BAD_REQUEST for the value of a switch that means neither on nor off. */
export function checkUsage(line: CommandLine, values: ArgumentValues): void {
  checkOptionWords(line);
  checkOperands(line);
  checkValues(line, values);
}
