/**
 * Tokens from before a split. Both halves go on from the revision of the whole, and nobody is told a later one under its name
 * (`change-server.ts`). So what was known of the whole is known of each half.
 */
import type { ShardId } from '../../base/index.js';
import { type Claim, claimsOf, type Place, type Revisions } from './resume-token.js';

export type PlaceNow = {
  /** undefined: it says nothing about these shards. */
  readonly place: Place | undefined;
  /** See `Standing`. */
  readonly unsure: readonly number[];
  /** By the place of each shard now; both halves inherit the failover log. Also of a token that is too old. */
  readonly claims?: readonly Claim[] | undefined;
  /** The token is of these shards, but cannot be continued. */
  readonly isExpired?: true;
};

/** `shards`: in the order of the ring. Each split gives out the next id, so those of the token are the ones with the lowest. */
export function afterSplits(place: Place | undefined, shards: readonly ShardId[], minShards: number): PlaceNow {
  const count = place?.since.length ?? 0;
  if (place === undefined || count === shards.length) return { place, unsure: [], claims: place && claimsOf(place) };
  // Either this node has yet to hear of a split, or the token is of another cluster: the leaders know.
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
  // A token has no room for how far that is in each half.
  if (removals !== undefined && isSplit(removals.shard))
    return { place: undefined, unsure: [], claims, isExpired: true };
  return {
    claims,
    place: {
      ...place,
      since: spread(since),
      // A revision that a read has shown may be of either half.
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
