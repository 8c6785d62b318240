/**
 * The order-preserving byte encoding of secondary index entries. An entry is an encoded value, and a place is an entry
 * followed by the user key. They are stored on disk and sent between nodes (docs/internals/data-format.md), so changing
 * the encoding loses entries.
 *
 *   place = entry user-key
 *   entry = kind:u8 rest
 *     16 null, 17 false, 18 true
 *     32 number: an f64, with all bits flipped if it is negative, otherwise only the sign bit
 *     48 string: its bytes with 00 escaped as 00 ff, then 00 01; if truncated, 00 02 and a 16-byte hash
 *
 * Invariant: no entry is a prefix of another, so places sort by entry and then by key.
 */
import { createHash } from 'node:crypto';
import { prefixEnd, RingraftError } from '../../base/index.js';
import { partOfKey, type Source, selected } from './source.js';

/** The values that can be indexed. Objects get no entries. */
export type Scalar = null | boolean | number | string;

const Kind = { Null: 16, False: 17, True: 18, Number: 32, Text: 48, End: 64 } as const;

/** Longer strings are ordered only by this many leading bytes. Equality still works, through their hash. */
export const maxTextBytes = 512;
/** The maximum number of distinct array elements that are indexed for one key. */
export const maxElements = 256;

const numberBytes = 9;
const hashBytes = 16;
const textEnd = Buffer.from([0, 1]);
const longTextEnd = Buffer.from([0, 2]);

const kindOnly = (kind: number): Buffer => Buffer.from([kind]);

/** Returns the common prefix of the entries of all strings that begin with `text`. */
function textHead(text: Buffer): Buffer {
  if (!text.includes(0)) return Buffer.concat([kindOnly(Kind.Text), text]);
  const escaped: number[] = [Kind.Text];
  for (const byte of text) {
    escaped.push(byte);
    if (byte === 0) escaped.push(0xff);
  }
  return Buffer.from(escaped);
}

function textEntry(text: Buffer): Buffer {
  if (text.length <= maxTextBytes) return Buffer.concat([textHead(text), textEnd]);
  const hash = createHash('sha256').update(text).digest().subarray(0, hashBytes);
  return Buffer.concat([textHead(text.subarray(0, maxTextBytes)), longTextEnd, hash]);
}

function numberEntry(number: number): Buffer {
  const bytes = Buffer.allocUnsafe(numberBytes);
  bytes[0] = Kind.Number;
  // Normalize -0 to 0.
  bytes.writeDoubleBE(number === 0 ? 0 : number, 1);
  const isNegative = (bytes[1] as number) >= 0x80;
  if (isNegative) for (let at = 1; at < numberBytes; at++) bytes[at] = ~(bytes[at] as number);
  else bytes[1] = (bytes[1] as number) | 0x80;
  return bytes;
}

export function entryOf(scalar: Scalar): Buffer {
  if (scalar === null) return kindOnly(Kind.Null);
  if (typeof scalar === 'boolean') return kindOnly(scalar ? Kind.True : Kind.False);
  return typeof scalar === 'number' ? numberEntry(scalar) : textEntry(Buffer.from(scalar));
}

const isScalar = (value: unknown): value is Scalar =>
  value === null || typeof value === 'boolean' || typeof value === 'number' || typeof value === 'string';

/** Yields the scalars at the path. An array yields each of its scalar elements. */
function* scalarsIn(value: unknown, steps: Extract<Source, { type: 'value' }>['steps']): Generator<Scalar> {
  for (const found of selected(value, steps)) {
    if (isScalar(found)) yield found;
    else if (Array.isArray(found)) for (const element of found) if (isScalar(element)) yield element;
  }
}

/**
 * One key's entries in one index. `isCut` means that the value has more than `maxElements` distinct elements, and the
 * rest are not indexed.
 */
export type Indexed = { readonly entries: readonly Buffer[]; readonly isCut: boolean };

const nothingIndexed: Indexed = { entries: [], isCut: false };

function indexedIn(value: unknown, steps: Extract<Source, { type: 'value' }>['steps']): Indexed {
  const entries = new Map<Scalar, Buffer>();
  let isCut = false;
  for (const scalar of scalarsIn(value, steps)) {
    if (entries.has(scalar)) continue;
    isCut = entries.size === maxElements;
    if (isCut) break;
    entries.set(scalar, entryOf(scalar));
  }
  const found = [...entries.values()];
  if (found.length < 2) return { entries: found, isCut };
  // Deduplicate again: strings with different lone surrogates encode to the same bytes.
  const isFirst = (entry: Buffer, at: number): boolean => at === 0 || !entry.equals(found[at - 1] as Buffer);
  return { entries: found.sort(Buffer.compare).filter(isFirst), isCut };
}

const objectBegins = /^\s*[[{]/;

/**
 * Returns undefined, in which no path matches, if the value is not JSON. Unless `isWhole`, only objects and arrays are
 * parsed.
 */
function parsed(value: Buffer, isWhole: boolean): unknown {
  const text = value.toString();
  if (!isWhole && !objectBegins.test(text)) return undefined;
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

function indexedOf(sources: readonly Source[], key: Buffer, value: Buffer): readonly Indexed[] {
  const paths = sources.filter((source) => source.type === 'value');
  const isWhole = paths.some(({ steps }) => steps.length === 0);
  const document = paths.length === 0 ? undefined : parsed(value, isWhole);
  return sources.map((source) => {
    if (source.type === 'value') return document === undefined ? nothingIndexed : indexedIn(document, source.steps);
    const part = partOfKey(key, source.part);
    return part === undefined ? nothingIndexed : { entries: [textEntry(part)], isCut: false };
  });
}

/** Returns a key's entries in each index, distinct and sorted. */
export const entriesOf = (sources: readonly Source[], key: Buffer, value: Buffer): readonly (readonly Buffer[])[] =>
  indexedOf(sources, key, value).map(({ entries }) => entries);

/** Returns the distinct values that an index finds in a key, without the limit of `maxElements`. */
export function indexedValues(source: Source, key: Buffer, value: Buffer): readonly Scalar[] {
  if (source.type === 'value') return [...new Set(scalarsIn(parsed(value, source.steps.length === 0), source.steps))];
  const part = partOfKey(key, source.part);
  return part === undefined ? [] : [part.toString()];
}

/** Whether the path selects no element of `after` that `before` lacks. Elements beyond `maxElements` count too. */
export function addsNoElement(source: Source, before: Buffer, after: Buffer): boolean {
  if (source.type !== 'value') return true;
  const known = new Set(scalarsIn(parsed(before, true), source.steps));
  return [...scalarsIn(parsed(after, true), source.steps)].every((element) => known.has(element));
}

/** Whether the entry counts for uniqueness. Null does not. */
export const isCompared = (entry: Buffer): boolean => entry[0] !== Kind.Null;

/** Returns the entries that a unique index compares, which excludes null. */
export const uniqueValuesOf = (sources: readonly Source[], key: Buffer, value: Buffer): readonly Indexed[] =>
  indexedOf(sources, key, value).map(({ entries, isCut }) => ({ entries: entries.filter(isCompared), isCut }));

export const tooManyElementsMessage = ({ name, on }: { readonly name: string; readonly on: string }): string =>
  // This text must stay: clients extract the name of the index from it when an error has no field for it.
  `the value has more than ${maxElements} different elements at ${on}, and unique index ${name} holds at most ${maxElements} of one key; nothing was changed`;

/** Returns the offset in an index key (a "place") at which the entry ends and the user key begins. */
function endOfEntry(place: Buffer): number {
  if (place[0] === Kind.Number) return numberBytes;
  if (place[0] !== Kind.Text) return 1;
  for (let at = place.indexOf(0, 1); at >= 0; at = place.indexOf(0, at + 2)) {
    if (place[at + 1] === textEnd[1]) return at + textEnd.length;
    if (place[at + 1] === longTextEnd[1]) return at + longTextEnd.length + hashBytes;
  }
  throw new RingraftError(
    'BAD_REQUEST',
    'invalid position in an index; pass the resumeAfter of the previous page unchanged',
  );
}

export const keyOfPlace = (place: Buffer): Buffer => place.subarray(endOfEntry(place));

/** A range [gte, lt) of index keys ("places"), each an encoded value followed by the user key. */
export type Places = { readonly gte: Buffer; readonly lt: Buffer };

const from = (start: Buffer): Places => ({ gte: start, lt: prefixEnd(start) as Buffer });

/** The whole index, in the order null, false, true, numbers, strings. */
export const allPlaces: Places = { gte: kindOnly(Kind.Null), lt: kindOnly(Kind.End) };

/** The range of index keys of all user keys that have this entry. */
export const placesOfEntry = from;

export const placesOf = (scalar: Scalar): Places => from(entryOf(scalar));

/** Returns the string's bytes. Throws BAD_REQUEST if it is longer than the part by which the index orders strings. */
export function checkedLength(text: string): Buffer {
  const bytes = Buffer.from(text);
  if (bytes.length <= maxTextBytes) return bytes;
  const message = `a string in a range or prefix query can have at most ${maxTextBytes} bytes, not ${bytes.length}; shorten it, or use eq`;
  throw new RingraftError('BAD_REQUEST', message);
}

export const placesOfPrefix = (prefix: string): Places => from(textHead(checkedLength(prefix)));

/**
 * The range of index keys of all values comparable with `scalar`: those of the same type, where true and false are one
 * type.
 */
export function placesLike(scalar: Scalar): Places {
  if (typeof scalar === 'boolean') return { gte: kindOnly(Kind.False), lt: kindOnly(Kind.True + 1) };
  return from(entryOf(scalar).subarray(0, 1));
}
