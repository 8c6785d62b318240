/**
 * A shard's data of one bucket, a stretch at a time, in the order of the ring: for whoever goes through all of them at leisure. It is what the
 * engine has, so what was applied in the last seconds may be missing.
 *
 * A *place* is where a key stands in that order; the empty one is before the first key, or behind the last.
 */
import { BackgroundWork, type BucketId, type Clock, emptyBytes } from '../../../base/index.js';
import type { Engine } from '../../engine/index.js';
import { type Arc, dataKey, dataRange, ringPlaceAt, userKeyOfDataKey } from '../records/keys.js';
import { PairCheck } from '../records/pair-check.js';
import { pagesOf } from '../records/ranges.js';
import { decodeValue, valueIn } from '../records/stored-values.js';

/** Behind `after`, up to and with `upTo`, and no more than so many bytes but for one record. */
export type StretchQuery = { readonly after: Buffer; readonly upTo: Buffer; readonly maxBytes: number };

/** As it is stored: its time may be over. */
export type StretchPair = { readonly key: Buffer; readonly value: Buffer; readonly expiresAtMs: number };

export type FoundStretch = {
  readonly pairs: readonly StretchPair[];
  /** The place up to which that is all there is: that of the query, unless there was more than fits. */
  readonly upTo: Buffer;
  /** What it counts for. */
  readonly bytes: number;
};

/** What a record costs beside its bytes, so that many small ones take no more of the processor. */
const recordOverheadBytes = 128;
/** The first key behind a place. */
const behind = (start: Buffer, place: Buffer): Buffer =>
  Buffer.concat([start.subarray(0, ringPlaceAt), place, Buffer.alloc(1)]);

/** Rejects with CORRUPT where something is not as it was written. */
export async function readStretch(
  engine: Engine,
  clock: Clock,
  bucketId: BucketId,
  arc: Arc,
  { after, upTo, maxBytes }: StretchQuery,
): Promise<FoundStretch> {
  const range = dataRange(bucketId, arc.start, arc.end);
  const start = dataKey(bucketId, 0, emptyBytes);
  const gte = after.length === 0 ? range.gte : behind(start, after);
  const lt = upTo.length === 0 ? range.lt : behind(start, upTo);
  const pairs: StretchPair[] = [];
  let bytes = 0;
  let last = emptyBytes;
  if (Buffer.compare(gte, lt) >= 0) return { pairs, upTo, bytes };
  const check = new PairCheck(engine);
  const work = new BackgroundWork(clock);
  for await (const page of pagesOf([engine.iterate({ gte, lt })])) {
    await check.check(page);
    for (const [key, encoded] of page) {
      const size = key.length + encoded.length + recordOverheadBytes;
      if (bytes + size > maxBytes && bytes > 0) return { pairs, upTo: last, bytes };
      last = key.subarray(ringPlaceAt);
      bytes += size;
      const stored = decodeValue(encoded);
      pairs.push({ key: userKeyOfDataKey(key), value: valueIn(stored), expiresAtMs: stored.expiresAtMs });
    }
    await work.rest();
  }
  return { pairs, upTo, bytes };
}
