/**
 * The CRDT that a key of a leaderless bucket holds, with its merge and its encoding. An object consists of entries,
 * each tagged with the dot of its write, and a causal context that covers the dots of replaced entries. Siblings,
 * registers, counters, sets, flags and maps are all made of entries, so one rule merges them all:
 *
 *   An entry survives if both sides have it, or if the side that lacks it has not seen its dot.
 *
 * Some entries also supersede lesser ones (`withoutSuperseded`), by an order that is the same on every replica.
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
import { type ByteReader, ByteWriter, emptyBytes } from '../../../base/index.js';
import { countForTombstone, isCountTombstone, obsoleteEntryOf } from './counts.js';
import { areCompeting, type CrdtEntry, compareEntries, EntryKind, supersedes } from './entry.js';
import { recordReaderOf } from './record-reader.js';
import {
  covers,
  emptyVector,
  joinVectors,
  readVersionVector,
  type VersionVector,
  withDot,
  writeVersionVector,
} from './version-vector.js';

export type CrdtObject = {
  readonly entries: readonly CrdtEntry[];
  readonly context: VersionVector;
  /** The encoded form, if known. Most objects pass through a node unchanged and need no second encoding. */
  readonly encoded?: Buffer | undefined;
};

export const emptyObject: CrdtObject = { entries: [], context: emptyVector };

/**
 * Returns the entry that is superseded when `entry` is appended to `precedingEntries`, if any. It may be `entry`
 * itself.
 */
function supersededEntry(entry: CrdtEntry, precedingEntries: readonly CrdtEntry[]): CrdtEntry | undefined {
  const previousEntry = precedingEntries[precedingEntries.length - 1];
  if (previousEntry === undefined) return undefined;
  if (areCompeting(previousEntry, entry)) return supersedes(entry, previousEntry) ? previousEntry : entry;
  return isCountTombstone(entry) ? obsoleteEntryOf(entry, countForTombstone(entry, precedingEntries)) : undefined;
}

/** Removes superseded entries and adds their dots to the context. */
export function withoutSuperseded(object: CrdtObject): CrdtObject {
  const { entries } = object;
  if (entries.length < 2) return object;
  let { context } = object;
  const survivors: CrdtEntry[] = [];
  for (const entry of entries) {
    let superseded = supersededEntry(entry, survivors);
    while (superseded !== undefined) {
      context = withDot(context, superseded.actor, superseded.number);
      if (superseded === entry) break;
      survivors.splice(survivors.lastIndexOf(superseded), 1);
      superseded = supersededEntry(entry, survivors);
    }
    if (superseded === undefined) survivors.push(entry);
  }
  return survivors.length === entries.length ? object : { entries: survivors, context };
}

const isSeen = ({ actor, number: counter }: CrdtEntry, context: VersionVector, seenDots: VersionVector): boolean =>
  covers(context, actor, counter) || covers(seenDots, actor, counter);

/**
 * The CRDT merge. `localSeen` and `remoteSeen` are the bases of the two node clocks: what each side has seen in
 * addition to its object's context. Returns `local` itself if `remote` adds nothing.
 */
export function mergeObjects(
  local: CrdtObject,
  localSeen: VersionVector,
  remote: CrdtObject,
  remoteSeen: VersionVector,
): CrdtObject {
  const entries: CrdtEntry[] = [];
  let isChanged = false;
  let [localIndex, remoteIndex] = [0, 0];
  while (localIndex < local.entries.length || remoteIndex < remote.entries.length) {
    const localEntry = local.entries[localIndex];
    const remoteEntry = remote.entries[remoteIndex];
    const order =
      localEntry === undefined ? 1 : remoteEntry === undefined ? -1 : compareEntries(localEntry, remoteEntry);
    if (order === 0) {
      const keepsLocal = !isLaterState(remoteEntry as CrdtEntry, localEntry as CrdtEntry);
      entries.push((keepsLocal ? localEntry : remoteEntry) as CrdtEntry);
      isChanged ||= !keepsLocal;
      localIndex++;
      remoteIndex++;
    } else if (order < 0) {
      localIndex++;
      if (isSeen(localEntry as CrdtEntry, remote.context, remoteSeen)) isChanged = true;
      else entries.push(localEntry as CrdtEntry);
    } else {
      remoteIndex++;
      if (isSeen(remoteEntry as CrdtEntry, local.context, localSeen)) continue;
      entries.push(remoteEntry as CrdtEntry);
      isChanged = true;
    }
  }
  const context = joinVectors(local.context, remote.context);
  if (!isChanged && context === local.context) return local;
  // The common case: the incoming entries replaced all local ones.
  if (areIdentical(entries, remote.entries)) return { entries: remote.entries, context };
  return withoutSuperseded({ entries, context });
}

/** Orders two states of the same entry. They differ when a register has expired or a count was renewed. */
function isLaterState(entry: CrdtEntry, otherEntry: CrdtEntry): boolean {
  if (entry.isDeleted !== otherEntry.isDeleted) return entry.isDeleted;
  return entry.timeUs === otherEntry.timeUs
    ? entry.expiresAtMs > otherEntry.expiresAtMs
    : entry.timeUs > otherEntry.timeUs;
}

const areIdentical = (candidates: readonly CrdtEntry[], entries: readonly CrdtEntry[]): boolean =>
  candidates.length === entries.length && candidates.every((entry, index) => entry === entries[index]);

/** Whether both objects have the same entries. Their contexts may differ. */
export function hasSameEntries({ entries }: CrdtObject, { entries: otherEntries }: CrdtObject): boolean {
  if (entries === otherEntries) return true;
  return (
    entries.length === otherEntries.length &&
    entries.every((entry, index) => {
      const { isDeleted, timeUs, expiresAtMs } = entry;
      const otherEntry = otherEntries[index] as CrdtEntry;
      const isSameState =
        isDeleted === otherEntry.isDeleted && timeUs === otherEntry.timeUs && expiresAtMs === otherEntry.expiresAtMs;
      // Comparing dots is not enough, because one write can create many entries.
      return isSameState && compareEntries(entry, otherEntry) === 0;
    })
  );
}

const format = 1;
const EntryFlag = { Field: 8, Member: 16, Time: 32, Expiry: 64, Deleted: 128 } as const;
const entryKindMask = 7;
/** Every encoded entry has flags, an actor and a number. */
const minEntryBytes = 9;

export function writeObject(writer: ByteWriter, { entries, context, encoded }: CrdtObject): void {
  if (encoded !== undefined) {
    writer.raw(encoded);
    return;
  }
  writer.u8(format);
  writeVersionVector(writer, context);
  writer.varint(entries.length);
  for (const entry of entries) writeEntry(writer, entry);
}

function writeEntry(writer: ByteWriter, entry: CrdtEntry): void {
  const { kind, field, member, timeUs, expiresAtMs, isDeleted, value } = entry;
  writer.u8(
    kind |
      (field === '' ? 0 : EntryFlag.Field) |
      (member === '' ? 0 : EntryFlag.Member) |
      (timeUs === 0 ? 0 : EntryFlag.Time) |
      (expiresAtMs === 0 ? 0 : EntryFlag.Expiry) |
      (isDeleted ? EntryFlag.Deleted : 0),
  );
  writer.uint53(entry.actor);
  writer.varint(entry.number);
  if (field !== '') writer.latin1(field);
  if (member !== '') writer.latin1(member);
  if (timeUs !== 0) writer.uint53(timeUs);
  if (expiresAtMs !== 0) writer.uint53(expiresAtMs);
  if (kind === EntryKind.Count) {
    writer.double(entry.count);
    writer.varint(entry.edge);
  } else if (kind === EntryKind.Value || kind === EntryKind.Register) writer.lengthPrefixed(value);
}

/** The values are views of the input. Throws CORRUPT. */
export function readObject(reader: ByteReader): CrdtObject {
  const start = reader.offset;
  const formatVersion = reader.u8();
  if (formatVersion !== format) reader.throwCorrupt(`unknown value format ${formatVersion}`);
  const context = readVersionVector(reader);
  const count = reader.itemCount(minEntryBytes);
  if (count === 0) return context.size === 0 ? emptyObject : { entries: emptyObject.entries, context };
  // Hot path: allocates an array of exactly one element.
  if (count === 1) return { entries: [readEntry(reader)], context, encoded: reader.bytesSince(start) };
  const entries: CrdtEntry[] = [];
  for (let remaining = count; remaining > 0; remaining--) {
    const entry = readEntry(reader);
    const previousEntry = entries[entries.length - 1];
    if (previousEntry !== undefined && compareEntries(previousEntry, entry) >= 0)
      reader.throwCorrupt('entries are out of order');
    entries.push(entry);
  }
  return { entries, context, encoded: reader.bytesSince(start) };
}

function readEntry(reader: ByteReader): CrdtEntry {
  const flags = reader.u8();
  const kind = (flags & entryKindMask) as EntryKind;
  if (kind < EntryKind.Value || kind > EntryKind.On) reader.throwCorrupt(`unknown entry kind ${kind}`);
  const actor = reader.uint53();
  const counter = reader.varint();
  const field = (flags & EntryFlag.Field) === 0 ? '' : reader.latin1();
  const member = (flags & EntryFlag.Member) === 0 ? '' : reader.latin1();
  const timeUs = (flags & EntryFlag.Time) === 0 ? 0 : reader.uint53();
  const expiresAtMs = (flags & EntryFlag.Expiry) === 0 ? 0 : reader.uint53();
  const isDeleted = (flags & EntryFlag.Deleted) !== 0;
  const isCount = kind === EntryKind.Count;
  const count = isCount ? reader.double() : 0;
  if (!Number.isSafeInteger(count)) reader.throwCorrupt('a count is not an integer');
  const edge = isCount ? reader.varint() : 0;
  const value = kind === EntryKind.Value || kind === EntryKind.Register ? reader.lengthPrefixed() : emptyBytes;
  return { actor, number: counter, kind, field, member, timeUs, expiresAtMs, isDeleted, value, count, edge };
}

const scratch = new ByteWriter();

export function encodeObject(object: CrdtObject): Buffer {
  if (object.encoded !== undefined) return object.encoded;
  writeObject(scratch.reset(), object);
  return scratch.finish();
}

/** Throws CORRUPT. */
export function decodeObject(bytes: Buffer): CrdtObject {
  const reader = recordReaderOf(bytes);
  const object = readObject(reader);
  if (reader.hasMore) reader.throwCorrupt('it has trailing bytes');
  return object;
}

/** Caches the last large object that was stored or read, so that a busy set is not decoded for each request. */
let cachedLargeObject = emptyObject;
const minEntriesToCache = 256;

/** Caches `object` if it is large. Its `encoded` must be set. */
export function cacheIfLarge(object: CrdtObject): CrdtObject {
  if (object.entries.length >= minEntriesToCache) cachedLargeObject = object;
  return object;
}

/** Decodes a stored object, or returns the empty object for an absent key. Throws CORRUPT. */
export function decodeStored(stored: Buffer | undefined): CrdtObject {
  if (stored === undefined) return emptyObject;
  const { encoded } = cachedLargeObject;
  return encoded?.length === stored.length && encoded.equals(stored)
    ? cachedLargeObject
    : cacheIfLarge(decodeObject(stored));
}

/** Reads the number of entries without decoding them. Throws CORRUPT. */
export function entryCountOf(encoded: Buffer): number {
  const reader = recordReaderOf(encoded, 1);
  for (let actors = reader.varint(); actors > 0; actors--) {
    reader.uint53();
    reader.varint();
  }
  return reader.varint();
}
