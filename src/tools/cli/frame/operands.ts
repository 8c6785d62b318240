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
const operandMark = '\u0000operand';

/**
 * Whether a word begins with a dash but cannot be an option: a lone dash, `- milk`, `-----BEGIN` or `-5s`. yargs itself
 * recognizes negative numbers. A word such as `--bucket users` is not text, because it may be a quoted shell variable.
 */
const isDashedText = (word: string): boolean => /^-(?!-?[A-Za-z]|\d*\.?\d+$)/.test(word);

/**
 * Replaces operands with placeholders. From the index `textFrom` on, the word `help` is an operand.
 */
export function hideOperands(
  argv: readonly string[],
  textFrom = argv.length,
): { visible: string[]; operands: readonly string[] } {
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const operands: string[] = [];
  const hide = (operand: string): string => `${operandMark}${operands.push(operand) - 1}`;
  // yargs treats a final `help` as the help command, which would swallow a key or value.
  const isText = (word: string, at: number): boolean =>
    (word === 'help' && at >= textFrom) || word === completionOption || isDashedText(word);
  const before = joinRepeated(argv.slice(0, end)).map((word, at) => (isText(word, at) ? hide(word) : word));
  return { visible: [...before, ...argv.slice(end + 1).map(hide)], operands };
}

/** The arguments that are lists. For any other repeated argument, the last value wins. */
const variadic = ['settings', 'keys', 'conditions', 'nodes', 'ids', 'groups', 'direction', 'more', 'words', 'members'];

export const restoreOperand = (value: unknown, operands: readonly string[]): unknown =>
  typeof value === 'string' && value.startsWith(operandMark)
    ? operands[Number(value.slice(operandMark.length))]
    : value;

/** Restores the operands in an error message of yargs, which prints some of them as JSON. */
export const restoreIn = (message: string, operands: readonly string[]): string =>
  message
    .replaceAll(JSON.stringify(operandMark).slice(1, -1), operandMark)
    .replaceAll(new RegExp(`${operandMark}(\\d+)`, 'g'), (_, at: string) => operands[Number(at)] as string);

export function restoreOperands(args: Record<string, unknown>, operands: readonly string[]): Record<string, unknown> {
  const restore = (value: unknown): unknown => restoreOperand(value, operands);
  const restored: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(args)) {
    const isList = Array.isArray(value);
    restored[name] = isList && variadic.includes(name) ? value.map(restore) : restore(isList ? value.at(-1) : value);
  }
  return restored;
}

const repeatable = [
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
  repeatable.includes(option) || (option === '--nodes' && !/^\d+$/.test(value));

/**
 * Joins the values of each repeatable option into one comma-separated list, because yargs would keep only the last one.
 */
function joinRepeated(argv: readonly string[]): string[] {
  const places = new Map<string, number>();
  const joined: string[] = [];
  for (let at = 0; at < argv.length; at++) {
    const given = argv[at] as string;
    const typed = given.split('=', 1)[0] as string;
    // yargs accepts `--removeApp` as another spelling of `--remove-app`.
    const name = inKebabCase(typed);
    const isWhole = given.length > typed.length;
    const value = isWhole ? given.slice(typed.length + 1) : argv[at + 1];
    if (value === undefined || !isRepeatable(name, value) || (!isWhole && value.startsWith('-'))) {
      joined.push(given);
      continue;
    }
    if (!isWhole) at++;
    const place = places.get(name);
    if (place === undefined) places.set(name, joined.push(`${name}=${value}`) - 1);
    else joined[place] += `,${value}`;
  }
  return joined;
}
