/** Writes commands with the options of the user's import, so that a message can offer them for pasting. */
import { counted, shellWord } from '../../../base/text/index.js';
import type { AddedOptions } from '../../import-export/index.js';
import { type Arguments, inCamelCase, optionalText } from '../frame/command.js';
import type { Context } from '../frame/context.js';

/** The options that `typedNames` lacks: those with a fixed set of values, and the switches. */
const choices = ['format', 'quoting', 'output', 'consistency', 'key-encoding', 'value-encoding'];
const switches = ['header', 'decimal-comma', 'if-absent', 'dry-run'];

/** Error output often ends up in logs. A password may contain `/` and `,`, so everything before the last `@` is masked. */
const withoutLogins = (urls: string): string => urls.replace(/^([a-z]+:\/\/)?.*@/is, '$1***@');

function wordsOf(name: string, value: unknown): readonly string[] {
  if (value === undefined || (name.endsWith('-encoding') && value === 'utf8')) return [];
  if (typeof value === 'boolean') return [value ? `--${name}` : `--no-${name}`];
  const text = name.endsWith('server') ? withoutLogins(String(value)) : String(value);
  if (name === 'delimiter' && text === '\t') return ['--delimiter tab'];
  if (text.startsWith('-')) return [`--${name}=${shellWord(text)}`];
  return [`${name === 'bucket' ? '-b' : `--${name}`} ${shellWord(text)}`];
}

export function importCommandLine(context: Context, args: Arguments, added: AddedOptions): string {
  const typed = [...(context.args.typedNames ?? []), ...choices, ...switches].filter((name) => name !== 'file');
  const options = { ...Object.fromEntries(typed.map((name) => [name, args[inCamelCase(name)]])), ...added };
  const path = optionalText(args, 'file');
  const file = path === undefined ? [] : [shellWord(/^-./.test(path) ? `./${path}` : path)];
  const words = Object.entries(options).flatMap(([name, value]) => wordsOf(name, value));
  return ['kvctl import', ...file, ...words].join(' ');
}

export const maxKeysToDelete = 30;

/** Says how to delete the `count` keys that an import stored. `first` has up to `maxKeysToDelete` of them. */
export function deletionAdvice(context: Context, args: Arguments, first: readonly Buffer[], count: number): string {
  const typed = ['bucket', 'server', 'cluster', 'config', 'state-dir'].filter((name) => context.isTyped(name));
  const options = [...typed, 'key-encoding'].flatMap((name) => wordsOf(name, args[inCamelCase(name)]));
  const keys = first.map((key) => context.keyText(key)).filter((key) => !/\p{Cc}/u.test(key));
  const dashes = keys.some((key) => key.startsWith('-')) ? ['--'] : [];
  const command = ['kvctl del', ...options, ...dashes, ...keys.map(shellWord)].join(' ');
  const part = keys.length < count ? `${keys.length} of ` : '';
  return `To delete ${part}the ${counted(count, 'key')} that this import stored, run:\n  ${command}`;
}
