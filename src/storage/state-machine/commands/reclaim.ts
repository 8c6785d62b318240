/**
 * Reclaim: frees the space of a key whose TTL has expired. The leader proposes it for each due expiry hint
 * (`ExpiredKey`). The command removes the hint too, whatever has happened to the key or its bucket.
 */

import { isOrderedKey } from '../../../base/index.js';
import { u48At } from '../records/numbers.js';
import { isRemoved } from '../records/versions.js';
import { type Effect, notFound, ofDroppedBucket } from './effect.js';

export const reclaim: Effect = (writer, shard, command, before, current) => {
  // The key has not expired yet: the leader's clock was ahead when it found the expiry hint, and no longer is. The hint
  // is kept, so that it is found again.
  const isEarly = current !== undefined && current.expiresAtMs === command.expiresAtMs;
  if (!isEarly || shard.hasDropped(command.bucketId)) writer.removeHint(shard, command, command.expiresAtMs);
  if (shard.hasDropped(command.bucketId)) return ofDroppedBucket;
  // The key is gone, or was rewritten with another expiry time or none since it was found expired.
  if (before === undefined || current !== undefined) return notFound;
  if (!isOrderedKey(command.key)) return { code: 0, revision: writer.expire(shard, command, before), found: true };
  const markerTtlMs = command.value.length === 0 ? 0 : u48At(command.value, 0);
  if (isRemoved(before)) writer.ordered.expireMarker(shard, command, before, markerTtlMs);
  return { code: 0, revision: writer.ordered.expire(shard, command, before, markerTtlMs), found: true };
};
