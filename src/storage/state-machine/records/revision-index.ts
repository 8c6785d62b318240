/**
 * The revision index of ordered buckets. It has one entry for each retained version, and is stored by ring position, so
 * that a split moves nothing.
 *
 *   order key = "o" ring:u32 bucket:u16 revision:u48        value = the version's key, without the bucket's prefix
 */
import type { BucketId } from '../../../base/index.js';
import type { EngineRange } from '../../engine/index.js';
import type { Arc } from './keys.js';
import { u48At, writeU16, writeU32, writeU48 } from './numbers.js';

const orderTag = 0x6f;
const revisionAt = 7;
const ringEnd = 0x1_0000_0000;
const lastRevision = 2 ** 48 - 1;

export function orderKey(ring: number, bucketId: BucketId, revision: number): Buffer {
  const bytes = Buffer.allocUnsafe(revisionAt + 6);
  bytes[0] = orderTag;
  writeU32(bytes, ring, 1);
  writeU16(bytes, bucketId, 5);
  writeU48(bytes, revision, revisionAt);
  return bytes;
}

export const revisionOfOrderKey = (key: Buffer): number => u48At(key, revisionAt);

/** The entries of one bucket with revisions in (`after`, `upTo`]. */
export const orderRange = (ring: number, bucketId: BucketId, after = 0, upTo = lastRevision - 1): EngineRange => ({
  gte: orderKey(ring, bucketId, after + 1),
  lt: orderKey(ring, bucketId, upTo + 1),
});

export const orderRangeOfArc = ({ start, end }: Arc): EngineRange => ({
  gte: orderKey(start, 0 as BucketId, 0),
  lt: end >= ringEnd ? Buffer.from([orderTag + 1]) : orderKey(end, 0 as BucketId, 0),
});
