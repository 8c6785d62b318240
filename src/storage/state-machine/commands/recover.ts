/** Recover: the first command after a forced recovery. Revisions leap over those that the lost replicas may have given. */
import type { Effect } from './effect.js';

export const recover: Effect = (_writer, shard, { expectedRevision }) => {
  shard.revision = Math.max(shard.revision, expectedRevision);
  return { code: 0, revision: shard.revision, found: false };
};
