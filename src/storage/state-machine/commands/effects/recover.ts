/**
 * Recover: the first command after a forced recovery. The revision jumps past any that the lost replicas may have
 * assigned.
 */
import type { CommandEffect } from '../effect.js';

export const recover: CommandEffect = (_writer, shard, { expectedRevision }) => {
  shard.revision = Math.max(shard.revision, expectedRevision);
  return { code: 0, revision: shard.revision, found: false };
};
