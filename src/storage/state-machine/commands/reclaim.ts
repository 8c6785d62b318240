/**
 * Reclaim: frees what a key takes whose time is over. The leader sends it for each hint that it finds (`ExpiredKey`), and the hint goes with
 * what it spoke of, whatever became of the key, or of its bucket.
 */
import { type Effect, notFound, ofDroppedBucket } from './effect.js';

export const reclaim: Effect = (writer, shard, command, before, current) => {
  // Found by a clock that was ahead, and is not any more: somebody has to find it again.
  const isEarly = current !== undefined && current.expiresAtMs === command.expiresAtMs;
  if (!isEarly || shard.hasDropped(command.bucketId)) writer.removeHint(shard, command, command.expiresAtMs);
  if (shard.hasDropped(command.bucketId)) return ofDroppedBucket;
  // Written anew since it was found expired: another time holds, or none.
  if (before === undefined || current !== undefined) return notFound;
  return { code: 0, revision: writer.expire(shard, command, before), found: true };
};
