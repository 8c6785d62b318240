/**
 * An update batch carries objects from one replica of a shard to the other replicas. The same encoding is used on the
 * wire and in the log (docs/internals/data-format.md). Applying a batch twice, or late, is harmless.
 */
import { type BucketId, type ByteReader, ByteWriter, RingraftError, type ShardId } from '../../../base/index.js';
import { type CrdtObject, encodeObject, readObject, writeObject } from '../crdt/crdt-object.js';
import { recordReaderOf } from '../crdt/record-reader.js';
import { readVersionVector, type VersionVector, writeVersionVector } from '../crdt/version-vector.js';
import type { ObjectKey } from './object-key.js';

/** One key of a batch: its object, and the dots that are delivered with it. */
export type UpdateBatchItem = {
  readonly key: ObjectKey;
  /** The dots, as a flat list of actor and number pairs. */
  readonly dots: readonly number[];
  /** Undefined if the receiver has already been sent an object that reflects these dots, or the key is outside its arc. */
  readonly object: CrdtObject | undefined;
};

export type UpdateBatch = {
  readonly shardId: ShardId;
  /** What the sender had seen of the shard, in addition to the objects' contexts. */
  readonly seenDots: VersionVector;
  readonly items: readonly UpdateBatchItem[];
};

/** The first byte of an update batch. It also identifies a log entry as one. */
export const updateBatchFormat = 1;

/** Every encoded item has a bucket, a key length, a dot count, and a flag for its object. */
const minItemBytes = 4;

function writeUpdateBatch(writer: ByteWriter, { shardId, seenDots, items }: UpdateBatch): void {
  writer.u8(updateBatchFormat);
  writer.varint(shardId);
  writeVersionVector(writer, seenDots);
  writer.varint(items.length);
  for (const { key, dots, object } of items) {
    writer.varint(key.bucketId);
    writer.lengthPrefixed(key.key);
    writeDots(writer, dots);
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
function writeDots(writer: ByteWriter, dots: readonly number[]): void {
  writer.varint(dots.length / 2);
  let [lastActor, lastNumber] = [0, 0];
  for (let index = 0; index < dots.length; index += 2) {
    const [actor, counter] = [dots[index] as number, dots[index + 1] as number];
    if (actor === lastActor && counter > lastNumber) {
      writer.u8(sameActor);
      writer.varint(counter - lastNumber);
    } else {
      writer.uint53(actor);
      writer.varint(counter);
    }
    lastActor = actor;
    lastNumber = counter;
  }
}

/** Hot path: a single dot, the usual case, gets an array of exactly its size. */
function readDots(reader: ByteReader): readonly number[] {
  const count = reader.itemCount(2);
  if (count === 0) return [];
  let [actor, counter] = [reader.uint53(), reader.varint()];
  if (count === 1) return [actor, counter];
  const dots = [actor, counter];
  for (let remaining = count - 1; remaining > 0; remaining--) {
    if (reader.skipIf(sameActor)) counter += reader.varint();
    else [actor, counter] = [reader.uint53(), reader.varint()];
    if (!Number.isSafeInteger(counter)) reader.throwCorrupt('a number is too large');
    dots.push(actor, counter);
  }
  return dots;
}

/** The keys and values are views of the input. Throws CORRUPT. */
export function readUpdateBatch(reader: ByteReader): UpdateBatch {
  if (reader.u8() !== updateBatchFormat)
    throw new RingraftError('CORRUPT', 'a batch of leaderless updates has an unknown format');
  const shardId = reader.varint() as ShardId;
  const seenDots = readVersionVector(reader);
  const items: UpdateBatchItem[] = [];
  for (let remaining = reader.itemCount(minItemBytes); remaining > 0; remaining--) {
    const key = { bucketId: reader.varint() as BucketId, key: reader.lengthPrefixed() };
    const dots = readDots(reader);
    const object = reader.u8() === 0 ? undefined : readObject(reader);
    items.push({ key, dots, object });
  }
  return { shardId, seenDots, items };
}

const scratch = new ByteWriter();

export function encodeUpdateBatch(updateBatch: UpdateBatch): Buffer {
  writeUpdateBatch(scratch.reset(), updateBatch);
  return scratch.finish();
}

/** One range of a full sync, for the log. `localOnlyKeys` lists the local keys in the range that are not in the batch. */
export function encodeSyncRange(updateBatch: UpdateBatch, localOnlyKeys: readonly ObjectKey[]): Buffer {
  const encoded = encodeUpdateBatch(updateBatch);
  scratch.reset().lengthPrefixed(encoded);
  scratch.varint(localOnlyKeys.length);
  for (const { bucketId, key } of localOnlyKeys) {
    scratch.varint(bucketId);
    scratch.lengthPrefixed(key);
  }
  return scratch.finish();
}

export function decodeSyncRange(bytes: Buffer): {
  readonly updateBatch: UpdateBatch;
  readonly localOnlyKeys: readonly ObjectKey[];
} {
  const reader = recordReaderOf(bytes);
  const updateBatch = readUpdateBatch(recordReaderOf(reader.lengthPrefixed()));
  const localOnlyKeys: ObjectKey[] = [];
  for (let remaining = reader.itemCount(2); remaining > 0; remaining--) {
    localOnlyKeys.push({ bucketId: reader.varint() as BucketId, key: reader.lengthPrefixed() });
  }
  return { updateBatch, localOnlyKeys };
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
export function splitIntoBatches(items: Iterable<UpdateBatchItem>, maxBytes: number): readonly UpdateBatchItem[][] {
  const batches: UpdateBatchItem[][] = [[]];
  let bytes = 0;
  for (const item of items) {
    const objectBytes = item.object === undefined ? 0 : encodeObject(item.object).length;
    const size = item.key.key.length + objectBytes + itemOverheadBytes * item.dots.length;
    if (bytes + size > maxBytes - batchOverheadBytes && bytes > 0) {
      batches.push([]);
      bytes = 0;
    }
    batches.at(-1)?.push(item);
    bytes += size;
  }
  return batches;
}
