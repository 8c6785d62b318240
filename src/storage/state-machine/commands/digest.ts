/** Digest: the replicas of the shard are compared as they are after this entry (`Digests`). Nothing changes. */
import type { Effect } from './effect.js';

export const digest: Effect = (_writer, shard) => {
  shard.wantsDigest = true;
  return { code: 0, revision: 0, found: true };
};
