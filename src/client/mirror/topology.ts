/**
 * Detects forbidden mirror topologies: a bucket that follows itself, a cycle, and a third site. It compares the
 * identities of clusters, never their addresses. Pure.
 */
import {
  type BucketAddress,
  type Mirroring,
  maxUpstream,
  type SourceDescription,
  type SourceLink,
} from '../../protocol/wire/index.js';

const isSame = (one: BucketAddress, other: BucketAddress): boolean =>
  one.cluster === other.cluster && one.bucket === other.bucket;

export const isLeaderlessSource = ({ rules }: SourceDescription): boolean => rules?.mode === 'leaderless';

/** Returns undefined if the source's cluster has no identity yet. */
export function linkTo({ bucket }: Mirroring, source: SourceDescription, seenMs: number): SourceLink | undefined {
  const { cluster, rules, follows } = source;
  if (cluster === undefined) return undefined;
  const first = { cluster, bucket };
  // Two leaderless sites follow each other, which does not count as a chain.
  const further = isLeaderlessSource(source) ? [] : (follows?.link?.upstream ?? []);
  const upstream = [first, ...further.filter((address) => !isSame(address, first))].slice(0, maxUpstream);
  return { upstream, exists: rules !== undefined, seenMs };
}

/** Describes the cycle that following the source would form; undefined if none is known. */
export function cycleOf(own: BucketAddress, mirror: Mirroring, source: SourceDescription): string | undefined {
  const at = linkTo(mirror, source, 0)?.upstream.findIndex((address) => isSame(address, own)) ?? -1;
  if (at < 0) return undefined;
  if (at === 0) return `bucket ${own.bucket} cannot mirror itself: ${mirror.from} refers to this cluster`;
  const how = at === 1 ? 'is a mirror of it' : 'is an indirect mirror of it';
  return `bucket ${own.bucket} cannot mirror ${mirror.bucket} of ${mirror.from}, which ${how}: that would be a cycle; promote that bucket first`;
}

/**
 * Describes why the bucket would be a third site; undefined if the source follows this bucket or has no known partner.
 */
export function thirdSiteOf(own: BucketAddress, mirror: Mirroring, source: SourceDescription): string | undefined {
  const partner = source.follows?.link?.upstream[0];
  if (!isLeaderlessSource(source) || partner === undefined || isSame(partner, own)) return undefined;
  const joined = `bucket ${mirror.bucket} of ${mirror.from} already replicates with ${partner.bucket} of ${source.follows?.from}`;
  const instead = `if this site replaces its partner, first run at the source: kvctl mirror create ${mirror.bucket} --from <this cluster>`;
  return `${joined}, and a leaderless bucket can have only two sites; ${instead}`;
}

/** Why a mirror cannot follow this source, if only one of the two is ordered. */
export const otherKindWords = ({ from, bucket }: Mirroring, isSourceOrdered: boolean): string =>
  isSourceOrdered
    ? `bucket ${bucket} of ${from} is ordered, but its mirror is not`
    : `bucket ${bucket} of ${from} is not ordered, but its mirror is`;
