/**
 * Reclaim: frees the space of a key whose TTL has expired. The leader proposes it for each due expiry hint
 * (`ExpiredKey`). The command removes the hint too, whatever has happened to the key or its bucket.
 */
import { type Effect, notFound, ofDroppedBucket } from './effect.js';

export const reclaim: Effect = (writer, shard, command, before, current) => {
  // The key has not expired yet: the leader's clock was ahead when it found the expiry hint, and no longer is. The hint
  // is kept, so that it is found again.
  const isEarly = current !== undefined && current.expiresAtMs === command.expiresAtMs;
  if (!isEarly || shard.hasDropped(command.bucketId)) writer.removeHint(shard, command, command.expiresAtMs);
  if (shard.hasDropped(command.bucketId)) return ofDroppedBucket;
  // The key is gone, or was rewritten with another expiry time or none since it was found expired.
  if (before === undefined || current !== undefined) return notFound;
  return { code: 0, revision: writer.expire(shard, command, before), found: true };
};
