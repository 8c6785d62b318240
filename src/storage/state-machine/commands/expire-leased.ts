/** Expire leased: removes a key that is attached to an ended lease. The leader proposes one for each remaining key. */
import { type Effect, notFound } from './effect.js';

export const expireLeased: Effect = (writer, shard, command, before) => {
  const holding = shard.leases.holding(command.bucketId, command.key);
  // The key was rewritten since the leader saw it.
  if (holding?.lease.isOver !== true || holding.revision !== command.expectedRevision) return notFound;
  if (before === undefined) return notFound;
  return { code: 0, revision: writer.expire(shard, command, before), found: true };
};
