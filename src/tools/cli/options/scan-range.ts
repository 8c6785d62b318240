/** The key range and pagination options of scans. */

import { isUtf8 } from 'node:buffer';
import { keyAfter, RingraftError } from '../../../base/index.js';
import { decodeText, encodings, shellQuote } from '../../../base/text/index.js';
import type { ScanOptions } from '../../../protocol/calls/index.js';
import { type Arguments, choice, option } from '../frame/arguments.js';
import type { Context } from '../frame/context.js';

type ScanKeyRange = Pick<ScanOptions, 'gte' | 'lt'>;

export const rangeOptions = {
  start: option('Start of the key range (inclusive)'),
  end: option('End of the key range (exclusive)'),
};

export const pagingOptions = {
  after: option('Continue after this key, the last of the previous page (with --reverse: before it)'),
  afterEncoding: choice('Encoding of --after [default: --key-encoding]', encodings),
};

type KeyPaging = Partial<Pick<Arguments<typeof pagingOptions>, 'after' | 'afterEncoding'>> & {
  readonly reverse?: boolean;
};

/**
 * Returns the range `[start, end)`. A script may pass an empty `--after` for the first page, and one empty bound of two.
 */
export function parseKeyRange(context: Context, args: Arguments<typeof rangeOptions> & KeyPaging): ScanKeyRange {
  const { start, end, after } = args;
  if (!start && !end && (args.isOnCommandLine('start') || args.isOnCommandLine('end')))
    throw new RingraftError(
      'BAD_REQUEST',
      'the range has only empty bounds. Leave --start and --end out to select all keys',
    );
  const gte = start ? context.parseKey(start) : undefined;
  const lt = end ? context.parseKey(end) : undefined;
  if (!after) return keyRange(gte, lt);
  const afterKey = decodeText(after, args.afterEncoding ?? context.args.keyEncoding, 'key');
  if (args.reverse) return keyRange(gte, lt === undefined || Buffer.compare(afterKey, lt) < 0 ? afterKey : lt);
  const nextKey = keyAfter(afterKey);
  return keyRange(gte === undefined || Buffer.compare(nextKey, gte) > 0 ? nextKey : gte, lt);
}

const keyRange = (gte: Buffer | undefined, lt: Buffer | undefined): ScanKeyRange => ({
  ...(gte === undefined ? {} : { gte }),
  ...(lt === undefined ? {} : { lt }),
});

/**
 * Returns whether the text can be copied from a terminal without loss: only visible characters and single inner spaces.
 */
const isSafeToCopy = (text: string): boolean => /^[^\p{C}\p{Z}]+( [^\p{C}\p{Z}]+)*$/u.test(text);

/** Returns the shell-quoted options that make the same command continue after `key`. They are exact for any bytes. */
export function nextPageFlagsText({ args: { keyEncoding } }: Context, key: Buffer): string {
  const afterOption = (text: string): string => `--after${text.startsWith('-') ? '=' : ' '}${shellQuote(text)}`;
  const text = key.toString(keyEncoding);
  if (keyEncoding !== 'utf8' || (isUtf8(key) && isSafeToCopy(text))) return afterOption(text);
  return `${afterOption(key.toString('hex'))} --after-encoding hex`;
}
