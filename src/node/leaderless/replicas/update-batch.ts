/**
 * An update batch carries objects from one replica of a shard to the other replicas. The same encoding is used on the
 * wire and in the log (docs/internals/data-format.md). Applying a batch twice, or late, is harmless.
 */
import { type BucketId, RingraftError, type ShardId } from '../../../base/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { type CrdtObject, encodeObject, readObject, writeObject } from '../crdt/crdt-object.js';
import { readContext, type VersionVector, writeContext } from '../crdt/version-vector.js';
import type { ObjectKey } from './object-key.js';

/** One key of a batch: its object, and the dots that are delivered with it. */
export type UpdateBatchItem = {
  readonly key: ObjectKey;
  /** The dots, as a flat list of actor and number pairs. */
  readonly events: readonly number[];
  /** Undefined if the receiver has already been sent an object that reflects these dots, or the key is outside its arc. */
  readonly object: CrdtObject | undefined;
};

export type UpdateBatch = {
  readonly shardId: ShardId;
  /** What the sender had seen of the shard, in addition to the objects' contexts. */
  readonly seen: VersionVector;
  readonly items: readonly UpdateBatchItem[];
};

/** The first byte of an update batch. It also identifies a log entry as one. */
export const updateBatchFormat = 1;

/** Every encoded item has a bucket, a key length, a dot count, and a flag for its object. */
const minItemBytes = 4;

export function writeUpdateBatch(writer: ByteWriter, { shardId, seen, items }: UpdateBatch): void {
  writer.u8(updateBatchFormat);
  writer.count(shardId);
  writeContext(writer, seen);
  writer.count(items.length);
  for (const { key, events, object } of items) {
    writer.count(key.bucketId);
    writer.piece(key.key);
    writeDots(writer, events);
    writer.u8(object === undefined ? 0 : 1);
    if (object !== undefined) writeObject(writer, object);
  }
}

/**
 * Written in place of an actor id, whose first byte is always lower. It means the previous dot's actor, and is followed
 * by the difference of the numbers.
 */
const sameActor = 0xff;

/**
 * Dots are delta-encoded, because a key that was written often while a peer was unreachable has many, nearly all of one
 * actor.
 */
function writeDots(writer: ByteWriter, events: readonly number[]): void {
  writer.count(events.length / 2);
  let [lastActor, lastNumber] = [0, 0];
  for (let at = 0; at < events.length; at += 2) {
    const [actor, number] = [events[at] as number, events[at + 1] as number];
    if (actor === lastActor && number > lastNumber) {
      writer.u8(sameActor);
      writer.count(number - lastNumber);
    } else {
      writer.long(actor);
      writer.count(number);
    }
    lastActor = actor;
    lastNumber = number;
  }
}

/** Hot path: a single dot, the usual case, gets an array of exactly its size. */
function readDots(reader: ByteReader): readonly number[] {
  const count = reader.countOf(2);
  if (count === 0) return [];
  let [actor, number] = [reader.long(), reader.count()];
  if (count === 1) return [actor, number];
  const events = [actor, number];
  for (let left = count - 1; left > 0; left--) {
    if (reader.skipIf(sameActor)) number += reader.count();
    else [actor, number] = [reader.long(), reader.count()];
    if (!Number.isSafeInteger(number)) reader.refuse('a number is too large');
    events.push(actor, number);
  }
  return events;
}

/** The keys and values are views of the input. Throws CORRUPT. */
export function readUpdateBatch(reader: ByteReader): UpdateBatch {
  if (reader.u8() !== updateBatchFormat)
    throw new RingraftError('CORRUPT', 'a batch of leaderless updates has an unknown format');
  const shardId = reader.count() as ShardId;
  const seen = readContext(reader);
  const items: UpdateBatchItem[] = [];
  for (let left = reader.countOf(minItemBytes); left > 0; left--) {
    const key = { bucketId: reader.count() as BucketId, key: reader.piece() };
    const events = readDots(reader);
    const object = reader.u8() === 0 ? undefined : readObject(reader);
    items.push({ key, events, object });
  }
  return { shardId, seen, items };
}

const scratch = new ByteWriter();

export function encodeUpdateBatch(updateBatch: UpdateBatch): Buffer {
  writeUpdateBatch(scratch.begin(), updateBatch);
  return scratch.finish();
}

/** One range of a full sync, for the log. `own` lists the local keys in the range that are not in the batch. */
export function encodeStretch(updateBatch: UpdateBatch, own: readonly ObjectKey[]): Buffer {
  const encoded = encodeUpdateBatch(updateBatch);
  scratch.begin().piece(encoded);
  scratch.count(own.length);
  for (const { bucketId, key } of own) {
    scratch.count(bucketId);
    scratch.piece(key);
  }
  return scratch.finish();
}

export function decodeStretch(bytes: Buffer): {
  readonly updateBatch: UpdateBatch;
  readonly own: readonly ObjectKey[];
} {
  const reader = new ByteReader(bytes);
  const updateBatch = readUpdateBatch(new ByteReader(reader.piece()));
  const own: ObjectKey[] = [];
  for (let left = reader.countOf(2); left > 0; left--) {
    own.push({ bucketId: reader.count() as BucketId, key: reader.piece() });
  }
  return { updateBatch, own };
}

/** The batch without the objects of keys that a replica does not own. Their dots remain, or its clock would have gaps. */
export function withinArc(updateBatch: UpdateBatch, owns: (key: ObjectKey) => boolean): UpdateBatch {
  if (updateBatch.items.every(({ key }) => owns(key))) return updateBatch;
  const items = updateBatch.items.map((item) => (owns(item.key) ? item : { ...item, object: undefined }));
  return { ...updateBatch, items };
}

/** Size estimates: per dot of an item, and per batch for the sender's version vector. */
const itemOverheadBytes = 16;
const batchOverheadBytes = 4096;

/** Splits the items into batches of at most `maxBytes`. A larger item gets a batch of its own. */
export function inPortions(items: Iterable<UpdateBatchItem>, maxBytes: number): readonly UpdateBatchItem[][] {
  const portions: UpdateBatchItem[][] = [[]];
  let bytes = 0;
  for (const item of items) {
    const objectBytes = item.object === undefined ? 0 : encodeObject(item.object).length;
    const size = item.key.key.length + objectBytes + itemOverheadBytes * item.events.length;
    if (bytes + size > maxBytes - batchOverheadBytes && bytes > 0) {
      portions.push([]);
      bytes = 0;
    }
    portions.at(-1)?.push(item);
    bytes += size;
  }
  return portions;
}
