/**
 * Boolean options, on the command line or in environment variables. yargs treats every value but `true` as false, so
 * `--dry-run=yes` would really delete. Such values are rewritten to `true` or `false`.
 */
import { parseSwitch } from '../../../base/text/index.js';
import type { Arguments } from './command.js';
import { type Argv, inKebabCase, switchesOf, variableOf } from './yargs.js';

/** In combined short options, the value after `=` belongs to the last letter. */
const nameIn = (option: string): string =>
  option.startsWith('--') ? inKebabCase(option.slice(2)) : (option.at(-1) as string);

function spelled(word: string, switches: readonly string[]): string {
  const [, option, typed] = /^(--[^=]+|-[^-=]+)=(.*)$/s.exec(word) ?? [];
  if (option === undefined || typed === undefined || !switches.includes(nameIn(option))) return word;
  return `${option}=${parseSwitch(typed, option)}`;
}

/**
 * Returns the command line with normalized boolean values, or undefined if it needs no change. Throws BAD_REQUEST for a
 * value that means neither on nor off.
 */
export function withSpelledSwitches(parser: Argv, argv: readonly string[]): readonly string[] | undefined {
  const switches = switchesOf(parser);
  const end = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const plain = argv.map((word, at) => (at < end ? spelled(word, switches) : word));
  return plain.some((word, at) => word !== argv[at]) ? plain : undefined;
}

/** yargs reads `true` or `false` after a boolean option as its value, although it may be meant as a key or a value. */
export function swallowedWords(parser: Argv, visible: readonly string[]): readonly string[] {
  const switches = switchesOf(parser);
  return visible.flatMap((option, at) => {
    const next = visible[at + 1];
    const isSwallowed = (next === 'true' || next === 'false') && /^-[^=]+$/.test(option);
    if (!isSwallowed || !switches.includes(nameIn(option))) return [];
    return [`"${next}" is read as the value of ${option}. Write ${option}=${next}, or put an argument after --`];
  });
}

/** Rejects an environment variable whose value means neither on nor off. Such a value is still a string in `args`. */
export function refuseUnclearVariables(parser: Argv, args: Arguments): void {
  for (const name of switchesOf(parser)) {
    const value = args[name];
    if (typeof value === 'string') parseSwitch(value, variableOf(name));
  }
}
