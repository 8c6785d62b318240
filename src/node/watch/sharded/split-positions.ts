/**
 * Converts a resume token from before a shard split. Both halves continue from the parent's revision, and no later
 * revision is reported for the parent (`led-shards.ts`). So the token's position in the parent is valid in each
 * half.
 */
import type { ShardId } from '../../../base/index.js';
import { type ResumePosition, type RevisionClaim, type Revisions, revisionClaimsOf } from '../resume-token.js';

export type ConvertedPosition = {
  /** Undefined if the token gives no position in the current shards. */
  readonly position: ResumePosition | undefined;
  /** See `WatchCursor.unverifiedShards`. */
  readonly unverifiedShards: readonly number[];
  /** The token's claims for each current shard; both halves inherit the failover log. An expired token has them too. */
  readonly claims?: readonly RevisionClaim[] | undefined;
  /** The token belongs to these shards, but cannot be resumed. */
  readonly isExpired?: true;
};

/**
 * `shards` must be in ring order. Each split allocates the next shard id, so the token's shards are those with the
 * lowest ids.
 */
export function convertPositionAfterSplits(
  position: ResumePosition | undefined,
  shards: readonly ShardId[],
  initialShardCount: number,
): ConvertedPosition {
  const tokenShardCount = position?.since.length ?? 0;
  if (position === undefined || tokenShardCount === shards.length)
    return { position, unverifiedShards: [], claims: position && revisionClaimsOf(position) };
  // Either this node has not learned of a split yet, or the token is from another cluster. The leaders can tell which.
  if (tokenShardCount > shards.length) return { position: undefined, unverifiedShards: [...shards.keys()] };
  if (tokenShardCount < initialShardCount) return { position: undefined, unverifiedShards: [] };
  let parentIndex = -1;
  const parentIndexes = shards.map((id) => (id <= tokenShardCount ? ++parentIndex : parentIndex));
  const isSplit = (parent: number): boolean => parentIndexes.indexOf(parent) !== parentIndexes.lastIndexOf(parent);
  const spreadToChildren = (revisions: Revisions): Revisions =>
    parentIndexes.map((parent) => revisions[parent] as number);
  const { since, ahead = since, backfillProgress } = position;
  const removals = backfillProgress?.removals;
  const parentClaims = revisionClaimsOf(position);
  const claims = parentClaims && parentIndexes.map((parent) => parentClaims[parent] as RevisionClaim);
  // A backfill that is in the middle of a split shard's removals cannot resume, because a token holds only one such
  // position and not one for each half.
  if (removals !== undefined && isSplit(removals.shard))
    return { position: undefined, unverifiedShards: [], claims, isExpired: true };
  return {
    claims,
    position: {
      ...position,
      since: spreadToChildren(since),
      // The `ahead` revision of a split shard is dropped, because it came from a read and may belong to either half.
      ahead: spreadToChildren(
        ahead.map((revision, parent) => (isSplit(parent) ? (since[parent] as number) : revision)),
      ),
      backfillProgress: backfillProgress && {
        ...backfillProgress,
        targets: spreadToChildren(backfillProgress.targets),
        removals: removals && { ...removals, shard: parentIndexes.indexOf(removals.shard) },
      },
    },
    unverifiedShards: [...parentIndexes.keys()].filter((shardIndex) => {
      const parent = parentIndexes[shardIndex] as number;
      return isSplit(parent) && (ahead[parent] as number) > (since[parent] as number);
    }),
  };
}
