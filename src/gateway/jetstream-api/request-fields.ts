/** Checks the fields of a JSON request against their types in nats-server, which takes null and a zero value for "not set". */
import { invalidJson, type JetStreamRefusal } from './errors.js';
import type { RequestBody } from './request-body.js';

const isText = (value: unknown): boolean => typeof value === 'string';
const timePattern = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/;

/**
 * The first millisecond whose messages are reported at or after an RFC 3339 time (see `formatTime`). NaN if the text is
 * invalid.
 */
export function firstMsFrom(time: string): number {
  const [, seconds, fraction = '', zone] = timePattern.exec(time) ?? [];
  const nanoseconds = Number(fraction.padEnd(9, '0').slice(0, 9));
  return Date.parse(`${seconds}${zone}`) + Math.ceil((nanoseconds - 1000) / 1_000_000);
}

const fieldTypeChecks = {
  text: { expected: 'a string', isValid: isText },
  flag: { expected: 'a boolean', isValid: (value: unknown) => typeof value === 'boolean' },
  number: { expected: 'a number', isValid: (value: unknown) => typeof value === 'number' },
  count: {
    expected: 'a non-negative integer',
    isValid: (value: unknown) => Number.isInteger(value) && (value as number) >= 0,
  },
  time: {
    expected: 'an RFC 3339 time',
    isValid: (value: unknown) => isText(value) && !Number.isNaN(firstMsFrom(value as string)),
  },
  texts: { expected: 'a list of strings', isValid: (value: unknown) => [value].flat().every(isText) },
  numbers: {
    expected: 'a list of numbers',
    isValid: (value: unknown) => Array.isArray(value) && value.every((item) => typeof item === 'number'),
  },
  labels: {
    expected: 'an object of strings',
    isValid: (value: unknown) =>
      typeof value === 'object' && !Array.isArray(value) && Object.values(value as object).every(isText),
  },
} as const;

export type FieldTypes = Readonly<Record<string, keyof typeof fieldTypeChecks>>;

const isUnset = (value: unknown): boolean =>
  !value || (typeof value === 'object' && Object.keys(value as object).length === 0);

/** Returns the known fields that are set. A single string stands for a list of one. */
export function parseNonEmptyFields(
  body: RequestBody,
  knownFields: FieldTypes,
): { readonly fields: RequestBody } | JetStreamRefusal {
  const fields: Record<string, unknown> = {};
  for (const name in body) {
    const value = body[name];
    if (!Object.hasOwn(knownFields, name) || isUnset(value)) continue;
    const type = knownFields[name] as keyof typeof fieldTypeChecks;
    if (!fieldTypeChecks[type].isValid(value)) return invalidJson(`${name} must be ${fieldTypeChecks[type].expected}`);
    fields[name] = type === 'texts' ? [value].flat() : value;
  }
  return { fields };
}
