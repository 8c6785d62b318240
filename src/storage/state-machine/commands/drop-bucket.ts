/**
 * Drop bucket: the bucket was removed. The shard ignores commands on its keys from now on, and frees their space in the
 * background.
 */
import type { Effect } from './effect.js';

export const dropBucket: Effect = (writer, shard, { bucketId, value }) => {
  const isNew = shard.drop(bucketId);
  if (isNew) writer.noteDropped(shard, bucketId, value.length > 0);
  return { code: 0, revision: 0, found: isNew };
};
