/**
 * What people type, around yargs: it must not turn text into numbers (keys and values are text), nor lose what stands behind `--`.
 */
import { inKebabCase } from './yargs.js';

/** Stands for what was typed behind `--` while yargs looks at the arguments: it must not take it for an option. */
const operandMark = '\u0000operand';

/** `textFrom`: the place from which on words are keys and values. */
export function hideOperands(
  argv: readonly string[],
  textFrom = argv.length,
): { visible: string[]; operands: readonly string[] } {
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const operands: string[] = [];
  const hide = (operand: string): string => `${operandMark}${operands.push(operand) - 1}`;
  // yargs takes the last word for a command if it is `help`: a value would be lost.
  const words = argv.slice(0, end).map((given, at) => (given === 'help' && at >= textFrom ? hide(given) : given));
  // A dash by itself is standard input or output.
  const before = joinRepeated(words).map((given) => (given === '-' ? hide(given) : given));
  return { visible: [...before, ...argv.slice(end + 1).map(hide)], operands };
}

/** Options of all commands that take no value. */
const flags = ['--help', '-h', '--version'];

/** Where the command stands: behind options of all commands, each with its value. */
export function placeOfCommand(argv: readonly string[]): number {
  let at = 0;
  while (argv[at]?.startsWith('-') === true) {
    const option = argv[at] as string;
    at += option.includes('=') || flags.includes(option) ? 1 : 2;
  }
  return at;
}

/** The arguments that are lists; of any other that was given several times the last counts. */
const variadic = ['settings', 'keys', 'conditions', 'nodes', 'ids', 'groups', 'direction', 'more', 'words', 'members'];

export const restoreOperand = (value: unknown, operands: readonly string[]): unknown =>
  typeof value === 'string' && value.startsWith(operandMark)
    ? operands[Number(value.slice(operandMark.length))]
    : value;

/** What yargs says of words it does not know. */
export const restoreIn = (message: string, operands: readonly string[]): string =>
  message.replaceAll(new RegExp(`${operandMark}(\\d+)`, 'g'), (_, at: string) => operands[Number(at)] as string);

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
  ...['--add', '--remove', '--node'],
  ...['--app', '--host', '--add-app', '--remove-app', '--rotate-key'],
];

/** `--nodes` takes names, which add up, or a count, of which the last wins. */
const isRepeatable = (option: string, value: string): boolean =>
  repeatable.includes(option) || (option === '--nodes' && !/^\d+$/.test(value));

/** Of an option given several times the last counts; those that may be given several times become one list. */
function joinRepeated(argv: readonly string[]): string[] {
  const places = new Map<string, number>();
  const joined: string[] = [];
  for (let at = 0; at < argv.length; at++) {
    const given = argv[at] as string;
    const typed = given.split('=', 1)[0] as string;
    // yargs takes `--removeApp` for `--remove-app`.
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
