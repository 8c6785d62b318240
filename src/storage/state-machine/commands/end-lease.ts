/** End lease: nothing more can hang on it. Its keys go by commands of their own, so that no entry has too many. */
import { type Effect, notFound } from './effect.js';

export const endLease: Effect = (writer, shard, { bucketId, key, expectedRevision }) => {
  const lease = shard.leases.find(bucketId, key, expectedRevision);
  if (lease === undefined) return notFound;
  writer.endLease(shard, lease);
  return { code: 0, revision: lease.revision, found: true };
};
