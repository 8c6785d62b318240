/**
 * The order-preserving byte encoding of secondary index entries. An entry is an encoded value, and an index key is an entry
 * followed by the user key. They are stored on disk and sent between nodes (docs/internals/data-format.md), so changing
 * the encoding loses entries.
 *
 *   index-key = entry user-key
 *   entry = kind:u8 rest
 *     16 null, 17 false, 18 true
 *     32 number: an f64, with all bits flipped if it is negative, otherwise only the sign bit
 *     48 string: its bytes with 00 escaped as 00 ff, then 00 01; if truncated, 00 02 and a 16-byte hash
 *
 * Integers beyond 2^53 and truncated strings have approximate entries, which `exact-matches.ts` tells apart by the values.
 *
 * Invariant: no entry is a prefix of another, so index keys sort by entry and then by key.
 */
import { createHash } from 'node:crypto';
import { parseExactJson, prefixEnd, RingraftError } from '../../base/index.js';
import { type IndexSource, partOfKey, selectValues } from './source.js';

/** The values that can be indexed. Objects get no entries. */
export type Scalar = null | boolean | number | bigint | string;

const IndexEntryKind = { Null: 16, False: 17, True: 18, Number: 32, Text: 48, End: 64 } as const;

/** Longer strings are ordered only by this many leading bytes. Equality still works, through their hash. */
const maxOrderedTextBytes = 512;
/** The maximum number of distinct array elements of one key in a unique index, and in any index before `wholeLists`. */
export const maxIndexedElements = 256;

const numberEntryBytes = 9;
const hashBytes = 16;
const textTerminator = Buffer.from([0, 1]);
const truncatedTextTerminator = Buffer.from([0, 2]);

const kindByte = (kind: number): Buffer => Buffer.from([kind]);

/** Returns the common prefix of the entries of all strings that begin with `text`. */
function textEntryPrefix(text: Buffer): Buffer {
  if (!text.includes(0)) return Buffer.concat([kindByte(IndexEntryKind.Text), text]);
  const escapedBytes: number[] = [IndexEntryKind.Text];
  for (const byte of text) {
    escapedBytes.push(byte);
    if (byte === 0) escapedBytes.push(0xff);
  }
  return Buffer.from(escapedBytes);
}

export function textEntry(text: Buffer): Buffer {
  if (text.length <= maxOrderedTextBytes) return Buffer.concat([textEntryPrefix(text), textTerminator]);
  const hash = createHash('sha256').update(text).digest().subarray(0, hashBytes);
  return Buffer.concat([textEntryPrefix(text.subarray(0, maxOrderedTextBytes)), truncatedTextTerminator, hash]);
}

function numberEntry(number: number): Buffer {
  const bytes = Buffer.allocUnsafe(numberEntryBytes);
  bytes[0] = IndexEntryKind.Number;
  // Normalize -0 to 0.
  bytes.writeDoubleBE(number === 0 ? 0 : number, 1);
  const isNegative = (bytes[1] as number) >= 0x80;
  if (isNegative) for (let index = 1; index < numberEntryBytes; index++) bytes[index] = ~(bytes[index] as number);
  else bytes[1] = (bytes[1] as number) | 0x80;
  return bytes;
}

export function encodeIndexEntry(scalar: Scalar): Buffer {
  if (scalar === null) return kindByte(IndexEntryKind.Null);
  if (typeof scalar === 'boolean') return kindByte(scalar ? IndexEntryKind.True : IndexEntryKind.False);
  return typeof scalar === 'string' ? textEntry(Buffer.from(scalar)) : numberEntry(Number(scalar));
}

const isScalar = (value: unknown): value is Scalar =>
  value === null || (typeof value !== 'object' && value !== undefined);

/** Yields the scalars at the path. An array yields each of its scalar elements. */
function* scalarsIn(value: unknown, steps: Extract<IndexSource, { type: 'value' }>['steps']): Generator<Scalar> {
  for (const selectedValue of selectValues(value, steps)) {
    if (isScalar(selectedValue)) yield selectedValue;
    else if (Array.isArray(selectedValue)) for (const element of selectedValue) if (isScalar(element)) yield element;
  }
}

/**
 * One key's entries in one index. `isTruncated` means that the value has more distinct elements than were asked for, and
 * the rest have no entries.
 */
export type IndexedEntries = { readonly entries: readonly Buffer[]; readonly isTruncated: boolean };

const noIndexedEntries: IndexedEntries = { entries: [], isTruncated: false };

function entriesAtPath(
  value: unknown,
  steps: Extract<IndexSource, { type: 'value' }>['steps'],
  maxElements: number,
): IndexedEntries {
  const entries = new Map<Scalar, Buffer>();
  let isTruncated = false;
  for (const scalar of scalarsIn(value, steps)) {
    if (entries.has(scalar)) continue;
    isTruncated = entries.size === maxElements;
    if (isTruncated) break;
    entries.set(scalar, encodeIndexEntry(scalar));
  }
  const entryList = [...entries.values()];
  if (entryList.length < 2) return { entries: entryList, isTruncated };
  // Deduplicate again: strings with different lone surrogates encode to the same bytes.
  const isFirst = (entry: Buffer, index: number): boolean =>
    index === 0 || !entry.equals(entryList[index - 1] as Buffer);
  return { entries: entryList.sort(Buffer.compare).filter(isFirst), isTruncated };
}

const containerStartPattern = /^\s*[[{]/;

/**
 * Returns undefined, in which no path matches, if the value is not JSON. Unless `includesScalars`, only objects and arrays are
 * parsed.
 */
function tryParseJson(value: Buffer, includesScalars: boolean, parse: (text: string) => unknown = JSON.parse): unknown {
  const text = value.toString();
  if (!includesScalars && !containerStartPattern.test(text)) return undefined;
  try {
    return parse(text);
  } catch {
    return undefined;
  }
}

function indexEntriesOf(
  sources: readonly IndexSource[],
  key: Buffer,
  value: Buffer,
  maxElements: number,
): readonly IndexedEntries[] {
  const pathSources = sources.filter((source) => source.type === 'value');
  const includesScalars = pathSources.some(({ steps }) => steps.length === 0);
  const document = pathSources.length === 0 ? undefined : tryParseJson(value, includesScalars);
  return sources.map((source) => {
    if (source.type === 'value')
      return document === undefined ? noIndexedEntries : entriesAtPath(document, source.steps, maxElements);
    const keyPart = partOfKey(key, source.part);
    return keyPart === undefined ? noIndexedEntries : { entries: [textEntry(keyPart)], isTruncated: false };
  });
}

/** Returns a key's entries in each index, distinct and sorted. */
export const entriesOf = (
  sources: readonly IndexSource[],
  key: Buffer,
  value: Buffer,
  maxElements = Number.POSITIVE_INFINITY,
): readonly (readonly Buffer[])[] => indexEntriesOf(sources, key, value, maxElements).map(({ entries }) => entries);

/** Returns the distinct values that an index finds in a key, with all digits of large integers. */
export function indexedValues(source: IndexSource, key: Buffer, value: Buffer): readonly Scalar[] {
  if (source.type === 'value')
    return [...new Set(scalarsIn(tryParseJson(value, source.steps.length === 0, parseExactJson), source.steps))];
  const keyPart = partOfKey(key, source.part);
  return keyPart === undefined ? [] : [keyPart.toString()];
}

/** Whether the path selects no element of `newValue` that `oldValue` lacks. Elements beyond `maxIndexedElements` count too. */
export function addsNoElement(source: IndexSource, oldValue: Buffer, newValue: Buffer): boolean {
  if (source.type !== 'value') return true;
  const existingElements = new Set(scalarsIn(tryParseJson(oldValue, true), source.steps));
  return [...scalarsIn(tryParseJson(newValue, true), source.steps)].every((element) => existingElements.has(element));
}

/** Whether the entry counts for uniqueness. Null does not. */
export const countsForUniqueness = (entry: Buffer): boolean => entry[0] !== IndexEntryKind.Null;

/** Returns the entries that a unique index compares, which excludes null. */
export const uniqueValuesOf = (
  sources: readonly IndexSource[],
  key: Buffer,
  value: Buffer,
): readonly IndexedEntries[] =>
  indexEntriesOf(sources, key, value, maxIndexedElements).map(({ entries, isTruncated }) => ({
    entries: entries.filter(countsForUniqueness),
    isTruncated,
  }));

export const tooManyElementsMessage = ({ name, on }: { readonly name: string; readonly on: string }): string =>
  `the value has more than ${maxIndexedElements} different elements at ${on}, and unique index ${name} holds at most ${maxIndexedElements} of one key; nothing was changed`;

/** Returns the offset in an index key at which the entry ends and the user key begins. */
function endOfEntry(indexKey: Buffer): number {
  if (indexKey[0] === IndexEntryKind.Number) return numberEntryBytes;
  if (indexKey[0] !== IndexEntryKind.Text) return 1;
  for (let offset = indexKey.indexOf(0, 1); offset >= 0; offset = indexKey.indexOf(0, offset + 2)) {
    if (indexKey[offset + 1] === textTerminator[1]) return offset + textTerminator.length;
    if (indexKey[offset + 1] === truncatedTextTerminator[1]) return offset + truncatedTextTerminator.length + hashBytes;
  }
  throw new RingraftError(
    'BAD_REQUEST',
    'invalid position in an index; pass the resumeAfter of the previous page unchanged',
  );
}

export const userKeyOfIndexKey = (indexKey: Buffer): Buffer => indexKey.subarray(endOfEntry(indexKey));

/** The first two bytes of the entries of -2^53 and 2^53, after the kind. */
const [unsafeNegative, unsafePositive] = [0x3cbf, 0xc340];

/**
 * If the entry that begins this index key is approximate: the prefix of all index keys among which it has no exact order.
 * They are a *tie*. Hot path: it runs for every result of a query.
 */
export function tieOf(indexKey: Buffer): Buffer | undefined {
  if (indexKey[0] === IndexEntryKind.Number && indexKey.length >= numberEntryBytes) {
    const exponent = indexKey.readUInt16BE(1);
    return exponent <= unsafeNegative || exponent >= unsafePositive
      ? indexKey.subarray(0, numberEntryBytes)
      : undefined;
  }
  if (indexKey[0] !== IndexEntryKind.Text || indexKey.length <= maxOrderedTextBytes) return undefined;
  const entry = indexKey.subarray(0, endOfEntry(indexKey));
  // Within the text, 00 is always followed by ff.
  const terminatorOffset = entry.indexOf(truncatedTextTerminator);
  return terminatorOffset < 0 ? undefined : entry.subarray(0, terminatorOffset + truncatedTextTerminator.length);
}

/** Whether different integers have this entry. */
export const isRoundedEntry = (entry: Buffer): boolean =>
  entry[0] === IndexEntryKind.Number && tieOf(entry) !== undefined;

/** A range [gte, lt) of index keys, each an encoded value followed by the user key. */
export type IndexKeyRange = { readonly gte: Buffer; readonly lt: Buffer };

const rangeWithPrefix = (start: Buffer): IndexKeyRange => ({ gte: start, lt: prefixEnd(start) as Buffer });

/** The whole index, in the order null, false, true, numbers, strings. */
export const fullIndexRange: IndexKeyRange = { gte: kindByte(IndexEntryKind.Null), lt: kindByte(IndexEntryKind.End) };

/** The range of index keys of all user keys that have this entry. */
export const rangeOfEntry = rangeWithPrefix;

export const rangeOfValue = (scalar: Scalar): IndexKeyRange => rangeWithPrefix(encodeIndexEntry(scalar));

/** Returns the string's bytes. Throws BAD_REQUEST if it is longer than the part by which the index orders strings. */
export function encodeRangeOperand(text: string): Buffer {
  const bytes = Buffer.from(text);
  if (bytes.length <= maxOrderedTextBytes) return bytes;
  const message = `a string in a range or prefix query can have at most ${maxOrderedTextBytes} bytes, not ${bytes.length}; shorten it, or use eq`;
  throw new RingraftError('BAD_REQUEST', message);
}

export const rangeOfTextPrefix = (prefix: string): IndexKeyRange =>
  rangeWithPrefix(textEntryPrefix(encodeRangeOperand(prefix)));

/**
 * The range of index keys of all values comparable with `scalar`: those of the same type, where true and false are one
 * type.
 */
export function rangeOfSameType(scalar: Scalar): IndexKeyRange {
  if (typeof scalar === 'boolean')
    return { gte: kindByte(IndexEntryKind.False), lt: kindByte(IndexEntryKind.True + 1) };
  return rangeWithPrefix(encodeIndexEntry(scalar).subarray(0, 1));
}
