/** Formats any key or value as a single-line table cell. */
import { isUtf8 } from 'node:buffer';
import type { Context } from '../frame/context.js';

const maxCellLength = 60;

const textOf = (bytes: Buffer, encoding: BufferEncoding): string =>
  encoding === 'utf8' && !isUtf8(bytes) ? `0x${bytes.toString('hex')}` : bytes.toString(encoding);

const singleLineOf = ({ args }: Context, value: Buffer): string =>
  textOf(value, args.valueEncoding).replace(/\s+/g, ' ');

/** The beginning of a value, for people. It never splits a surrogate pair. */
export function abbreviateValue(context: Context, value: Buffer): string {
  const text = singleLineOf(context, value);
  return text.length <= maxCellLength ? text : `${text.slice(0, maxCellLength - 1).replace(/[\ud800-\udbff]$/, '')}…`;
}

/** A pipe or a file gets the whole value. The caller escapes its control characters. */
export const formatValueCell = (context: Context, value: Buffer): string =>
  context.io.out.isTTY === true ? abbreviateValue(context, value) : textOf(value, context.args.valueEncoding);

export const isTruncatedInCell = (context: Context, value: Buffer): boolean =>
  context.io.out.isTTY === true && singleLineOf(context, value).length > maxCellLength;

/** Leaderless buckets have no revisions and report 0. */
export const formatRevisionCell = ({ revision }: { readonly revision: number }): string | number =>
  revision === 0 ? '-' : revision;

export const formatKeyCell = (context: Context, key: Buffer): string => textOf(key, context.args.keyEncoding);
