/** Names of buckets, as they stand in subjects. */
import { RingraftError } from '../../base/index.js';

/** What a cluster calls a bucket. Any other text could name something else in a subject. */
const bucketPattern = /^[a-z0-9][a-z0-9_-]{0,62}$/;

/** Throws NOT_FOUND for a name that no bucket can have. */
export function checkBucketName(bucket: string): void {
  if (bucketPattern.test(bucket)) return;
  throw new RingraftError('NOT_FOUND', `no bucket is called ${JSON.stringify(bucket)}`, { fields: { bucket } });
}
