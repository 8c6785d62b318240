/**
 * Estimates how much of a snapshot precedes a key. A bucket's keys are stored in the order of their hashes, so a key's
 * position on the arc shows how much of the bucket is done. The engine's estimates only weigh the buckets.
 */
import type { BucketId } from '../../../base/index.js';
import type { Engine } from '../../engine/index.js';
import { type Arc, bucketOfDataKey, dataRange, isDataKey, ringPositionOfDataKey } from '../records/keys.js';
import { bytesOfRange } from '../records/ranges.js';

/** Each bucket costs a call of the engine. */
const maxBucketsToEstimate = 256;

/** Returns a function from a key to a share from 0 to 1, or undefined if there are too many buckets. */
export async function createProgressEstimator(
  engine: Engine,
  arc: Arc,
  bucketIds: readonly BucketId[],
): Promise<((key: Buffer) => number | undefined) | undefined> {
  if (bucketIds.length > maxBucketsToEstimate) return undefined;
  const weights = new Map<BucketId, { readonly precedingBytes: number; readonly bucketBytes: number }>();
  let totalBytes = 0;
  for (const bucketId of [...bucketIds].sort((a, b) => a - b)) {
    // Data that is only in a write buffer has no size yet. A failure is left to the reads of the snapshot.
    const bucketBytes = 1 + ((await bytesOfRange(engine, dataRange(bucketId, arc.start, arc.end)).catch(() => 0)) ?? 0);
    weights.set(bucketId, { precedingBytes: totalBytes, bucketBytes });
    totalBytes += bucketBytes;
  }
  return (key) => {
    const weight = isDataKey(key) ? weights.get(bucketOfDataKey(key)) : undefined;
    return (
      weight &&
      (weight.precedingBytes +
        (weight.bucketBytes * (ringPositionOfDataKey(key) - arc.start)) / (arc.end - arc.start)) /
        totalBytes
    );
  };
}
