/**
 * Reads a shard's data of one bucket in ring order, one range at a time, for background scans. It reads only the
 * engine, so changes of the last few seconds may be missing.
 *
 * A *place* is a key's position in that order. The empty place means the start as a lower bound, and the end as an
 * upper bound.
 */
import { BackgroundPacer, type BucketId, type Clock, emptyBytes } from '../../../base/index.js';
import type { Engine } from '../../engine/index.js';
import { type Arc, dataKey, dataRange, ringPositionOffset, userKeyOfDataKey } from '../records/keys.js';
import { PairVerifier } from '../records/pair-verifier.js';
import { readIteratorPages } from '../records/ranges.js';
import { decodeValue, valueIn } from '../records/stored-values.js';

/** The range after `after`, up to and including `upTo`. The result has at most `maxBytes`, but at least one record. */
export type ShardRangeQuery = { readonly after: Buffer; readonly upTo: Buffer; readonly maxBytes: number };

/** A pair as it is stored. It may have expired. */
export type ShardRangePair = { readonly key: Buffer; readonly value: Buffer; readonly expiresAtMs: number };

export type ShardRangeResult = {
  readonly pairs: readonly ShardRangePair[];
  /** The place up to which the result is complete. It is the query's `upTo` unless `maxBytes` was reached first. */
  readonly upTo: Buffer;
  /** The size of the result, as counted against `maxBytes`. */
  readonly bytes: number;
};

/** The fixed cost of a record, so that many small records take no more processor time than a few large ones. */
const recordOverheadBytes = 128;
/** The first engine key after a place. */
const keyAfterPosition = (bucketStart: Buffer, position: Buffer): Buffer =>
  Buffer.concat([bucketStart.subarray(0, ringPositionOffset), position, Buffer.alloc(1)]);

/** Rejects with CORRUPT on damage. */
export async function readShardRange(
  engine: Engine,
  clock: Clock,
  bucketId: BucketId,
  arc: Arc,
  { after, upTo, maxBytes }: ShardRangeQuery,
): Promise<ShardRangeResult> {
  const range = dataRange(bucketId, arc.start, arc.end);
  const bucketStart = dataKey(bucketId, 0, emptyBytes);
  const gte = after.length === 0 ? range.gte : keyAfterPosition(bucketStart, after);
  const lt = upTo.length === 0 ? range.lt : keyAfterPosition(bucketStart, upTo);
  const pairs: ShardRangePair[] = [];
  let bytes = 0;
  let lastPosition = emptyBytes;
  if (Buffer.compare(gte, lt) >= 0) return { pairs, upTo, bytes };
  const pairVerifier = new PairVerifier(engine);
  const pacer = new BackgroundPacer(clock);
  for await (const page of readIteratorPages([engine.iterate({ gte, lt })])) {
    await pairVerifier.verify(page);
    for (const [key, encoded] of page) {
      const size = key.length + encoded.length + recordOverheadBytes;
      if (bytes + size > maxBytes && bytes > 0) return { pairs, upTo: lastPosition, bytes };
      lastPosition = key.subarray(ringPositionOffset);
      bytes += size;
      const stored = decodeValue(encoded);
      pairs.push({ key: userKeyOfDataKey(key), value: valueIn(stored), expiresAtMs: stored.expiresAtMs });
    }
    await pacer.pace();
  }
  return { pairs, upTo, bytes };
}
