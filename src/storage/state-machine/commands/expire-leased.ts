/** Expire leased: a key goes that hangs on a lease which is over. The leader sends it until there is none. */
import { type Effect, notFound } from './effect.js';

export const expireLeased: Effect = (writer, shard, command, before) => {
  const holding = shard.leases.holding(command.bucketId, command.key);
  // Written anew since the leader looked.
  if (holding?.lease.isOver !== true || holding.revision !== command.expectedRevision) return notFound;
  if (before === undefined) return notFound;
  return { code: 0, revision: writer.expire(shard, command, before), found: true };
};
