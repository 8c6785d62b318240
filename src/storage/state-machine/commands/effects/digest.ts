/**
 * Digest: each replica hashes its state after this entry, so that the replicas can be compared (`Digests`). No key
 * changes.
 */
import type { CommandEffect } from '../effect.js';

export const digest: CommandEffect = (_writer, shard) => {
  shard.isDigestRequested = true;
  return { code: 0, revision: 0, found: true };
};
