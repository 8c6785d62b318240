/** Writes commands with the options of the user's import, so that a message can offer them for pasting. */
import { shellQuote } from '../../../../base/text/index.js';
import type { AddedOptions } from '../../../import-export/index.js';
import type { Context } from '../../frame/context.js';
import type { ImportArgs } from './import-options.js';

/** Error output often ends up in logs. A password may contain `/` and `,`, so everything before the last `@` is masked. */
const maskCredentials = (urls: string): string => urls.replace(/^([a-z]+:\/\/)?.*@/is, '$1***@');

function optionArguments(name: string, value: unknown): readonly string[] {
  if (value === undefined || (name.endsWith('-encoding') && value === 'utf8')) return [];
  if (typeof value === 'boolean') return [value ? `--${name}` : `--no-${name}`];
  const text = name === 'server' ? maskCredentials(String(value)) : String(value);
  if (name === 'delimiter' && text === '\t') return ['--delimiter tab'];
  if (text.startsWith('-')) return [`--${name}=${shellQuote(text)}`];
  return [`${name === 'bucket' ? '-b' : `--${name}`} ${shellQuote(text)}`];
}

export function importCommandLine(context: Context, args: ImportArgs, addedOptions: AddedOptions): string {
  const {
    typedOptions: { file: _, ...typedOptions } = {},
    output,
    consistency,
    keyEncoding,
    valueEncoding,
  } = context.args;
  const options = {
    ...typedOptions,
    // `typedOptions` lacks the options with a fixed set of values, and the switches.
    format: args.format,
    quoting: args.quoting,
    output,
    consistency,
    'key-encoding': keyEncoding,
    'value-encoding': valueEncoding,
    header: args.header,
    'decimal-comma': args.decimalComma,
    'if-absent': args.ifAbsent,
    'dry-run': args.dryRun,
    ...addedOptions,
  };
  const path = args.file;
  const file = path === undefined ? [] : [shellQuote(/^-./.test(path) ? `./${path}` : path)];
  const optionArgs = Object.entries(options).flatMap(([name, value]) => optionArguments(name, value));
  return ['kvctl import', ...file, ...optionArgs].join(' ');
}
