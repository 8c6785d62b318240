/**
 * Drop bucket: the bucket was removed. The shard ignores commands on its keys from now on, and frees their space in the
 * background.
 */
import type { CommandEffect } from '../effect.js';

export const dropBucket: CommandEffect = (writer, shard, { bucketId, value }) => {
  const isNew = shard.dropBucket(bucketId);
  if (isNew) writer.recordBucketDropped(shard, bucketId, value.length > 0);
  return { code: 0, revision: 0, found: isNew };
};
