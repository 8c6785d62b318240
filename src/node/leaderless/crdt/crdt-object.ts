/**
 * The CRDT that a key of a leaderless bucket holds, with its merge and its encoding. An object consists of entries,
 * each tagged with the dot of its write, and a causal context that covers the dots of replaced entries. Siblings,
 * registers, counters, sets, flags and maps are all made of entries, so one rule merges them all:
 *
 *   An entry survives if both sides have it, or if the side that lacks it has not seen its dot.
 *
 * Some entries also supersede lesser ones (`settled`), by an order that is the same on every replica.
 *
 * Invariants:
 * 1. Merging is commutative, associative and idempotent: replicas that have merged the same objects, in any order, have
 *    the same entries.
 * 2. Entries are sorted by `compareEntries`, without duplicates.
 * 3. A write creates at most one entry per slot (field, member, kind). The dots that it replaced are in the context, or
 *    in the clock of the replica that stores the object.
 * 4. An entry that supersedes entries is replaced only by a greater one: a register by a newer register, a count's
 *    tombstone by one that deletes more. Otherwise one replica would have dropped the lesser entry while another kept
 *    it.
 */
import { emptyBytes } from '../../../base/index.js';
import { ByteReader, ByteWriter } from './bytes.js';
import { countOf, isCountTombstone, needlessOf } from './counts.js';
import { areRivals, compareEntries, type Entry, EntryKind, isNewer } from './entry.js';
import { covers, joined, noContext, readContext, type VersionVector, withDot, writeContext } from './version-vector.js';

export type CrdtObject = {
  readonly entries: readonly Entry[];
  readonly context: VersionVector;
  /** The encoded form, if known. Most objects pass through a node unchanged and need no second encoding. */
  readonly encoded?: Buffer | undefined;
};

export const noObject: CrdtObject = { entries: [], context: noContext };

/** Returns the entry that is superseded when `entry` is appended to `others`, if any. It may be `entry` itself. */
function needlessWith(entry: Entry, others: readonly Entry[]): Entry | undefined {
  const before = others[others.length - 1];
  if (before === undefined) return undefined;
  if (areRivals(before, entry)) return isNewer(entry, before) ? before : entry;
  return isCountTombstone(entry) ? needlessOf(entry, countOf(entry, others)) : undefined;
}

/** Removes superseded entries and adds their dots to the context. */
export function settled(object: CrdtObject): CrdtObject {
  const { entries } = object;
  if (entries.length < 2) return object;
  let { context } = object;
  const left: Entry[] = [];
  for (const entry of entries) {
    let needless = needlessWith(entry, left);
    while (needless !== undefined) {
      context = withDot(context, needless.actor, needless.number);
      if (needless === entry) break;
      left.splice(left.lastIndexOf(needless), 1);
      needless = needlessWith(entry, left);
    }
    if (needless === undefined) left.push(entry);
  }
  return left.length === entries.length ? object : { entries: left, context };
}

const isSeen = ({ actor, number }: Entry, context: VersionVector, seen: VersionVector): boolean =>
  covers(context, actor, number) || covers(seen, actor, number);

/**
 * The CRDT merge. `oneSeen` and `otherSeen` are the bases of the two node clocks: what each side has seen in addition
 * to its object's context. Returns `one` itself if `other` adds nothing.
 */
export function merged(
  one: CrdtObject,
  oneSeen: VersionVector,
  other: CrdtObject,
  otherSeen: VersionVector,
): CrdtObject {
  const entries: Entry[] = [];
  let isNew = false;
  let [a, b] = [0, 0];
  while (a < one.entries.length || b < other.entries.length) {
    const left = one.entries[a];
    const right = other.entries[b];
    const order = left === undefined ? 1 : right === undefined ? -1 : compareEntries(left, right);
    if (order === 0) {
      const isLeft = !isLaterState(right as Entry, left as Entry);
      entries.push((isLeft ? left : right) as Entry);
      isNew ||= !isLeft;
      a++;
      b++;
    } else if (order < 0) {
      a++;
      if (isSeen(left as Entry, other.context, otherSeen)) isNew = true;
      else entries.push(left as Entry);
    } else {
      b++;
      if (isSeen(right as Entry, one.context, oneSeen)) continue;
      entries.push(right as Entry);
      isNew = true;
    }
  }
  const context = joined(one.context, other.context);
  if (!isNew && context === one.context) return one;
  // The common case: the incoming entries replaced all local ones.
  if (isAll(entries, other.entries)) return { entries: other.entries, context };
  return settled({ entries, context });
}

/** Orders two states of the same entry. They differ when a register has expired or a count was renewed. */
function isLaterState(one: Entry, other: Entry): boolean {
  if (one.isDeleted !== other.isDeleted) return one.isDeleted;
  return one.timeUs === other.timeUs ? one.expiresAtMs > other.expiresAtMs : one.timeUs > other.timeUs;
}

const isAll = (some: readonly Entry[], entries: readonly Entry[]): boolean =>
  some.length === entries.length && some.every((entry, at) => entry === entries[at]);

/** Whether both objects have the same entries. Their contexts may differ. */
export function hasSameEntries({ entries }: CrdtObject, { entries: others }: CrdtObject): boolean {
  if (entries === others) return true;
  return (
    entries.length === others.length &&
    entries.every((entry, at) => {
      const { isDeleted, timeUs, expiresAtMs } = entry;
      const other = others[at] as Entry;
      const isSameState = isDeleted === other.isDeleted && timeUs === other.timeUs && expiresAtMs === other.expiresAtMs;
      // Comparing dots is not enough, because one write can create many entries.
      return isSameState && compareEntries(entry, other) === 0;
    })
  );
}

const format = 1;
const Has = { Field: 8, Member: 16, Time: 32, Expiry: 64, Deleted: 128 } as const;
const kindBits = 7;
/** Every encoded entry has flags, an actor and a number. */
const minEntryBytes = 9;

export function writeObject(writer: ByteWriter, { entries, context, encoded }: CrdtObject): void {
  if (encoded !== undefined) {
    writer.raw(encoded);
    return;
  }
  writer.u8(format);
  writeContext(writer, context);
  writer.count(entries.length);
  for (const entry of entries) writeEntry(writer, entry);
}

function writeEntry(writer: ByteWriter, entry: Entry): void {
  const { kind, field, member, timeUs, expiresAtMs, isDeleted, value } = entry;
  writer.u8(
    kind |
      (field === '' ? 0 : Has.Field) |
      (member === '' ? 0 : Has.Member) |
      (timeUs === 0 ? 0 : Has.Time) |
      (expiresAtMs === 0 ? 0 : Has.Expiry) |
      (isDeleted ? Has.Deleted : 0),
  );
  writer.long(entry.actor);
  writer.count(entry.number);
  if (field !== '') writer.latin1(field);
  if (member !== '') writer.latin1(member);
  if (timeUs !== 0) writer.long(timeUs);
  if (expiresAtMs !== 0) writer.long(expiresAtMs);
  if (kind === EntryKind.Count) {
    writer.double(entry.count);
    writer.count(entry.edge);
  } else if (kind === EntryKind.Value || kind === EntryKind.Register) writer.piece(value);
}

/** The values are views of the input. Throws CORRUPT. */
export function readObject(reader: ByteReader): CrdtObject {
  const start = reader.place;
  const found = reader.u8();
  if (found !== format) reader.refuse(`unknown value format ${found}`);
  const context = readContext(reader);
  const count = reader.countOf(minEntryBytes);
  if (count === 0) return context.size === 0 ? noObject : { entries: noObject.entries, context };
  // Hot path: allocates an array of exactly one element.
  if (count === 1) return { entries: [readEntry(reader)], context, encoded: reader.since(start) };
  const entries: Entry[] = [];
  for (let left = count; left > 0; left--) {
    const entry = readEntry(reader);
    const before = entries[entries.length - 1];
    if (before !== undefined && compareEntries(before, entry) >= 0) reader.refuse('entries are out of order');
    entries.push(entry);
  }
  return { entries, context, encoded: reader.since(start) };
}

function readEntry(reader: ByteReader): Entry {
  const flags = reader.u8();
  const kind = (flags & kindBits) as EntryKind;
  if (kind < EntryKind.Value || kind > EntryKind.On) reader.refuse(`unknown entry kind ${kind}`);
  const actor = reader.long();
  const number = reader.count();
  const field = (flags & Has.Field) === 0 ? '' : reader.latin1();
  const member = (flags & Has.Member) === 0 ? '' : reader.latin1();
  const timeUs = (flags & Has.Time) === 0 ? 0 : reader.long();
  const expiresAtMs = (flags & Has.Expiry) === 0 ? 0 : reader.long();
  const isDeleted = (flags & Has.Deleted) !== 0;
  const isCount = kind === EntryKind.Count;
  const count = isCount ? reader.double() : 0;
  if (!Number.isSafeInteger(count)) reader.refuse('a count is not an integer');
  const edge = isCount ? reader.count() : 0;
  const value = kind === EntryKind.Value || kind === EntryKind.Register ? reader.piece() : emptyBytes;
  return { actor, number, kind, field, member, timeUs, expiresAtMs, isDeleted, value, count, edge };
}

const scratch = new ByteWriter();

export function encodeObject(object: CrdtObject): Buffer {
  if (object.encoded !== undefined) return object.encoded;
  writeObject(scratch.begin(), object);
  return scratch.finish();
}

/** Throws CORRUPT. */
export function decodeObject(bytes: Buffer): CrdtObject {
  const reader = new ByteReader(bytes);
  const object = readObject(reader);
  if (reader.hasMore) reader.refuse('it has trailing bytes');
  return object;
}

/** Caches the last large object that was stored or read, so that a busy set is not decoded for each request. */
let lastLarge = noObject;
const minLargeEntries = 256;

/** Caches `object` if it is large. Its `encoded` must be set. */
export function noteStored(object: CrdtObject): CrdtObject {
  if (object.entries.length >= minLargeEntries) lastLarge = object;
  return object;
}

/** Decodes a stored object, or returns the empty object for an absent key. Throws CORRUPT. */
export function objectIn(stored: Buffer | undefined): CrdtObject {
  if (stored === undefined) return noObject;
  const { encoded } = lastLarge;
  return encoded?.length === stored.length && encoded.equals(stored) ? lastLarge : noteStored(decodeObject(stored));
}

/** Reads the number of entries without decoding them. Throws CORRUPT. */
export function entryCountOf(encoded: Buffer): number {
  const reader = new ByteReader(encoded, 1);
  for (let actors = reader.count(); actors > 0; actors--) {
    reader.long();
    reader.count();
  }
  return reader.count();
}
