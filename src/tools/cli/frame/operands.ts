/**
 * Processes the command line before and after yargs, so that keys and values stay text and the operands after `--` are
 * preserved.
 */
import { completionOption } from './completion.js';
import { inKebabCase } from './yargs.js';

/**
 * The prefix of the placeholder that replaces an operand while yargs parses, so that yargs cannot mistake it for an
 * option.
 */
const placeholderPrefix = '\u0000operand';

/**
 * Whether a word begins with a dash but cannot be an option: a lone dash, `- milk`, `-----BEGIN` or `-5s`. yargs itself
 * recognizes negative numbers. A word such as `--bucket users` is not text, because it may be a quoted shell variable.
 */
const isDashedText = (word: string): boolean => /^-(?!-?[A-Za-z]|\d*\.?\d+$)/.test(word);

/**
 * Replaces operands with placeholders. From the index `firstOperandIndex` on, the word `help` is an operand.
 */
export function maskOperands(
  argv: readonly string[],
  firstOperandIndex = argv.length,
): { visible: string[]; operands: readonly string[] } {
  const separatorIndex = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const operands: string[] = [];
  const mask = (operand: string): string => `${placeholderPrefix}${operands.push(operand) - 1}`;
  // yargs treats a final `help` as the help command, which would swallow a key or value.
  const isText = (word: string, index: number): boolean =>
    (word === 'help' && index >= firstOperandIndex) || word === completionOption || isDashedText(word);
  const maskedOptions = joinRepeatedOptions(argv.slice(0, separatorIndex)).map((word, index) =>
    isText(word, index) ? mask(word) : word,
  );
  return { visible: [...maskedOptions, ...argv.slice(separatorIndex + 1).map(mask)], operands };
}

/** The arguments that are lists. For any other repeated argument, the last value wins. */
const variadicArguments = [
  'settings',
  'keys',
  'conditions',
  'nodes',
  'ids',
  'groups',
  'direction',
  'more',
  'words',
  'members',
];

export const restoreOperand = (value: unknown, operands: readonly string[]): unknown =>
  typeof value === 'string' && value.startsWith(placeholderPrefix)
    ? operands[Number(value.slice(placeholderPrefix.length))]
    : value;

/** Restores the operands in an error message of yargs, which prints some of them as JSON. */
export const restoreOperandsInMessage = (message: string, operands: readonly string[]): string =>
  message
    .replaceAll(JSON.stringify(placeholderPrefix).slice(1, -1), placeholderPrefix)
    .replaceAll(
      new RegExp(`${placeholderPrefix}(\\d+)`, 'g'),
      (_, indexText: string) => operands[Number(indexText)] as string,
    );

export function restoreOperands(args: Record<string, unknown>, operands: readonly string[]): Record<string, unknown> {
  const restore = (value: unknown): unknown => restoreOperand(value, operands);
  const restored: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(args)) {
    const isList = Array.isArray(value);
    restored[name] =
      isList && variadicArguments.includes(name) ? value.map(restore) : restore(isList ? value.at(-1) : value);
  }
  return restored;
}

const repeatableOptions = [
  '--add',
  '--remove',
  '--node',
  '--app',
  '--bucket-kind',
  '--host',
  '--add-app',
  '--remove-app',
  '--rotate-key',
];

/** `--nodes` takes names, which add up, or a count, of which the last wins. */
const isRepeatable = (option: string, value: string): boolean =>
  repeatableOptions.includes(option) || (option === '--nodes' && !/^\d+$/.test(value));

/**
 * Joins the values of each repeatable option into one comma-separated list, because yargs would keep only the last one.
 */
function joinRepeatedOptions(argv: readonly string[]): string[] {
  const indexByOption = new Map<string, number>();
  const joinedArgv: string[] = [];
  for (let index = 0; index < argv.length; index++) {
    const word = argv[index] as string;
    const typedName = word.split('=', 1)[0] as string;
    // yargs accepts `--removeApp` as another spelling of `--remove-app`.
    const name = inKebabCase(typedName);
    const hasInlineValue = word.length > typedName.length;
    const value = hasInlineValue ? word.slice(typedName.length + 1) : argv[index + 1];
    if (value === undefined || !isRepeatable(name, value) || (!hasInlineValue && value.startsWith('-'))) {
      joinedArgv.push(word);
      continue;
    }
    if (!hasInlineValue) index++;
    const firstIndex = indexByOption.get(name);
    if (firstIndex === undefined) indexByOption.set(name, joinedArgv.push(`${name}=${value}`) - 1);
    else joinedArgv[firstIndex] += `,${value}`;
  }
  return joinedArgv;
}
