/**
 * Processes the command line before and after yargs, so that keys and values stay text and the operands after `--` are
 * preserved.
 */
import { inKebabCase, isOption, type NamedArgument, type ParsedWords } from './arguments.js';
import { completionOption } from './completion.js';
import { normalizeSwitch } from './switches.js';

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
 * Returns the line for yargs, in which placeholders replace operands. From the index `firstOperandIndex` on, the word
 * `help` is an operand.
 */
export function maskOperands(
  argv: readonly string[],
  declared: readonly NamedArgument[],
  firstOperandIndex: number,
): { visible: string[]; operands: readonly string[] } {
  const separatorIndex = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const operands: string[] = [];
  const mask = (operand: string): string => `${placeholderPrefix}${operands.push(operand) - 1}`;
  // yargs treats a final `help` as the help command, which would swallow a key or value.
  const isText = (word: string, index: number): boolean =>
    (word === 'help' && index >= firstOperandIndex) || word === completionOption || isDashedText(word);
  const options = argv.slice(0, separatorIndex).map((word) => normalizeSwitch(declared, word));
  const maskedOptions = joinRepeatedOptions(options, declared).map((word, index) =>
    isText(word, index) ? mask(word) : word,
  );
  return { visible: [...maskedOptions, ...argv.slice(separatorIndex + 1).map(mask)], operands };
}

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

/** Restores the operands in the parsed arguments. Of several values of an argument that is not a list, the last one wins. */
export function restoreOperands(
  declared: readonly NamedArgument[],
  masked: ParsedWords,
  operands: readonly string[],
): ParsedWords {
  const entries = declared.map(({ name, kind }) => {
    const values = [masked[name]].flat().map((value) => restoreOperand(value, operands));
    return [name, kind === 'operands' ? values : values.at(-1)];
  });
  return Object.fromEntries(entries);
}

function isRepeatable(declared: readonly NamedArgument[], option: string, value: string): boolean {
  const repeats = declared.find(({ name }) => option === `--${name}`)?.repeats;
  return repeats === true || repeats?.(value) === true;
}

/**
 * Joins the values of each repeatable option into one comma-separated list, because yargs would keep only the last one.
 */
function joinRepeatedOptions(argv: readonly string[], declared: readonly NamedArgument[]): string[] {
  const indexByOption = new Map<string, number>();
  const joinedArgv: string[] = [];
  for (let index = 0; index < argv.length; index++) {
    const word = argv[index] as string;
    const typedName = word.split('=', 1)[0] as string;
    // yargs accepts `--removeApp` as another spelling of `--remove-app`.
    const name = inKebabCase(typedName);
    const hasInlineValue = word.length > typedName.length;
    const value = hasInlineValue ? word.slice(typedName.length + 1) : argv[index + 1];
    if (value === undefined || !isRepeatable(declared, name, value) || (!hasInlineValue && isOption(value))) {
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
