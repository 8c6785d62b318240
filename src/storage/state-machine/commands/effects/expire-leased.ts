/** Expire leased: removes a key that is attached to an ended lease. The leader proposes one for each remaining key. */
import { supports } from '../../../../base/index.js';
import { type CommandEffect, notFoundOutcome } from '../effect.js';

export const expireLeased: CommandEffect = (writer, shard, command, previous) => {
  const attachment = shard.leases.attachmentOf(command.bucketId, command.key);
  if (attachment?.lease.isEnded !== true || previous === undefined) return notFoundOutcome;
  // Where writes keep the lease, a key that keeps changing would never have the revision that the leader saw.
  if (attachment.revision !== command.expectedRevision && !supports(shard.featureLevel, 'keptLifetimes'))
    return notFoundOutcome;
  return { code: 0, revision: writer.writerOf(command.key).expire(shard, command, previous), found: true };
};
