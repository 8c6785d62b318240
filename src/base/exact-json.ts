/**
 * JSON without loss. An integer outside the safe range of a number is a `bigint`, and is written as its digits. A number
 * of that size is written with an exponent, so that each is read as the type that it had.
 */
import { isBoxedPrimitive, isDate } from 'node:util/types';
import { RingraftError } from './errors.js';
import { builtInClassNameOf, isRecord } from './options.js';

const { rawJSON } = JSON as unknown as { readonly rawJSON: (text: string) => object };

/** Whether other integers round to the same number. */
export const isUnsafeNumber = (value: number): boolean => Math.abs(value) > Number.MAX_SAFE_INTEGER;

/** Every unsafe integer has this many digits. */
const manyDigitsPattern = /\d{16}/;
const integerPattern = /^-?\d+$/;

function hasUnsafeNumber(root: unknown): boolean {
  for (const unvisited = [root]; unvisited.length > 0;) {
    const value = unvisited.pop();
    if (typeof value === 'number' && isUnsafeNumber(value)) return true;
    if (typeof value === 'object' && value !== null) for (const child of Object.values(value)) unvisited.push(child);
  }
  return false;
}

const reviveInteger = (_name: string, value: unknown, { source = '' }: { readonly source?: string } = {}): unknown =>
  typeof value === 'number' && isUnsafeNumber(value) && integerPattern.test(source) ? BigInt(source) : value;

/** Like `JSON.parse`. A reviver is several times slower, so only a text that needs it is parsed with one. */
export function parseExactJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  return manyDigitsPattern.test(text) && hasUnsafeNumber(value) ? JSON.parse(text, reviveInteger) : value;
}

/** Deeper values, and so all that have a cycle, are left to the replacer. */
const maxPlainDepth = 64;

/** Whether `JSON.stringify` needs no replacer for the value. Hot path. */
function isPlain(value: unknown, depth: number): boolean {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return true;
  if (typeof value === 'number') return Math.abs(value) <= Number.MAX_SAFE_INTEGER && !Object.is(value, -0);
  if (typeof value !== 'object' || depth > maxPlainDepth) return false;
  if ('toJSON' in value) return value.toJSON === Date.prototype.toJSON && isDate(value) && !Number.isNaN(+value);
  if (Array.isArray(value)) {
    for (let index = 0; index < value.length; index++) if (!isPlain(value[index], depth + 1)) return false;
    return true;
  }
  if (!isRecord(value)) return false;
  for (const name in value) {
    const field = value[name];
    if (field !== undefined && !isPlain(field, depth + 1)) return false;
  }
  return true;
}

function replaceOrRefuse(this: Readonly<Record<string, unknown>>, name: string, replaced: unknown): unknown {
  const refusal = (what: string, advice = ''): RingraftError =>
    new RingraftError('BAD_REQUEST', `cannot encode ${what}${name && ` at ${JSON.stringify(name)}`} as JSON${advice}`);
  const value = isBoxedPrimitive(replaced) ? (replaced as object).valueOf() : replaced;
  switch (typeof value) {
    case 'bigint':
      return rawJSON(String(value));
    case 'number':
      if (!Number.isFinite(value)) throw refusal(String(value));
      if (Object.is(value, -0)) return rawJSON('-0');
      return isUnsafeNumber(value) ? rawJSON(value.toExponential()) : value;
    case 'undefined':
      if (Array.isArray(this)) throw refusal('undefined in a list', '. Use null');
      return value;
    case 'function':
    case 'symbol':
      throw refusal(`a value of type ${typeof value}`);
    case 'object': {
      if (value === null && isDate(this[name])) throw refusal('an invalid Date');
      if (value === null || Array.isArray(value) || isRecord(value)) return value;
      const className = builtInClassNameOf(value);
      const advice = className === 'Promise' ? 'Await it first' : 'Convert it first, or use a codec of your own';
      throw refusal(`an object of class ${className}`, `. ${advice}`);
    }
    default:
      return value;
  }
}

/**
 * Like `JSON.stringify`, but throws BAD_REQUEST for what that would drop or turn into `null` or `{}`. As usual, `toJSON`
 * is called, and a field that is undefined is absent.
 */
export function stringifyExactJson(value: unknown): string {
  const text: string | undefined = isPlain(value, 0) ? JSON.stringify(value) : JSON.stringify(value, replaceOrRefuse);
  if (text === undefined) throw new RingraftError('BAD_REQUEST', 'cannot encode a value of type undefined as JSON');
  return text;
}

/** Matches every number with more than 15 digits, and also such digits within strings. */
const longNumberPattern = /\d[\d.]{15,}(?:e[+-]?\d+)?/gi;

const mayBeRounded = (source: string): boolean => !integerPattern.test(source) && String(Number(source)) !== source;

/** Replaces the text of each number but a `bigint`. Its `place` is its value with the name of its field, if it has one. */
function replaceNumbers(text: string, replace: (place: string, source: string) => string): unknown {
  return JSON.parse(text, function (this: unknown, name, value, { source = '' }: { readonly source?: string } = {}) {
    if (typeof value !== 'number') return value;
    const isBigInt = isUnsafeNumber(value) && integerPattern.test(source);
    return rawJSON(isBigInt ? source : replace(`${value} ${Array.isArray(this) ? '' : name}`, source));
  });
}

/**
 * For a read-modify-write: gives the numbers that did not change the digits that they had in `previousText`, where
 * reading has rounded them. A number is recognized by its field's name, not by its path, so it may move within a list.
 */
export function withPreviousDigits(text: string, previousText: string): string {
  if (previousText.match(longNumberPattern)?.some(mayBeRounded) !== true) return text;
  const sourcesByPlace = new Map<string, string[]>();
  try {
    replaceNumbers(previousText, (place, source) => {
      sourcesByPlace.getOrInsert(place, []).push(source);
      return source;
    });
  } catch {
    // A transaction may replace a value that it has failed to decode.
    return text;
  }
  return JSON.stringify(replaceNumbers(text, (place, source) => sourcesByPlace.get(place)?.shift() ?? source));
}
