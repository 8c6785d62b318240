/**
 * Indexes the long polls for changes that wait at a leader, by shard and bucket. A shard's new changes are scanned once
 * for all requests, so a write does not cost more when other buckets are watched.
 *
 * Invariant: a request's bucket has no change in a shard between the request's revision and `knownRevisionOf`.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';

export type WaitingChangePoll = {
  readonly bucketId: BucketId;
  /** By shard, the revision up to which there was no change to report. */
  readonly checkedRevisions: Map<ShardId, number>;
};

type ShardPolls<Request> = {
  revision: number;
  /** Requests whose buckets have not changed up to `revision`. */
  readonly unchangedByBucket: Map<BucketId, Set<Request>>;
  /** Requests whose buckets have changed. They stay here until they are answered. */
  readonly changedRequests: Set<Request>;
};

export class ChangePollIndex<Request extends WaitingChangePoll> {
  private readonly shards = new Map<ShardId, ShardPolls<Request>>();

  constructor(private readonly store: Pick<StateMachine, 'revisionOf' | 'changedKeysSince'>) {}

  get shardIds(): readonly ShardId[] {
    return [...this.shards.keys()];
  }

  requestsOf(shardId: ShardId): readonly Request[] {
    const shard = this.shards.get(shardId);
    return shard === undefined
      ? []
      : [...shard.changedRequests, ...[...shard.unchangedByBucket.values()].flatMap((requests) => [...requests])];
  }

  /** Requires that the request has no change to report up to the newest revision of each of its shards. */
  add(request: Request): void {
    for (const shardId of request.checkedRevisions.keys()) {
      const revision = this.store.revisionOf(shardId);
      const shard: ShardPolls<Request> = this.shards.get(shardId) ?? {
        revision,
        unchangedByBucket: new Map(),
        changedRequests: new Set(),
      };
      this.shards.set(shardId, shard);
      shard.unchangedByBucket.set(
        request.bucketId,
        (shard.unchangedByBucket.get(request.bucketId) ?? new Set<Request>()).add(request),
      );
    }
  }

  remove(request: Request): void {
    for (const shardId of request.checkedRevisions.keys()) {
      const shard = this.shards.get(shardId);
      if (shard === undefined) continue;
      shard.changedRequests.delete(request);
      const bucketRequests = shard.unchangedByBucket.get(request.bucketId);
      if (bucketRequests?.delete(request) === true && bucketRequests.size === 0)
        shard.unchangedByBucket.delete(request.bucketId);
      if (shard.unchangedByBucket.size + shard.changedRequests.size === 0) this.shards.delete(shardId);
    }
  }

  knownRevisionOf(request: Request, shardId: ShardId): number {
    const checkedRevision = request.checkedRevisions.get(shardId) as number;
    const shard = this.shards.get(shardId);
    return shard?.unchangedByBucket.get(request.bucketId)?.has(request) === true
      ? Math.max(checkedRevision, shard.revision)
      : checkedRevision;
  }

  /** Called after the shard has applied entries. Returns the requests that may now have changes. */
  collectChangedRequests(shardId: ShardId): Iterable<Request> {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return [];
    const { unchangedByBucket, changedRequests, revision } = shard;
    const writtenBuckets = new Set<BucketId>();
    // This filter records the buckets but selects none, so no key is copied.
    const recordingFilter = {
      has(bucketId: BucketId): boolean {
        writtenBuckets.add(bucketId);
        return false;
      },
    };
    const isForgotten = this.store.changedKeysSince(shardId, revision, recordingFilter) === undefined;
    for (const bucketId of isForgotten ? [...unchangedByBucket.keys()] : writtenBuckets) {
      for (const request of unchangedByBucket.get(bucketId) ?? []) {
        request.checkedRevisions.set(shardId, this.knownRevisionOf(request, shardId));
        changedRequests.add(request);
      }
      unchangedByBucket.delete(bucketId);
    }
    shard.revision = this.store.revisionOf(shardId);
    return changedRequests;
  }
}
