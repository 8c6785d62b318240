/** The key range and pagination options of scans. */

import { isUtf8 } from 'node:buffer';
import { keyAfter } from '../../../base/index.js';
import { decodeText, type Encoding, encodings, shellWord } from '../../../base/text/index.js';
import type { ScanOptions } from '../../../client/core/index.js';
import { type Arguments, flag, optionalText } from '../frame/command.js';
import type { Context } from '../frame/context.js';
import type { Argv } from '../frame/yargs.js';

type Bounds = Pick<ScanOptions, 'gte' | 'lt'>;

export const withBounds = (parser: Argv): Argv =>
  parser
    .option('start', { type: 'string', requiresArg: true, describe: 'Start of the key range (inclusive)' })
    .option('end', { type: 'string', requiresArg: true, describe: 'End of the key range (exclusive)' });

export const withPages = (parser: Argv): Argv =>
  parser
    .option('after', {
      type: 'string',
      requiresArg: true,
      describe: 'Continue after this key, the last of the previous page (with --reverse: before it)',
    })
    .option('after-encoding', {
      choices: encodings,
      requiresArg: true,
      describe: 'Encoding of --after [default: --key-encoding]',
    });

/**
 * Returns the range `[start, end)`. An empty option counts as absent, so that a script can pass an empty `--after` for
 * the first page.
 */
export function boundsOf(context: Context, args: Arguments): Bounds {
  const [start, end, after] = ['start', 'end', 'after'].map((name) => optionalText(args, name) || undefined);
  const gte = start === undefined ? undefined : context.key(start);
  const lt = end === undefined ? undefined : context.key(end);
  if (after === undefined) return bounds(gte, lt);
  const last = decodeText(after, (args.afterEncoding as Encoding | undefined) ?? context.args.keyEncoding, 'key');
  if (flag(args, 'reverse')) return bounds(gte, lt === undefined || Buffer.compare(last, lt) < 0 ? last : lt);
  const next = keyAfter(last);
  return bounds(gte === undefined || Buffer.compare(next, gte) > 0 ? next : gte, lt);
}

const bounds = (gte: Buffer | undefined, lt: Buffer | undefined): Bounds => ({
  ...(gte === undefined ? {} : { gte }),
  ...(lt === undefined ? {} : { lt }),
});

/**
 * Returns whether the text can be copied from a terminal without loss: only visible characters and single inner spaces.
 */
const isPlain = (text: string): boolean => /^[^\p{C}\p{Z}]+( [^\p{C}\p{Z}]+)*$/u.test(text);

/** Returns the shell-quoted options that make the same command continue after `key`. They are exact for any bytes. */
export function optionsAfter({ args: { keyEncoding } }: Context, key: Buffer): string {
  const option = (text: string): string => `--after${text.startsWith('-') ? '=' : ' '}${shellWord(text)}`;
  const text = key.toString(keyEncoding);
  if (keyEncoding !== 'utf8' || (isUtf8(key) && isPlain(text))) return option(text);
  return `${option(key.toString('hex'))} --after-encoding hex`;
}
