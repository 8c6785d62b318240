/**
 * Boolean options, on the command line or in environment variables. yargs treats every value but `true` as false, so
 * `--dry-run=yes` would really delete. Such values are rewritten to `true` or `false`.
 */
import { parseSwitch } from '../../../base/text/index.js';
import type { Arguments } from './command.js';
import { type Argv, envVariableOf, inKebabCase, switchesOf } from './yargs.js';

/** In combined short options, the value after `=` belongs to the last letter. */
const optionNameOf = (option: string): string =>
  option.startsWith('--') ? inKebabCase(option.slice(2)) : (option.at(-1) as string);

function normalizeSwitch(word: string, switches: readonly string[]): string {
  const [, option, typedValue] = /^(--[^=]+|-[^-=]+)=(.*)$/s.exec(word) ?? [];
  if (option === undefined || typedValue === undefined || !switches.includes(optionNameOf(option))) return word;
  return `${option}=${parseSwitch(typedValue, option)}`;
}

/**
 * Returns the command line with normalized boolean values, or undefined if it needs no change. Throws BAD_REQUEST for a
 * value that means neither on nor off.
 */
export function normalizeSwitches(parser: Argv, argv: readonly string[]): readonly string[] | undefined {
  const switches = switchesOf(parser);
  const separatorIndex = argv.includes('--') ? argv.indexOf('--') : argv.length;
  const normalizedArgv = argv.map((word, index) => (index < separatorIndex ? normalizeSwitch(word, switches) : word));
  return normalizedArgv.some((word, index) => word !== argv[index]) ? normalizedArgv : undefined;
}

/** yargs reads `true` or `false` after a boolean option as its value, although it may be meant as a key or a value. */
export function swallowedArgumentWarnings(parser: Argv, maskedArgv: readonly string[]): readonly string[] {
  const switches = switchesOf(parser);
  return maskedArgv.flatMap((option, index) => {
    const nextWord = maskedArgv[index + 1];
    const isSwallowed = (nextWord === 'true' || nextWord === 'false') && /^-[^=]+$/.test(option);
    if (!isSwallowed || !switches.includes(optionNameOf(option))) return [];
    return [
      `"${nextWord}" is read as the value of ${option}. Write ${option}=${nextWord}, or put an argument after --`,
    ];
  });
}

/** Rejects an environment variable whose value means neither on nor off. Such a value is still a string in `args`. */
export function checkBooleanVariables(parser: Argv, args: Arguments): void {
  for (const name of switchesOf(parser)) {
    const value = args[name];
    if (typeof value === 'string') parseSwitch(value, envVariableOf(name));
  }
}
