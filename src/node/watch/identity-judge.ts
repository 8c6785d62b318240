/**
 * Decides whether a token is of this cluster and this bucket, before its revisions are looked at (`token-proof.ts`).
 *
 * Invariant: a node whose map may be too old to know the token's bucket or shards asks the manager before it says `diverged`.
 */
import { type BucketId, RingraftError } from '../../base/index.js';
import {
  type ClusterMap,
  foundingShards,
  liveBucket,
  type ResetReason,
  removedBucketsOf,
} from '../../protocol/wire/index.js';
import type { WatchQuestion } from './cursor.js';
import { headOf, type Identity } from './resume-token.js';

export type Presented = Pick<WatchQuestion, 'bucket' | 'selection'> & { readonly since: string };

/** `own`: nothing speaks against the token. `unknown`: this map does not tell. */
export type IdentityVerdict = Exclude<ResetReason, 'expired'> | 'own' | 'unknown';

/** undefined: the map has no identities yet, or not this bucket. */
export function identityIn(map: ClusterMap | undefined, bucketId: BucketId): Identity | undefined {
  const bucket = map?.lineage?.buckets[bucketId];
  return map?.lineage === undefined || bucket === undefined ? undefined : { cluster: map.lineage.cluster, bucket };
}

function verdictOfIdentity({ lineage }: ClusterMap, bucketId: BucketId, identity: Identity): IdentityVerdict {
  if (lineage === undefined) return 'unknown';
  if (lineage.cluster !== identity.cluster) return 'diverged';
  if (lineage.buckets[bucketId] === identity.bucket) return 'own';
  return lineage.removed.includes(identity.bucket) ? 'replaced' : 'unknown';
}

function verdictOfId(map: ClusterMap, bucketId: BucketId, given: BucketId): IdentityVerdict {
  if (given === bucketId) return 'own';
  return removedBucketsOf(map).has(given) ? 'replaced' : 'unknown';
}

export class IdentityJudge {
  /** The request to the manager that is under way, and the one that follows it. */
  private asking: Promise<unknown> = Promise.resolve();
  private next: Promise<ClusterMap | undefined> | undefined;

  /** `confirmedMap` gives the manager's map as of a moment after the call; undefined: no manager answers. */
  constructor(private readonly confirmedMap: () => Promise<ClusterMap | undefined>) {}

  verdictOf(map: ClusterMap, { bucket, selection, since }: Presented): IdentityVerdict {
    const head = headOf(since);
    // The request refuses such a text, or resets the watch.
    if (head === undefined) return 'own';
    const { identity, bucketId, shards } = head;
    let verdict =
      identity === undefined
        ? verdictOfId(map, bucket.id, bucketId as BucketId)
        : verdictOfIdentity(map, bucket.id, identity);
    if (verdict === 'own' && !selection.isExact && shards !== map.shards.length) {
      if (shards > map.shards.length) verdict = 'unknown';
      else if (shards < foundingShards(map).length) verdict = 'diverged';
    }
    // Without identities on either side the reset has no reason, as in release 0.2.
    return verdict === 'unknown' && identity === undefined && map.lineage === undefined ? 'own' : verdict;
  }

  /** For a token that is `unknown` here. Rejects with NO_LEADER, or with BUSY where this node's map is behind. */
  async askManager(presented: Presented): Promise<ResetReason> {
    const { id, name } = presented.bucket;
    const map = await this.nextMap();
    if (map === undefined) {
      throw new RingraftError('NO_LEADER', 'this node does not know the token, and the manager does not answer');
    }
    const verdict = liveBucket(map.buckets, name)?.id === id ? this.verdictOf(map, presented) : 'own';
    if (verdict === 'own') throw new RingraftError('BUSY', `this node has yet to hear of cluster map ${map.epoch}`);
    return verdict === 'unknown' ? 'diverged' : verdict;
  }

  /** All watchers that arrive during one request share the next. */
  private nextMap(): Promise<ClusterMap | undefined> {
    if (this.next !== undefined) return this.next;
    const next = this.asking.then(() => {
      this.next = undefined;
      return this.confirmedMap();
    });
    this.next = next;
    this.asking = next.catch(() => {});
    return next;
  }
}
