/**
 * Barrier: the named replica takes a checkpoint of the shard after this entry, for a backup (`Checkpoints`). No key
 * changes. The shard remembers the cut as a base for incremental backups.
 */
import { decodeBarrier } from '../../../../protocol/wire/index.js';
import { followsRule } from '../../formats/entry-rules.js';
import type { CommandEffect } from '../effect.js';

export const barrier: CommandEffect = (writer, shard, { value }) => {
  shard.barrier = decodeBarrier(value);
  if (followsRule(shard.featureLevel, 'incrementalBackups')) writer.recordBackupCut(shard, shard.barrier);
  return { code: 0, revision: 0, found: true };
};
