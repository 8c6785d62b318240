/**
 * The context of an answer: what whoever asked has seen of a key by it. The write that follows replaces exactly that.
 *
 * Events are exact here: a writer knows its own write, and not what the same actor wrote before.
 */
import { crc32 } from 'node:zlib';
import { RingraftError } from '../../../base/index.js';
import { ByteReader, ByteWriter } from './bytes.js';
import type { CrdtObject } from './crdt-object.js';
import { blankEntry, type Entry, EntryKind } from './entry.js';
import { NodeClock } from './node-clock.js';
import { joined, type VersionVector } from './version-vector.js';

export type CausalContext = {
  readonly events: NodeClock;
  /** Of the registers that were seen, in microseconds: what is written with this knowledge is newer. 0: there was none. */
  readonly newestUs: number;
  /** As they were seen: their actors count on. */
  readonly counts: readonly Entry[];
};

const newestOf = (entries: readonly Entry[]): number => {
  let newest = 0;
  for (const { kind, timeUs } of entries) if (kind === EntryKind.Register && timeUs > newest) newest = timeUs;
  return newest;
};

const countsAmong = (entries: readonly Entry[]): readonly Entry[] =>
  entries.some(isCount) ? entries.filter(isCount) : noCounts;

const isCount = ({ kind, isDeleted }: Entry): boolean => kind === EntryKind.Count && !isDeleted;
const noCounts: readonly Entry[] = [];

/** Beyond it only what the entries show is told: the context goes with every answer, and comes back with a write. */
const maxActors = 100;

/** Of whoever read the whole key. `seen`: what its copies had seen beside the object's context. */
export function contextOf(object: CrdtObject, seen: VersionVector): CausalContext {
  const events = new NodeClock();
  const all = joined(seen, object.context);
  if (all.size <= maxActors) for (const [actor, number] of all) events.addUpTo(actor, number);
  // Whoever sees an entry has seen all that its actor wrote to the key before.
  for (const { actor, number } of object.entries) events.addUpTo(actor, number);
  return { events, newestUs: newestOf(object.entries), counts: countsAmong(object.entries) };
}

/** Of whoever read a part of it. */
export function contextOfPart(entries: readonly Entry[]): CausalContext {
  const events = new NodeClock();
  // In this order each event extends the end of the clock.
  for (const { actor, number } of entries.toSorted((one, other) => one.number - other.number))
    events.add(actor, number);
  return { events, newestUs: newestOf(entries), counts: countsAmong(entries) };
}

/** Of a write. `events`: actor and number of what was written. */
type Outcome = { readonly object: CrdtObject; readonly events: readonly number[] };

/** Of a writer that gave this context, or none. */
export function contextAfter(given: CausalContext | undefined, { object, events }: Outcome): CausalContext {
  const all = given?.events.copy() ?? new NodeClock();
  for (let at = 0; at < events.length; at += 2) all.add(events[at] as number, events[at + 1] as number);
  const counts = given?.counts ?? noCounts;
  const newestUs = Math.max(given?.newestUs ?? 0, newestOf(object.entries));
  const mine = object.entries.filter(
    (entry) => entry.actor === events[0] && entry.number === events[1] && isCount(entry),
  );
  if (mine.length === 0) return { events: all, newestUs, counts };
  // An increment is told the total, so its writer has seen the whole counter.
  const fields = new Set(mine.map(({ field }) => field));
  const seen = object.entries.filter((entry) => isCount(entry) && fields.has(entry.field));
  return { events: all, newestUs, counts: [...counts.filter(({ field }) => !fields.has(field)), ...seen] };
}

/** `contextAfter`, encoded. Hot: most writes are one event that leaves one value. */
export function encodeContextAfter(given: CausalContext | undefined, written: Outcome, key: ContextKey): Buffer {
  const { object, events } = written;
  const [entry] = object.entries;
  const isUsual = given === undefined && events.length === 2 && object.entries.length === 1;
  if (!isUsual || entry === undefined || isCount(entry)) return encodeCausalContext(contextAfter(given, written), key);
  scratch.begin().raw(noChecksum);
  scratch.count(newestOf(object.entries));
  NodeClock.writeEvent(scratch, events[0] as number, events[1] as number);
  return withChecksum(scratch.finish(), key);
}

/** Whose context it is. */
export type ContextKey = { readonly bucketId: number; readonly key: Uint8Array };

const scratch = new ByteWriter();
const checksumBytes = 4;

/** Of another key it would replace what nobody has seen: `key` is in the checksum. */
export function encodeCausalContext({ events, newestUs, counts }: CausalContext, key: ContextKey): Buffer {
  scratch.begin().raw(noChecksum);
  scratch.count(newestUs);
  events.write(scratch);
  for (const { field, actor, number, count } of counts) {
    scratch.latin1(field);
    scratch.long(actor);
    scratch.count(number);
    scratch.double(count);
  }
  return withChecksum(scratch.finish(), key);
}

function withChecksum(bytes: Buffer, key: ContextKey): Buffer {
  bytes.writeUInt32BE(checksumOf(bytes, key));
  return bytes;
}

const noChecksum = Buffer.alloc(checksumBytes);
const checksumOf = (bytes: Buffer, { bucketId, key }: ContextKey): number =>
  crc32(bytes.subarray(checksumBytes), crc32(key, bucketId));

/** Of whoever saw that there is nothing, of whatever key. */
export const nothingSeen = Buffer.of(0);

/** Throws BAD_REQUEST. */
export function decodeCausalContext(bytes: Buffer, key: ContextKey): CausalContext {
  if (bytes.equals(nothingSeen)) return { newestUs: 0, events: new NodeClock(), counts: noCounts };
  if (bytes.length < checksumBytes || bytes.readUInt32BE() !== checksumOf(bytes, key)) {
    throw new RingraftError('BAD_REQUEST', 'the context is not one that an answer about this key gave');
  }
  const reader = new ByteReader(bytes, checksumBytes);
  const newestUs = reader.count();
  const events = NodeClock.read(reader);
  const counts: Entry[] = [];
  while (reader.hasMore) {
    const [field, actor, number, count] = [reader.latin1(), reader.long(), reader.count(), reader.double()];
    counts.push({ ...blankEntry, kind: EntryKind.Count, field, actor, number, count });
  }
  return { newestUs, events, counts };
}
