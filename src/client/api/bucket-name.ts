/** Validates bucket names before they are put into subjects. */
import { RingraftError } from '../../base/index.js';
import { bucketNamePattern } from '../../protocol/wire/index.js';

/** Throws NOT_FOUND for a name that no bucket can have. Such text could change the meaning of a subject. */
export function checkBucketName(bucket: string): void {
  if (bucketNamePattern.test(bucket)) return;
  throw new RingraftError('NOT_FOUND', `invalid bucket name ${JSON.stringify(bucket)}`, { fields: { bucket } });
}
