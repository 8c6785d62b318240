/**
 * Decides whether a resume token belongs to this cluster and this bucket, before its revisions are validated
 * (`token-proof.ts`).
 *
 * Invariant: a node whose cluster map may be too old to know the token's bucket or shards asks the manager before it
 * reports `diverged`.
 */
import { type BucketId, RingraftError } from '../../base/index.js';
import {
  type ClusterMap,
  findLiveBucket,
  foundingShards,
  type ResetReason,
  removedBucketsOf,
} from '../../protocol/wire/index.js';
import { parseTokenHead, type TokenIdentity } from './resume-token.js';
import type { WatchQuery } from './watch-source.js';

export type PresentedToken = Pick<WatchQuery, 'bucket' | 'selection'> & { readonly since: string };

/** `own`: there is no sign that the token is foreign. `unknown`: this cluster map cannot decide. */
export type IdentityVerdict = Exclude<ResetReason, 'expired'> | 'own' | 'unknown';

/** Returns undefined if the map has no identities yet, or none for this bucket. */
export function tokenIdentityFromMap(map: ClusterMap | undefined, bucketId: BucketId): TokenIdentity | undefined {
  const bucket = map?.lineage?.buckets[bucketId];
  return map?.lineage === undefined || bucket === undefined ? undefined : { cluster: map.lineage.cluster, bucket };
}

function verdictOfIdentity({ lineage }: ClusterMap, bucketId: BucketId, identity: TokenIdentity): IdentityVerdict {
  if (lineage === undefined) return 'unknown';
  if (lineage.cluster !== identity.cluster) return 'diverged';
  if (lineage.buckets[bucketId] === identity.bucket) return 'own';
  return lineage.removed.includes(identity.bucket) ? 'replaced' : 'unknown';
}

function verdictOfBucketId(map: ClusterMap, bucketId: BucketId, tokenBucketId: BucketId): IdentityVerdict {
  if (tokenBucketId === bucketId) return 'own';
  return removedBucketsOf(map).has(tokenBucketId) ? 'replaced' : 'unknown';
}

export class IdentityCheck {
  /** The request to the manager that is in flight, and the one that is queued behind it. */
  private fetchInFlight: Promise<unknown> = Promise.resolve();
  private queuedFetch: Promise<ClusterMap | undefined> | undefined;

  /** `fetchConfirmedMap` returns the manager's map as of a moment after the call, or undefined if no manager responds. */
  constructor(private readonly fetchConfirmedMap: () => Promise<ClusterMap | undefined>) {}

  verdictOf(map: ClusterMap, { bucket, selection, since }: PresentedToken): IdentityVerdict {
    const head = parseTokenHead(since);
    // A malformed token is handled later: the request refuses it or resets the watch.
    if (head === undefined) return 'own';
    const { identity, bucketId, shards } = head;
    let verdict =
      identity === undefined
        ? verdictOfBucketId(map, bucket.id, bucketId as BucketId)
        : verdictOfIdentity(map, bucket.id, identity);
    if (verdict === 'own' && !selection.isExact && bucket.ordered !== true && shards !== map.shards.length) {
      if (shards > map.shards.length) verdict = 'unknown';
      else if (shards < foundingShards(map).length) verdict = 'diverged';
    }
    return verdict;
  }

  /**
   * Judges an `unknown` token by the manager's map. Rejects with NO_LEADER, or with BUSY if this node's map is stale.
   */
  async resolveWithManager(presentedToken: PresentedToken): Promise<ResetReason> {
    const { id, name } = presentedToken.bucket;
    const map = await this.fetchMapShared();
    if (map === undefined) {
      throw new RingraftError(
        'NO_LEADER',
        'cannot verify the resume token, because the manager is not responding; retry with the same token',
      );
    }
    const verdict = findLiveBucket(map.buckets, name)?.id === id ? this.verdictOf(map, presentedToken) : 'own';
    if (verdict === 'own')
      throw new RingraftError(
        'BUSY',
        `this node has not received epoch ${map.epoch} of the cluster map yet; retry shortly`,
      );
    return verdict === 'unknown' ? 'diverged' : verdict;
  }

  /** Fetches the manager's map. All watchers that arrive while one fetch is in flight share the next fetch. */
  private fetchMapShared(): Promise<ClusterMap | undefined> {
    if (this.queuedFetch !== undefined) return this.queuedFetch;
    const queuedFetch = this.fetchInFlight.then(() => {
      this.queuedFetch = undefined;
      return this.fetchConfirmedMap();
    });
    this.queuedFetch = queuedFetch;
    this.fetchInFlight = queuedFetch.catch(() => {});
    return queuedFetch;
  }
}
