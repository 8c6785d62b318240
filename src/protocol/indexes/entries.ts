/**
 * Entries of indexes as bytes, whose order is that of what they stand for. They are on disk and travel between nodes
 * (docs/data-format.md): changing one loses entries.
 *
 *   place = entry user-key
 *   entry = kind:u8 rest        16 null, 17 false, 18 true; 32 and a number:f64, all bits turned of a negative one, else the first; 48 and
 *                               a text, in which 00 is 00 ff. Behind it 00 01, or 00 02 and a hash:16 bytes where that is its beginning
 *
 * Invariant: no entry is the beginning of another one, so places are in the order of entries, then of keys.
 */
import { createHash } from 'node:crypto';
import { prefixEnd, RingraftError } from '../../base/index.js';
import { partOfKey, type Source, selected } from './source.js';

/** What an index has of values and keys. Objects have no entries. */
export type Scalar = null | boolean | number | string;

const Kind = { Null: 16, False: 17, True: 18, Number: 32, Text: 48, End: 64 } as const;

/** Longer texts are in the order of their beginnings of so many bytes. Which of them is equal to another one is known all the same. */
export const maxTextBytes = 512;
/** Different elements of a list that are in an index. */
export const maxElements = 256;

const numberBytes = 9;
const hashBytes = 16;
const textEnd = Buffer.from([0, 1]);
const longTextEnd = Buffer.from([0, 2]);

const kindOnly = (kind: number): Buffer => Buffer.from([kind]);

/** What all texts begin with that begin with this one. */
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
  // There is one 0.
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

/** Of a list the elements stand for themselves. */
function* scalarsIn(value: unknown, steps: Extract<Source, { type: 'value' }>['steps']): Generator<Scalar> {
  for (const found of selected(value, steps)) {
    if (isScalar(found)) yield found;
    else if (Array.isArray(found)) for (const element of found) if (isScalar(element)) yield element;
  }
}

/** What one index has of a key. `isCut`: the value has more different elements than `maxElements`, and the index lacks the rest. */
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
  // Halves of surrogate pairs are different texts with the same bytes.
  const isFirst = (entry: Buffer, at: number): boolean => at === 0 || !entry.equals(found[at - 1] as Buffer);
  return { entries: found.sort(Buffer.compare).filter(isFirst), isCut };
}

const objectBegins = /^\s*[[{]/;

/** undefined, which nothing is found in: it is no JSON. */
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

/** The entries of a key in each index, all different and in order. */
export const entriesOf = (sources: readonly Source[], key: Buffer, value: Buffer): readonly (readonly Buffer[])[] =>
  indexedOf(sources, key, value).map(({ entries }) => entries);

/** Whether the path selects no element of `after` that `before` lacks. Elements beyond `maxElements` count too. */
export function addsNoElement(source: Source, before: Buffer, after: Buffer): boolean {
  if (source.type !== 'value') return true;
  const known = new Set(scalarsIn(parsed(before, true), source.steps));
  return [...scalarsIn(parsed(after, true), source.steps)].every((element) => known.has(element));
}

/** A field that is null has no value. */
export const isCompared = (entry: Buffer): boolean => entry[0] !== Kind.Null;

/** Those that are compared where a value may exist once: a field that is null has none. */
export const uniqueValuesOf = (sources: readonly Source[], key: Buffer, value: Buffer): readonly Indexed[] =>
  indexedOf(sources, key, value).map(({ entries, isCut }) => ({ entries: entries.filter(isCompared), isCut }));

export const tooManyElementsWords = ({ name, on }: { readonly name: string; readonly on: string }): string =>
  `the value has more than ${maxElements} different elements at ${on}, and unique index ${name} holds at most ${maxElements} of one key; nothing was changed`;

/** Where the entry ends in a place. */
function endOfEntry(place: Buffer): number {
  if (place[0] === Kind.Number) return numberBytes;
  if (place[0] !== Kind.Text) return 1;
  for (let at = place.indexOf(0, 1); at >= 0; at = place.indexOf(0, at + 2)) {
    if (place[at + 1] === textEnd[1]) return at + textEnd.length;
    if (place[at + 1] === longTextEnd[1]) return at + longTextEnd.length + hashBytes;
  }
  throw new RingraftError('BAD_REQUEST', 'a place in an index does not say where its entry ends');
}

export const keyOfPlace = (place: Buffer): Buffer => place.subarray(endOfEntry(place));

/** Places from `gte` to before `lt`. */
export type Places = { readonly gte: Buffer; readonly lt: Buffer };

const from = (start: Buffer): Places => ({ gte: start, lt: prefixEnd(start) as Buffer });

/** Everything, in order: null, false, true, numbers, texts. */
export const allPlaces: Places = { gte: kindOnly(Kind.Null), lt: kindOnly(Kind.End) };

/** Of keys that have this entry. */
export const placesOfEntry = from;

export const placesOf = (scalar: Scalar): Places => from(entryOf(scalar));

/** Throws BAD_REQUEST where the index does not know the order of so long texts. */
export function checkedLength(text: string): Buffer {
  const bytes = Buffer.from(text);
  if (bytes.length <= maxTextBytes) return bytes;
  const message = `an index has the order of texts by their first ${maxTextBytes} bytes, and this one has ${bytes.length}: only eq takes it`;
  throw new RingraftError('BAD_REQUEST', message);
}

export const placesOfPrefix = (prefix: string): Places => from(textHead(checkedLength(prefix)));

/** Of everything that is compared with it: of the same kind, where true and false are one. */
export function placesLike(scalar: Scalar): Places {
  if (typeof scalar === 'boolean') return { gte: kindOnly(Kind.False), lt: kindOnly(Kind.True + 1) };
  return from(entryOf(scalar).subarray(0, 1));
}
