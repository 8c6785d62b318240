/**
 * What is typed, or set as a variable, for a switch. yargs reads `--strict=true` and takes every other word for off, so that `--dry-run=yes`
 * would remove: such a line is spelled its way.
 */
import { parseSwitch } from '../../../base/text/index.js';
import type { Arguments } from './command.js';
import { type Argv, inKebabCase, switchesOf, variableOf } from './yargs.js';

/** Of several letters in one word, the last has what stands behind the sign. */
const nameIn = (option: string): string =>
  option.startsWith('--') ? inKebabCase(option.slice(2)) : (option.at(-1) as string);

function spelled(word: string, switches: readonly string[]): string {
  const [, option, typed] = /^(--[^=]+|-[^-=]+)=(.*)$/s.exec(word) ?? [];
  if (option === undefined || typed === undefined || !switches.includes(nameIn(option))) return word;
  return `${option}=${parseSwitch(typed, option)}`;
}

/** The line as yargs understands it; undefined: it did. BAD_REQUEST where a word is neither on nor off. */
export function withSpelledSwitches(parser: Argv, argv: readonly string[]): readonly string[] | undefined {
  const switches = switchesOf(parser);
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const plain = argv.map((word, at) => (at < end ? spelled(word, switches) : word));
  return plain.some((word, at) => word !== argv[at]) ? plain : undefined;
}

/** A variable that says neither on nor off has left its text. */
export function refuseUnclearVariables(parser: Argv, args: Arguments): void {
  for (const name of switchesOf(parser)) {
    const value = args[name];
    if (typeof value === 'string') parseSwitch(value, variableOf(name));
  }
}
