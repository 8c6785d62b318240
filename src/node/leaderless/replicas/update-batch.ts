/**
 * Objects on their way from one copy of a shard to others, and into the log of each: what a node writes, it sends, and stores, in the same
 * form (docs/data-format.md). Applying a parcel twice, or late, changes nothing.
 */
import { type BucketId, RingraftError, type ShardId } from '../../../base/index.js';
import { type ByteReader, ByteWriter } from '../crdt/bytes.js';
import { type CrdtObject, encodeObject, readObject, writeObject } from '../crdt/crdt-object.js';
import { readContext, type VersionVector, writeContext } from '../crdt/version-vector.js';
import type { ObjectKey } from './object-key.js';

/** Of a key: the events that come with it, and what it holds. */
export type UpdateBatchItem = {
  readonly key: ObjectKey;
  /** Actor and number of each. */
  readonly events: readonly number[];
  /** undefined: whoever gets this has had an object of the key that shows these events. */
  readonly object: CrdtObject | undefined;
};

export type UpdateBatch = {
  readonly shardId: ShardId;
  /** All that the sender had seen of the shard; beside the objects' contexts. */
  readonly seen: VersionVector;
  readonly items: readonly UpdateBatchItem[];
};

/** The first byte of a parcel, and of an entry of the log that is one. */
export const updateBatchFormat = 1;

/** Bucket, length of the key, number of events, whether there is an object. */
const leastItemBytes = 4;

export function writeUpdateBatch(writer: ByteWriter, { shardId, seen, items }: UpdateBatch): void {
  writer.u8(updateBatchFormat);
  writer.count(shardId);
  writeContext(writer, seen);
  writer.count(items.length);
  for (const { key, events, object } of items) {
    writer.count(key.bucketId);
    writer.piece(key.key);
    writeEvents(writer, events);
    writer.u8(object === undefined ? 0 : 1);
    if (object !== undefined) writeObject(writer, object);
  }
}

/** Instead of an actor, which begins with less: that of the event before, whose number was lower by what follows. */
const sameActor = 0xff;

/** A key that was written often while somebody was away comes with many events, nearly all of one actor. */
function writeEvents(writer: ByteWriter, events: readonly number[]): void {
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

/** Hot: one event, as nearly always, gets an array of its size. */
function readEvents(reader: ByteReader): readonly number[] {
  const count = reader.countOf(2);
  if (count === 0) return [];
  let [actor, number] = [reader.long(), reader.count()];
  if (count === 1) return [actor, number];
  const events = [actor, number];
  for (let left = count - 1; left > 0; left--) {
    if (reader.skipIf(sameActor)) number += reader.count();
    else [actor, number] = [reader.long(), reader.count()];
    if (!Number.isSafeInteger(number)) reader.refuse('a number is too great');
    events.push(actor, number);
  }
  return events;
}

/** Keys and values are views. Throws CORRUPT. */
export function readUpdateBatch(reader: ByteReader): UpdateBatch {
  if (reader.u8() !== updateBatchFormat) throw new RingraftError('CORRUPT', 'a parcel of an unknown format');
  const shardId = reader.count() as ShardId;
  const seen = readContext(reader);
  const items: UpdateBatchItem[] = [];
  for (let left = reader.countOf(leastItemBytes); left > 0; left--) {
    const key = { bucketId: reader.count() as BucketId, key: reader.piece() };
    const events = readEvents(reader);
    const object = reader.u8() === 0 ? undefined : readObject(reader);
    items.push({ key, events, object });
  }
  return { shardId, seen, items };
}

const scratch = new ByteWriter();

export function encodeUpdateBatch(parcel: UpdateBatch): Buffer {
  writeUpdateBatch(scratch.begin(), parcel);
  return scratch.finish();
}

/** Of an item in a parcel for each of its events, and of the parcel itself: what its sender had seen. */
const itemOverheadBytes = 16;
const parcelOverheadBytes = 4096;

/** The items of parcels of at most `maxBytes`. A larger item gets a parcel of its own. */
export function inPortions(items: Iterable<UpdateBatchItem>, maxBytes: number): readonly UpdateBatchItem[][] {
  const portions: UpdateBatchItem[][] = [[]];
  let bytes = 0;
  for (const item of items) {
    const objectBytes = item.object === undefined ? 0 : encodeObject(item.object).length;
    const size = item.key.key.length + objectBytes + itemOverheadBytes * item.events.length;
    if (bytes + size > maxBytes - parcelOverheadBytes && bytes > 0) {
      portions.push([]);
      bytes = 0;
    }
    portions.at(-1)?.push(item);
    bytes += size;
  }
  return portions;
}
