/**
 * The causal context of a response: what the client has seen of a key. A write that passes it back replaces exactly
 * that.
 *
 * It lists exact dots and not a version vector, because a writer has seen its own write but not the earlier writes of
 * the same actor.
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
  /**
   * The newest timestamp of the registers seen, in microseconds, or 0. A write with this context gets a later
   * timestamp.
   */
  readonly newestUs: number;
  /** The counter entries (one per actor) as the client saw them. Their actors may have incremented them since. */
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

/**
 * With more actors than this, a context names only the actors of the entries. It has to stay small, because it travels
 * with every response and returns with a write.
 */
const maxActors = 100;

/** The context of a read of the whole key. `seen` is what the replicas had seen in addition to the object's context. */
export function contextOf(object: CrdtObject, seen: VersionVector): CausalContext {
  const events = new NodeClock();
  const all = joined(seen, object.context);
  if (all.size <= maxActors) for (const [actor, number] of all) events.addUpTo(actor, number);
  // An entry implies all earlier writes of its actor to the key.
  for (const { actor, number } of object.entries) events.addUpTo(actor, number);
  return { events, newestUs: newestOf(object.entries), counts: countsAmong(object.entries) };
}

/** The context of a read of one field or member. */
export function contextOfPart(entries: readonly Entry[]): CausalContext {
  const events = new NodeClock();
  // In ascending order, each dot is appended at the end of the clock, which is cheap.
  for (const { actor, number } of entries.toSorted((one, other) => one.number - other.number))
    events.add(actor, number);
  return { events, newestUs: newestOf(entries), counts: countsAmong(entries) };
}

/** The result of a write. `events` is its dot: actor, then number. */
type Outcome = { readonly object: CrdtObject; readonly events: readonly number[] };

/** The context for the response to a write. `given` is the context that the write carried, if any. */
export function contextAfter(given: CausalContext | undefined, { object, events }: Outcome): CausalContext {
  const all = given?.events.copy() ?? new NodeClock();
  for (let at = 0; at < events.length; at += 2) all.add(events[at] as number, events[at + 1] as number);
  const counts = given?.counts ?? noCounts;
  const newestUs = Math.max(given?.newestUs ?? 0, newestOf(object.entries));
  const mine = object.entries.filter(
    (entry) => entry.actor === events[0] && entry.number === events[1] && isCount(entry),
  );
  if (mine.length === 0) return { events: all, newestUs, counts };
  // An increment returns the total, so its client has seen the whole counter.
  const fields = new Set(mine.map(({ field }) => field));
  const seen = object.entries.filter((entry) => isCount(entry) && fields.has(entry.field));
  return { events: all, newestUs, counts: [...counts.filter(({ field }) => !fields.has(field)), ...seen] };
}

/** The encoded `contextAfter`. It has a fast path for the common write: one dot that leaves one value. */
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

/** The key that a context belongs to. */
export type ContextKey = { readonly bucketId: number; readonly key: Uint8Array };

const scratch = new ByteWriter();
const checksumBytes = 4;

/**
 * The checksum covers `key`, because a context applied to another key would replace values that the client never saw.
 */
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

/** The empty context, which is valid for any key. */
export const nothingSeen = Buffer.of(0);

/** Throws BAD_REQUEST. */
export function decodeCausalContext(bytes: Buffer, key: ContextKey): CausalContext {
  if (bytes.equals(nothingSeen)) return { newestUs: 0, events: new NodeClock(), counts: noCounts };
  if (bytes.length < checksumBytes || bytes.readUInt32BE() !== checksumOf(bytes, key)) {
    throw new RingraftError(
      'BAD_REQUEST',
      'invalid causal context for this key; read the key, and pass the context of that response unchanged',
    );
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
