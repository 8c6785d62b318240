/** A key of a leaderless bucket: as it travels, and as a map key. */
import type { BucketId } from '../../../base/index.js';

export type ObjectKey = {
  readonly bucketId: BucketId;
  readonly key: Buffer /** Once it was asked for. */;
  name?: string;
};

/** One character of the bucket, then one a byte. */
export function nameOf(key: ObjectKey): string {
  key.name ??= String.fromCharCode(key.bucketId) + key.key.toString('latin1');
  return key.name;
}
export const bucketOfName = (name: string): BucketId => name.charCodeAt(0) as BucketId;
export const keyOfName = (name: string): ObjectKey => ({
  bucketId: bucketOfName(name),
  key: Buffer.from(name.slice(1), 'latin1'),
});
