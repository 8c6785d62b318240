/**
 * Evict: removes a key and its history to free space in its bucket. The leader proposes it with the revision that it
 * chose.
 */
import { type Effect, notFound } from './effect.js';

export const evict: Effect = (writer, shard, command, before) => {
  // The key was rewritten or removed since the leader chose it.
  if (before?.revision !== command.expectedRevision) return notFound;
  // A leased key may be a lock, which its holder would lose without knowing.
  if (shard.leases.holding(command.bucketId, command.key) !== undefined) return notFound;
  return { code: 0, revision: writer.purge(shard, command, before), found: true };
};
