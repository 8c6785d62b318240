/**
 * Barrier: the named replica takes a checkpoint of the shard after this entry, for a backup (`Checkpoints`). No key
 * changes. The shard remembers the cut as a base for incremental backups.
 */
import { supports } from '../../../../base/index.js';
import { decodeBarrier } from '../../../../protocol/wire/index.js';
import type { CommandEffect } from '../effect.js';

export const barrier: CommandEffect = (writer, shard, { value }) => {
  shard.barrier = decodeBarrier(value);
  if (supports(shard.featureLevel, 'incrementalBackups')) writer.recordBackupCut(shard, shard.barrier);
  return { code: 0, revision: 0, found: true };
};
