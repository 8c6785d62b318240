/** Unique fields: from here on the shard refuses writes that bring in a value which may exist once, unless somebody has looked for it. */
import { decodeUniqueRule } from '../../../protocol/wire/index.js';
import type { Effect } from './effect.js';

export const setUniqueFields: Effect = (writer, shard, { bucketId, value }) => {
  const isNew = shard.uniqueFields.take(bucketId, decodeUniqueRule(value), shard.timeMs);
  if (isNew) writer.noteUniqueFields(shard);
  return { code: 0, revision: 0, found: isNew };
};
