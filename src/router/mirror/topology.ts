/**
 * Detects forbidden mirror topologies: a bucket that follows itself, a cycle, and a third site. It compares the
 * identities of clusters, never their addresses. Pure.
 */
import {
  type BucketAddress,
  type Mirroring,
  maxUpstreamChain,
  type SourceDescription,
  type SourceLink,
} from '../../protocol/wire/index.js';

const isSameBucket = (a: BucketAddress, b: BucketAddress): boolean => a.cluster === b.cluster && a.bucket === b.bucket;

export const isLeaderlessSource = ({ rules }: SourceDescription): boolean => rules?.mode === 'leaderless';

/** Returns undefined if the source's cluster has no identity yet. */
export function linkTo({ bucket }: Mirroring, source: SourceDescription, seenMs: number): SourceLink | undefined {
  const { cluster, rules, follows } = source;
  if (cluster === undefined) return undefined;
  const sourceAddress = { cluster, bucket };
  // Two leaderless sites follow each other, which does not count as a chain.
  const furtherUpstream = isLeaderlessSource(source) ? [] : (follows?.link?.upstream ?? []);
  const upstream = [sourceAddress, ...furtherUpstream.filter((address) => !isSameBucket(address, sourceAddress))].slice(
    0,
    maxUpstreamChain,
  );
  return { upstream, exists: rules !== undefined, seenMs };
}

/** Describes the cycle that following the source would form; undefined if none is known. */
export function describeCycle(
  localBucket: BucketAddress,
  mirror: Mirroring,
  source: SourceDescription,
): string | undefined {
  const index = linkTo(mirror, source, 0)?.upstream.findIndex((address) => isSameBucket(address, localBucket)) ?? -1;
  if (index < 0) return undefined;
  if (index === 0) return `bucket ${localBucket.bucket} cannot mirror itself: ${mirror.from} refers to this cluster`;
  const relation = index === 1 ? 'is a mirror of it' : 'is an indirect mirror of it';
  return `bucket ${localBucket.bucket} cannot mirror ${mirror.bucket} of ${mirror.from}, which ${relation}: that would be a cycle; promote that bucket first`;
}

/**
 * Describes why the bucket would be a third site; undefined if the source follows this bucket or has no known partner.
 */
export function describeThirdSite(
  localBucket: BucketAddress,
  mirror: Mirroring,
  source: SourceDescription,
): string | undefined {
  const partner = source.follows?.link?.upstream[0];
  if (!isLeaderlessSource(source) || partner === undefined || isSameBucket(partner, localBucket)) return undefined;
  const conflictMessage = `bucket ${mirror.bucket} of ${mirror.from} already replicates with ${partner.bucket} of ${source.follows?.from}`;
  const remedy = `if this site replaces its partner, first run at the source: kvctl mirror create ${mirror.bucket} --from <this cluster>`;
  return `${conflictMessage}, and a leaderless bucket can have only two sites; ${remedy}`;
}

/** Why a mirror cannot follow this source, if only one of the two is ordered. */
export const kindMismatchMessage = ({ from, bucket }: Mirroring, isSourceOrdered: boolean): string =>
  isSourceOrdered
    ? `bucket ${bucket} of ${from} is ordered, but its mirror is not`
    : `bucket ${bucket} of ${from} is not ordered, but its mirror is`;
