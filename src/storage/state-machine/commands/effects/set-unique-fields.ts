/**
 * Unique fields: sets a bucket's unique indexes. From here on, the shard refuses a write that adds a value to one of
 * them, unless the writer has checked that it is unique.
 */
import { decodeUniqueRule } from '../../../../protocol/wire/index.js';
import type { CommandEffect } from '../effect.js';

export const setUniqueFields: CommandEffect = (writer, shard, { bucketId, value }) => {
  const isNew = shard.uniqueFields.setIfNewer(bucketId, decodeUniqueRule(value), shard.timeMs);
  if (isNew) writer.saveUniqueFields(shard);
  return { code: 0, revision: 0, found: isNew };
};
