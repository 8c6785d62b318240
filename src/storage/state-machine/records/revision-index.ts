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

const revisionIndexTag = 0x6f;
const revisionOffset = 7;
const ringEnd = 0x1_0000_0000;
const maxRevision = 2 ** 48 - 1;

export function revisionIndexKey(ringPosition: number, bucketId: BucketId, revision: number): Buffer {
  const bytes = Buffer.allocUnsafe(revisionOffset + 6);
  bytes[0] = revisionIndexTag;
  writeU32(bytes, ringPosition, 1);
  writeU16(bytes, bucketId, 5);
  writeU48(bytes, revision, revisionOffset);
  return bytes;
}

export const revisionOfIndexKey = (key: Buffer): number => u48At(key, revisionOffset);

/** The entries of one bucket with revisions in (`afterRevision`, `upToRevision`]. */
export const revisionIndexRange = (
  ringPosition: number,
  bucketId: BucketId,
  afterRevision = 0,
  upToRevision = maxRevision - 1,
): EngineRange => ({
  gte: revisionIndexKey(ringPosition, bucketId, afterRevision + 1),
  lt: revisionIndexKey(ringPosition, bucketId, upToRevision + 1),
});

export const revisionIndexRangeOfArc = ({ start, end }: Arc): EngineRange => ({
  gte: revisionIndexKey(start, 0 as BucketId, 0),
  lt: end >= ringEnd ? Buffer.from([revisionIndexTag + 1]) : revisionIndexKey(end, 0 as BucketId, 0),
});
