/** Expire leased: removes a key that is attached to an ended lease. The leader proposes one for each remaining key. */
import { type CommandEffect, notFoundOutcome } from '../effect.js';

export const expireLeased: CommandEffect = (writer, shard, command, previous) => {
  const attachment = shard.leases.attachmentOf(command.bucketId, command.key);
  // The key was rewritten since the leader saw it.
  if (attachment?.lease.isEnded !== true || attachment.revision !== command.expectedRevision) return notFoundOutcome;
  if (previous === undefined) return notFoundOutcome;
  return { code: 0, revision: writer.writerOf(command.key).expire(shard, command, previous), found: true };
};
