/**
 * Evict: removes a key and its history to free space in its bucket. The leader proposes it with the revision that it
 * chose.
 */
import { type CommandEffect, notFoundOutcome } from '../effect.js';

export const evict: CommandEffect = (writer, shard, command, previous) => {
  // The key was rewritten or removed since the leader chose it.
  if (previous?.revision !== command.expectedRevision) return notFoundOutcome;
  // A leased key may be a lock, which its holder would lose without knowing.
  if (shard.leases.attachmentOf(command.bucketId, command.key) !== undefined) return notFoundOutcome;
  return { code: 0, revision: writer.writerOf(command.key).purge(shard, command, previous), found: true };
};
