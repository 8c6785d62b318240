/** Formats any key or value as a single-line table cell. */
import { isUtf8 } from 'node:buffer';
import type { Context } from '../frame/context.js';

const maxCellLength = 60;

/** Truncates long text without splitting a surrogate pair. */
function truncate(text: string, length = maxCellLength): string {
  if (text.length <= length) return text;
  return `${text.slice(0, length - 1).replace(/[\ud800-\udbff]$/, '')}…`;
}

function singleLineOf(value: Buffer): string {
  const text = isUtf8(value) ? value.toString() : `0x${value.toString('hex')}`;
  return text.replace(/\s+/g, ' ');
}

export const formatValueCell = (value: Buffer): string => truncate(singleLineOf(value));

export const isTruncatedInCell = (value: Buffer): boolean => singleLineOf(value).length > maxCellLength;

/** Leaderless buckets have no revisions and report 0. */
export const formatRevisionCell = ({ revision }: { readonly revision: number }): string | number =>
  revision === 0 ? '-' : revision;

export const formatKeyCell = (context: Context, key: Buffer): string =>
  context.args.keyEncoding === 'utf8' && !isUtf8(key) ? `0x${key.toString('hex')}` : context.keyText(key);
