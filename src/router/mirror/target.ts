/** The mirror bucket, as its follower and an operator's commands write it. */
import type { MirrorProgress } from './progress.js';

export type MirroredChange = {
  readonly key: Buffer;
  /** undefined if the key was deleted or has expired. */
  readonly value: Buffer | undefined;
  /** The expiry time in milliseconds since 1970; 0 if the key has no TTL. */
  readonly expiresAtMs: number;
  /** The key is attached to a lease at the source. */
  readonly isLeased?: true | undefined;
};

export type StoredProgress = { readonly progress: MirrorProgress | undefined; readonly revision: number };

export type KeyWithRevision = { readonly key: Buffer; readonly revision: number };

export type MirrorTarget = {
  readonly shards: number;
  /** The index of the key's shard, below `shards`. */
  shardOf(key: Buffer): number;
  progressOf(shard: number): Promise<StoredProgress>;
  /**
   * Atomically writes the progress and the changes if the shard's progress still has `revision`. Returns the new
   * revision, or undefined if the revision differed. If it rejects, the write may have happened.
   */
  write(
    shard: number,
    revision: number,
    progress: MirrorProgress,
    changes: readonly MirroredChange[],
  ): Promise<number | undefined>;
  /** All keys with their revisions, in pages. */
  keys(): AsyncIterable<readonly KeyWithRevision[]>;
};

/** A follower must stop, because another one has taken over or the mirror has ended. */
export class MirrorSupersededError extends Error {}

/** Whether the mirror has stopped at a divergence that no operator has resolved. */
export async function hasDiverged(target: Pick<MirrorTarget, 'progressOf'>): Promise<boolean> {
  const { progress } = await target.progressOf(0);
  return progress?.isDiverged === true && progress.isEnded !== true;
}
