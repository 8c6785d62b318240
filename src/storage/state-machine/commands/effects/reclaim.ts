/**
 * Reclaim: frees the space of a key whose TTL has expired. The leader proposes it for each due expiry hint
 * (`ExpiredKey`). The command removes the hint too, whatever has happened to the key or its bucket.
 */

import { u48At } from '../../records/numbers.js';
import { type CommandEffect, droppedBucketOutcome, notFoundOutcome } from '../effect.js';

export const reclaim: CommandEffect = (writer, shard, command, previous, current) => {
  // The key has not expired yet: the leader's clock was ahead when it found the expiry hint, and no longer is. The hint
  // is kept, so that it is found again.
  const isNotYetExpired = current !== undefined && current.expiresAtMs === command.expiresAtMs;
  if (!isNotYetExpired || shard.hasDropped(command.bucketId))
    writer.records.removeExpiryHint(shard, command, command.expiresAtMs);
  if (shard.hasDropped(command.bucketId)) return droppedBucketOutcome;
  // The key is gone, or was rewritten with another expiry time or none since it was found expired.
  if (previous === undefined || current !== undefined) return notFoundOutcome;
  const markerTtlMs = command.value.length === 0 ? 0 : u48At(command.value, 0);
  const revision = writer.writerOf(command.key).reclaim(shard, command, previous, markerTtlMs);
  return { code: 0, revision, found: true };
};
