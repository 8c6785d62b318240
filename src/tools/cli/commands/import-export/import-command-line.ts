/** Writes commands with the options of the user's import, so that a message can offer them for pasting. */
import { pluralize, shellQuote } from '../../../../base/text/index.js';
import type { AddedOptions } from '../../../import-export/index.js';
import { type Arguments, inCamelCase, optionalStringArg } from '../../frame/command.js';
import type { Context } from '../../frame/context.js';

/** The options that `typedNames` lacks: those with a fixed set of values, and the switches. */
const choiceOptions = ['format', 'quoting', 'output', 'consistency', 'key-encoding', 'value-encoding'];
const switchOptions = ['header', 'decimal-comma', 'if-absent', 'dry-run'];

/** Error output often ends up in logs. A password may contain `/` and `,`, so everything before the last `@` is masked. */
const maskCredentials = (urls: string): string => urls.replace(/^([a-z]+:\/\/)?.*@/is, '$1***@');

function optionArguments(name: string, value: unknown): readonly string[] {
  if (value === undefined || (name.endsWith('-encoding') && value === 'utf8')) return [];
  if (typeof value === 'boolean') return [value ? `--${name}` : `--no-${name}`];
  const text = name.endsWith('server') ? maskCredentials(String(value)) : String(value);
  if (name === 'delimiter' && text === '\t') return ['--delimiter tab'];
  if (text.startsWith('-')) return [`--${name}=${shellQuote(text)}`];
  return [`${name === 'bucket' ? '-b' : `--${name}`} ${shellQuote(text)}`];
}

export function importCommandLine(context: Context, args: Arguments, addedOptions: AddedOptions): string {
  const optionNames = [...(context.args.typedNames ?? []), ...choiceOptions, ...switchOptions].filter(
    (name) => name !== 'file',
  );
  const options = {
    ...Object.fromEntries(optionNames.map((name) => [name, args[inCamelCase(name)]])),
    ...addedOptions,
  };
  const path = optionalStringArg(args, 'file');
  const file = path === undefined ? [] : [shellQuote(/^-./.test(path) ? `./${path}` : path)];
  const optionArgs = Object.entries(options).flatMap(([name, value]) => optionArguments(name, value));
  return ['kvctl import', ...file, ...optionArgs].join(' ');
}

export const maxKeysInDeleteHint = 30;

/** Says how to delete the `count` keys that an import stored. `firstKeys` has up to `maxKeysInDeleteHint` of them. */
export function deletionAdvice(context: Context, args: Arguments, firstKeys: readonly Buffer[], count: number): string {
  const optionNames = ['bucket', 'server', 'cluster', 'config', 'state-dir'].filter((name) =>
    context.isOnCommandLine(name),
  );
  const options = [...optionNames, 'key-encoding'].flatMap((name) => optionArguments(name, args[inCamelCase(name)]));
  const keys = firstKeys.map((key) => context.keyText(key)).filter((key) => !/\p{Cc}/u.test(key));
  const separator = keys.some((key) => key.startsWith('-')) ? ['--'] : [];
  const command = ['kvctl del', ...options, ...separator, ...keys.map(shellQuote)].join(' ');
  const subsetText = keys.length < count ? `${keys.length} of ` : '';
  return `To delete ${subsetText}the ${pluralize(count, 'key')} that this import stored, run:\n  ${command}`;
}
