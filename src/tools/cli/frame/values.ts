/** The value of each argument: from the line, otherwise from its environment variable, otherwise its default. */
import { tryParseSwitch } from '../../../base/text/index.js';
import type { Io } from '../../terminal/index.js';
import { type ArgumentValues, envVariableOf, isOperand, type NamedArgument } from './arguments.js';
import type { CommandLine } from './command-line.js';

/**
 * Only the variables of the running command's options are read. yargs' own `env` treats every variable with the prefix as
 * an option, and so would reject those meant for other commands. The invalid value of a switch stays a string.
 */
export function defaultOf(argument: NamedArgument, env: Io['env']): string | boolean | undefined {
  const text = env[envVariableOf(argument.name)];
  if (!text || argument.ignoresEnvironment || isOperand(argument)) return argument.default;
  return argument.kind === 'flag' ? (tryParseSwitch(text) ?? text) : text;
}

/** The operands that the line has in the place of this one. */
export function wordsOfOperand(
  { declared, operands, literalOperands }: CommandLine,
  operand: NamedArgument,
): readonly string[] {
  const index = declared.filter(isOperand).indexOf(operand);
  return [...operands, ...literalOperands].slice(index, operand.kind === 'operands' ? undefined : index + 1);
}

function argumentValue(line: CommandLine, argument: NamedArgument, env: Io['env']): unknown {
  const { name, kind, repeats } = argument;
  // An optional operand can also be given as an option, as in `put KEY --value VALUE`.
  const values = [...(isOperand(argument) ? wordsOfOperand(line, argument) : []), ...(line.given[name] ?? [])];
  if (kind === 'operands') return values;
  const isJoined = (value: unknown): boolean =>
    typeof value === 'string' && (repeats === true || repeats?.(value) === true);
  return isJoined(values.at(-1)) ? values.filter(isJoined).join(',') : (values.at(-1) ?? defaultOf(argument, env));
}

export const valuesOf = (line: CommandLine, env: Io['env']): ArgumentValues =>
  Object.fromEntries(line.declared.map((argument) => [argument.name, argumentValue(line, argument, env)]));
