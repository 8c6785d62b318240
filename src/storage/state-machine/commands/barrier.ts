/**
 * Barrier: a backup has the shard as it is after this entry, from the replica that is named (`Checkpoints`). No key changes; the shard
 * remembers the moment, for a backup that builds on this one.
 */
import { supports } from '../../../base/index.js';
import { decodeBarrier } from '../../../protocol/wire/index.js';
import type { Effect } from './effect.js';

export const barrier: Effect = (writer, shard, { value }) => {
  shard.barrier = decodeBarrier(value);
  if (supports(shard.featureLevel, 'incrementalBackups')) writer.noteCut(shard, shard.barrier);
  return { code: 0, revision: 0, found: true };
};
