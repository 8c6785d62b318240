/**
 * The causal context of a response: what the client has seen of a key. A write that passes it back replaces exactly
 * that.
 *
 * It lists exact dots and not a version vector, because a writer has seen its own write but not the earlier writes of
 * the same actor.
 */
import { crc32 } from 'node:zlib';
import { ByteWriter, RingraftError } from '../../../base/index.js';
import type { CrdtObject } from './crdt-object.js';
import { blankEntry, type CrdtEntry, EntryKind } from './entry.js';
import { NodeClock } from './node-clock.js';
import { recordReaderOf } from './record-reader.js';
import { joinVectors, type VersionVector } from './version-vector.js';

export type CausalContext = {
  readonly dots: NodeClock;
  /**
   * The newest timestamp of the registers seen, in microseconds, or 0. A write with this context gets a later
   * timestamp.
   */
  readonly newestUs: number;
  /** The counter entries (one per actor) as the client saw them. Their actors may have incremented them since. */
  readonly counts: readonly CrdtEntry[];
};

const newestTimestampUs = (entries: readonly CrdtEntry[]): number => {
  let maxUs = 0;
  for (const { kind, timeUs } of entries) if (kind === EntryKind.Register && timeUs > maxUs) maxUs = timeUs;
  return maxUs;
};

const countsAmong = (entries: readonly CrdtEntry[]): readonly CrdtEntry[] =>
  entries.some(isCount) ? entries.filter(isCount) : noCounts;

const isCount = ({ kind, isDeleted }: CrdtEntry): boolean => kind === EntryKind.Count && !isDeleted;
const noCounts: readonly CrdtEntry[] = [];

/**
 * With more actors than this, a context names only the actors of the entries. It has to stay small, because it travels
 * with every response and returns with a write.
 */
const maxContextActors = 100;

/**
 * The context of a read of the whole key. `seenDots` is what the replicas had seen in addition to the object's context.
 */
export function contextOf(object: CrdtObject, seenDots: VersionVector): CausalContext {
  const dots = new NodeClock();
  const versionVector = joinVectors(seenDots, object.context);
  if (versionVector.size <= maxContextActors)
    for (const [actor, counter] of versionVector) dots.addUpTo(actor, counter);
  // An entry implies all earlier writes of its actor to the key.
  for (const { actor, number: counter } of object.entries) dots.addUpTo(actor, counter);
  return { dots, newestUs: newestTimestampUs(object.entries), counts: countsAmong(object.entries) };
}

/** The context of a read of one field or member. */
export function contextOfEntries(entries: readonly CrdtEntry[]): CausalContext {
  const dots = new NodeClock();
  // In ascending order, each dot is appended at the end of the clock, which is cheap.
  for (const { actor, number: counter } of entries.toSorted((a, b) => a.number - b.number)) dots.add(actor, counter);
  return { dots, newestUs: newestTimestampUs(entries), counts: countsAmong(entries) };
}

/** The result of a write. `dots` is its dot: actor, then number. */
type WriteOutcome = { readonly object: CrdtObject; readonly dots: readonly number[] };

/** The context for the response to a write. `requestContext` is the context that the write carried, if any. */
export function contextAfterWrite(
  requestContext: CausalContext | undefined,
  { object, dots }: WriteOutcome,
): CausalContext {
  const allDots = requestContext?.dots.copy() ?? new NodeClock();
  for (let index = 0; index < dots.length; index += 2) allDots.add(dots[index] as number, dots[index + 1] as number);
  const counts = requestContext?.counts ?? noCounts;
  const newestUs = Math.max(requestContext?.newestUs ?? 0, newestTimestampUs(object.entries));
  const ownCounts = object.entries.filter(
    (entry) => entry.actor === dots[0] && entry.number === dots[1] && isCount(entry),
  );
  if (ownCounts.length === 0) return { dots: allDots, newestUs, counts };
  // An increment returns the total, so its client has seen the whole counter.
  const fields = new Set(ownCounts.map(({ field }) => field));
  const seenCounts = object.entries.filter((entry) => isCount(entry) && fields.has(entry.field));
  return { dots: allDots, newestUs, counts: [...counts.filter(({ field }) => !fields.has(field)), ...seenCounts] };
}

/** The encoded `contextAfterWrite`. It has a fast path for the common write: one dot that leaves one value. */
export function encodeContextAfter(
  requestContext: CausalContext | undefined,
  outcome: WriteOutcome,
  key: ContextKey,
): Buffer {
  const { object, dots } = outcome;
  const [entry] = object.entries;
  const isSimpleWrite = requestContext === undefined && dots.length === 2 && object.entries.length === 1;
  if (!isSimpleWrite || entry === undefined || isCount(entry))
    return encodeCausalContext(contextAfterWrite(requestContext, outcome), key);
  scratch.reset().raw(checksumPlaceholder);
  scratch.varint(newestTimestampUs(object.entries));
  NodeClock.writeSingleDot(scratch, dots[0] as number, dots[1] as number);
  return withChecksum(scratch.finish(), key);
}

/** The key that a context belongs to. */
export type ContextKey = { readonly bucketId: number; readonly key: Uint8Array };

const scratch = new ByteWriter();
const checksumBytes = 4;

/**
 * The checksum covers `key`, because a context applied to another key would replace values that the client never saw.
 */
export function encodeCausalContext({ dots, newestUs, counts }: CausalContext, key: ContextKey): Buffer {
  scratch.reset().raw(checksumPlaceholder);
  scratch.varint(newestUs);
  dots.write(scratch);
  for (const { field, actor, number: counter, count } of counts) {
    scratch.latin1(field);
    scratch.uint53(actor);
    scratch.varint(counter);
    scratch.double(count);
  }
  return withChecksum(scratch.finish(), key);
}

function withChecksum(bytes: Buffer, key: ContextKey): Buffer {
  bytes.writeUInt32BE(checksumOf(bytes, key));
  return bytes;
}

const checksumPlaceholder = Buffer.alloc(checksumBytes);
const checksumOf = (bytes: Buffer, { bucketId, key }: ContextKey): number =>
  crc32(bytes.subarray(checksumBytes), crc32(key, bucketId));

/** The empty context, which is valid for any key. */
export const emptyCausalContext = Buffer.of(0);

/** Throws BAD_REQUEST. */
export function decodeCausalContext(bytes: Buffer, key: ContextKey): CausalContext {
  if (bytes.equals(emptyCausalContext)) return { newestUs: 0, dots: new NodeClock(), counts: noCounts };
  if (bytes.length < checksumBytes || bytes.readUInt32BE() !== checksumOf(bytes, key)) {
    throw new RingraftError(
      'BAD_REQUEST',
      'invalid causal context for this key; read the key, and pass the context of that response unchanged',
    );
  }
  const reader = recordReaderOf(bytes, checksumBytes);
  const newestUs = reader.varint();
  const dots = NodeClock.read(reader);
  const counts: CrdtEntry[] = [];
  while (reader.hasMore) {
    const [field, actor, counter, count] = [reader.latin1(), reader.uint53(), reader.varint(), reader.double()];
    counts.push({ ...blankEntry, kind: EntryKind.Count, field, actor, number: counter, count });
  }
  return { newestUs, dots, counts };
}
