/** Validates bucket names before they are put into subjects. */
import { RingraftError } from '../../base/index.js';

/** The valid bucket names. Any other text could change the meaning of a subject. */
const bucketPattern = /^[a-z0-9][a-z0-9_-]{0,62}$/;

/** Throws NOT_FOUND for a name that no bucket can have. */
export function checkBucketName(bucket: string): void {
  if (bucketPattern.test(bucket)) return;
  throw new RingraftError('NOT_FOUND', `no bucket is called ${JSON.stringify(bucket)}`, { fields: { bucket } });
}
