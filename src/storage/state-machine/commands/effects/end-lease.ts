/**
 * End lease: no more keys can be attached to the lease. Its keys are removed by separate commands, which keeps entries
 * small.
 */
import { type CommandEffect, notFoundOutcome } from '../effect.js';

export const endLease: CommandEffect = (writer, shard, { bucketId, key, expectedRevision }) => {
  const lease = shard.leases.find(bucketId, key, expectedRevision);
  if (lease === undefined) return notFoundOutcome;
  writer.endLease(shard, lease);
  return { code: 0, revision: lease.revision, found: true };
};
