/** Writes and parses the expiry times of set members and map fields in export files. */
import { isRecord, type MemberExpiries, RingraftError } from '../../base/index.js';
import { atLine, type ImportedRecord } from './record.js';

export function parsedJson(text: Buffer | string | undefined): unknown {
  try {
    return text === undefined ? undefined : JSON.parse(text.toString());
  } catch {
    return undefined;
  }
}

/**
 * Formats the times for a table cell, and escapes the characters that start a spreadsheet formula. Those can occur only
 * in field names, where JSON allows escapes.
 */
export const expiriesText = (expiries: MemberExpiries): string =>
  JSON.stringify(expiries).replace(
    /[=+\-@\uff1d\uff0b\uff0d\uff20]/g,
    (sign) => `\\u${sign.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );

const never = Number.POSITIVE_INFINITY;

/** Returns the latest expiry time, or NaN if `given` does not match the shape of the value. */
function lastOf(given: unknown, value: unknown): number {
  if (given === null || given === undefined) return never;
  if (typeof given === 'number') return Number.isSafeInteger(given) && given >= 0 ? given : Number.NaN;
  if (!Array.isArray(given) || !Array.isArray(value) || given.length !== value.length) return Number.NaN;
  return given.reduce<number>((last, each) => Math.max(last, lastOf(each, undefined)), 0);
}

function lastOfMap(given: Readonly<Record<string, unknown>>, value: unknown): number {
  if (!isRecord(value) || Object.keys(given).some((field) => !Object.hasOwn(value, field))) return Number.NaN;
  const times = new Map(Object.entries(given));
  return Object.entries(value).reduce((last, [field, each]) => Math.max(last, lastOf(times.get(field), each)), 0);
}

/**
 * Validates the times against the value. The key expires with its last member or field. Throws BAD_REQUEST with the
 * line number.
 */
export function expiriesIn(
  given: unknown,
  value: Buffer,
  line: number,
): Pick<ImportedRecord, 'expiresAtMs' | 'memberExpiries'> {
  const last = isRecord(given) ? lastOfMap(given, parsedJson(value)) : lastOf(given ?? Number.NaN, parsedJson(value));
  if (Number.isNaN(last)) {
    const wanted =
      'a list with a time or null for each member of a set, or an object with the times of the fields of a map';
    throw atLine(line, `expiresAtMs must be a time in milliseconds since 1970, ${wanted}`);
  }
  return { expiresAtMs: last === never ? undefined : last, memberExpiries: given as MemberExpiries };
}

export const noMemberExpiries = (bucket: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `the members or fields of the key expire at different times, which bucket ${bucket} cannot store. Import into a leaderless bucket of sets or maps`,
  );
