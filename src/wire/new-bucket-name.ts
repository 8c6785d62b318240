/** The names that a bucket can be given. */
import { RingraftError } from '../base/index.js';

/** Throws BAD_REQUEST. */
export function checkNewBucketName(name: string): void {
  if (/^[a-z0-9][a-z0-9_-]{0,62}$/.test(name)) return;
  const rule = 'a bucket is named with lower-case letters, digits, - and _, beginning with a letter or digit';
  throw new RingraftError('BAD_REQUEST', rule);
}
