/**
 * Digest: each replica hashes its state after this entry, so that the replicas can be compared (`Digests`). No key
 * changes.
 */
import type { Effect } from './effect.js';

export const digest: Effect = (_writer, shard) => {
  shard.wantsDigest = true;
  return { code: 0, revision: 0, found: true };
};
