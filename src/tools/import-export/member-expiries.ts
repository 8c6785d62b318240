/** Writes and parses the expiry times of set members and map fields in export files. */
import { isRecord, type MemberExpiries, RingraftError } from '../../base/index.js';
import type { ImportedRecord } from './record.js';
import { errorAtLine } from './record-errors.js';

export function tryParseJson(text: Buffer | string | undefined): unknown {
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

const neverExpires = Number.POSITIVE_INFINITY;

/** Returns the latest expiry time, or NaN if `expiries` does not match the shape of the value. */
function latestExpiryOf(expiries: unknown, value: unknown): number {
  if (expiries === null || expiries === undefined) return neverExpires;
  if (typeof expiries === 'number') return Number.isSafeInteger(expiries) && expiries >= 0 ? expiries : Number.NaN;
  if (!Array.isArray(expiries) || !Array.isArray(value) || expiries.length !== value.length) return Number.NaN;
  return expiries.reduce<number>((latestMs, item) => Math.max(latestMs, latestExpiryOf(item, undefined)), 0);
}

function latestExpiryOfMap(expiries: Readonly<Record<string, unknown>>, value: unknown): number {
  if (!isRecord(value) || Object.keys(expiries).some((field) => !Object.hasOwn(value, field))) return Number.NaN;
  const times = new Map(Object.entries(expiries));
  return Object.entries(value).reduce(
    (latestMs, [field, item]) => Math.max(latestMs, latestExpiryOf(times.get(field), item)),
    0,
  );
}

/**
 * Validates the times against the value. The key expires with its last member or field. Throws BAD_REQUEST with the
 * line number.
 */
export function expiriesIn(
  expiries: unknown,
  value: Buffer,
  line: number,
): Pick<ImportedRecord, 'expiresAtMs' | 'memberExpiries'> {
  const latestMs = isRecord(expiries)
    ? latestExpiryOfMap(expiries, tryParseJson(value))
    : latestExpiryOf(expiries ?? Number.NaN, tryParseJson(value));
  if (Number.isNaN(latestMs)) {
    const expectedShape =
      'a list with a time or null for each member of a set, or an object with the times of the fields of a map';
    throw errorAtLine(line, `expiresAtMs must be a time in milliseconds since 1970, ${expectedShape}`);
  }
  return { expiresAtMs: latestMs === neverExpires ? undefined : latestMs, memberExpiries: expiries as MemberExpiries };
}

export const memberExpiriesNotSupported = (bucket: string): RingraftError =>
  new RingraftError(
    'BAD_REQUEST',
    `the members or fields of the key expire at different times, which bucket ${bucket} cannot store. Import into a leaderless bucket of sets or maps`,
  );
