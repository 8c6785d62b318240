/**
 * Converts a resume token from before a shard split. Both halves continue from the parent's revision, and no later
 * revision is reported for the parent (`change-server.ts`). So the token's position in the parent is valid in each
 * half.
 */
import type { ShardId } from '../../base/index.js';
import { type Claim, claimsOf, type Place, type Revisions } from './resume-token.js';

export type PlaceNow = {
  /** Undefined if the token gives no position in the current shards. */
  readonly place: Place | undefined;
  /** See `Cursor.unsure`. */
  readonly unsure: readonly number[];
  /** The token's claims for each current shard; both halves inherit the failover log. An expired token has them too. */
  readonly claims?: readonly Claim[] | undefined;
  /** The token belongs to these shards, but cannot be resumed. */
  readonly isExpired?: true;
};

/**
 * `shards` must be in ring order. Each split allocates the next shard id, so the token's shards are those with the
 * lowest ids.
 */
export function afterSplits(place: Place | undefined, shards: readonly ShardId[], minShards: number): PlaceNow {
  const count = place?.since.length ?? 0;
  if (place === undefined || count === shards.length) return { place, unsure: [], claims: place && claimsOf(place) };
  // Either this node has not learned of a split yet, or the token is from another cluster. The leaders can tell which.
  if (count > shards.length) return { place: undefined, unsure: [...shards.keys()] };
  if (count < minShards) return { place: undefined, unsure: [] };
  let last = -1;
  const olds = shards.map((id) => (id <= count ? ++last : last));
  const isSplit = (old: number): boolean => olds.indexOf(old) !== olds.lastIndexOf(old);
  const spread = (revisions: Revisions): Revisions => olds.map((old) => revisions[old] as number);
  const { since, ahead = since, reading } = place;
  const removals = reading?.removals;
  const before = claimsOf(place);
  const claims = before && olds.map((old) => before[old] as Claim);
  // A backfill that is in the middle of a split shard's removals cannot resume, because a token holds only one such
  // position and not one for each half.
  if (removals !== undefined && isSplit(removals.shard))
    return { place: undefined, unsure: [], claims, isExpired: true };
  return {
    claims,
    place: {
      ...place,
      since: spread(since),
      // The `ahead` revision of a split shard is dropped, because it came from a read and may belong to either half.
      ahead: spread(ahead.map((revision, old) => (isSplit(old) ? (since[old] as number) : revision))),
      reading: reading && {
        ...reading,
        targets: spread(reading.targets),
        removals: removals && { ...removals, shard: olds.indexOf(removals.shard) },
      },
    },
    unsure: [...olds.keys()].filter((at) => {
      const old = olds[at] as number;
      return isSplit(old) && (ahead[old] as number) > (since[old] as number);
    }),
  };
}
