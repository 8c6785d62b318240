/**
 * Boolean options, on the command line or in environment variables. yargs treats every value but `true` as false, so
 * `--dry-run=yes` would really delete. Such values are rewritten to `true` or `false`.
 */
import { parseSwitch, tryParseSwitch } from '../../../base/text/index.js';
import { envVariableOf, inKebabCase, type NamedArgument, type ParsedWords, spellingsOf } from './arguments.js';

/** In combined short options, the value belongs to the last letter. */
export function isSwitch(declared: readonly NamedArgument[], option: string): boolean {
  const name = option.startsWith('--') ? inKebabCase(option.slice(2)) : (option.at(-1) as string);
  return declared.some((argument) => argument.kind === 'flag' && spellingsOf(argument).includes(name));
}

/** Splits `--dry-run=yes`. Returns undefined for any other word than a switch with a value. */
function splitSwitch(declared: readonly NamedArgument[], word: string): { option: string; text: string } | undefined {
  const [, option, text = ''] = /^(--[^=]+|-[^-=]+)=(.*)$/s.exec(word) ?? [];
  return option !== undefined && isSwitch(declared, option) ? { option, text } : undefined;
}

/** Rewrites the value of a switch for yargs. One that means neither on nor off is left to `checkSwitches`. */
export function normalizeSwitch(declared: readonly NamedArgument[], word: string): string {
  const typed = splitSwitch(declared, word);
  return typed === undefined ? word : `${typed.option}=${tryParseSwitch(typed.text) ?? typed.text}`;
}

/** Throws BAD_REQUEST for a value that means neither on nor off. From a variable, it is still a string in `parsed`. */
export function checkSwitches(
  declared: readonly NamedArgument[],
  maskedArgv: readonly string[],
  parsed: ParsedWords,
): void {
  for (const { option, text } of maskedArgv.flatMap((word) => splitSwitch(declared, word) ?? []))
    parseSwitch(text, option);
  for (const { kind, name } of declared) {
    const value = parsed[name];
    if (kind === 'flag' && typeof value === 'string') parseSwitch(value, envVariableOf(name));
  }
}

/** yargs reads `true` or `false` after a boolean option as its value, although it may be meant as a key or a value. */
export function swallowedArgumentDoubts(
  declared: readonly NamedArgument[],
  maskedArgv: readonly string[],
): readonly string[] {
  return maskedArgv.flatMap((option, index) => {
    const nextWord = maskedArgv[index + 1];
    const isSwallowed = (nextWord === 'true' || nextWord === 'false') && /^-[^=]+$/.test(option);
    if (!isSwallowed || !isSwitch(declared, option)) return [];
    return [
      `"${nextWord}" is read as the value of ${option}. Write ${option}=${nextWord}, or put an argument after --`,
    ];
  });
}
