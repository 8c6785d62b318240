/** The value of each argument: from the line, otherwise from its environment variable, otherwise its default. */
import type { Io } from '../../terminal/index.js';
import { type ArgumentValues, defaultOf, isOperand, type NamedArgument } from './arguments.js';
import type { CommandLine } from './command-line.js';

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
