/** Evict: a key goes with all its versions, to make room in its bucket. The leader sends it, with the revision that it chose. */
import { type Effect, notFound } from './effect.js';

export const evict: Effect = (writer, shard, command, before) => {
  // Written anew since the leader chose it, or gone.
  if (before?.revision !== command.expectedRevision) return notFound;
  // Whoever holds a lock by this key would lose it without knowing.
  if (shard.leases.holding(command.bucketId, command.key) !== undefined) return notFound;
  return { code: 0, revision: writer.purge(shard, command, before), found: true };
};
