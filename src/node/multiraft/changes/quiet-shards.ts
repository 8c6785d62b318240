/**
 * Indexes the long polls for changes that wait at a leader, by shard and bucket. A shard's new changes are scanned once
 * for all requests, so a write does not cost more when other buckets are watched.
 *
 * Invariant: a request's bucket has no change in a shard between the request's revision and `knownOf`.
 */
import type { BucketId, ShardId } from '../../../base/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';

export type WaitingRequest = {
  readonly bucketId: BucketId;
  /** By shard, the revision up to which there was no change to report. */
  readonly looked: Map<ShardId, number>;
};

type Shard<Request> = {
  revision: number;
  /** Requests whose buckets have not changed up to `revision`. */
  readonly quiet: Map<BucketId, Set<Request>>;
  /** Requests whose buckets have changed. They stay here until they are answered. */
  readonly changed: Set<Request>;
};

export class QuietShards<Request extends WaitingRequest> {
  private readonly shards = new Map<ShardId, Shard<Request>>();

  constructor(private readonly store: Pick<StateMachine, 'revisionOf' | 'changedKeysSince'>) {}

  get shardIds(): readonly ShardId[] {
    return [...this.shards.keys()];
  }

  requestsOf(shardId: ShardId): readonly Request[] {
    const shard = this.shards.get(shardId);
    return shard === undefined ? [] : [...shard.changed, ...[...shard.quiet.values()].flatMap((some) => [...some])];
  }

  /** Requires that the request has no change to report up to the newest revision of each of its shards. */
  add(request: Request): void {
    for (const shardId of request.looked.keys()) {
      const revision = this.store.revisionOf(shardId);
      const shard: Shard<Request> = this.shards.get(shardId) ?? { revision, quiet: new Map(), changed: new Set() };
      this.shards.set(shardId, shard);
      shard.quiet.set(request.bucketId, (shard.quiet.get(request.bucketId) ?? new Set<Request>()).add(request));
    }
  }

  remove(request: Request): void {
    for (const shardId of request.looked.keys()) {
      const shard = this.shards.get(shardId);
      if (shard === undefined) continue;
      shard.changed.delete(request);
      const others = shard.quiet.get(request.bucketId);
      if (others?.delete(request) === true && others.size === 0) shard.quiet.delete(request.bucketId);
      if (shard.quiet.size + shard.changed.size === 0) this.shards.delete(shardId);
    }
  }

  knownOf(request: Request, shardId: ShardId): number {
    const looked = request.looked.get(shardId) as number;
    const shard = this.shards.get(shardId);
    return shard?.quiet.get(request.bucketId)?.has(request) === true ? Math.max(looked, shard.revision) : looked;
  }

  /** Called after the shard has applied entries. Returns the requests that may now have changes. */
  advance(shardId: ShardId): Iterable<Request> {
    const shard = this.shards.get(shardId);
    if (shard === undefined) return [];
    const { quiet, changed, revision } = shard;
    const written = new Set<BucketId>();
    // This filter records the buckets but selects none, so no key is copied.
    const noting = {
      has(bucketId: BucketId): boolean {
        written.add(bucketId);
        return false;
      },
    };
    const isForgotten = this.store.changedKeysSince(shardId, revision, noting) === undefined;
    for (const bucketId of isForgotten ? [...quiet.keys()] : written) {
      for (const request of quiet.get(bucketId) ?? []) {
        request.looked.set(shardId, this.knownOf(request, shardId));
        changed.add(request);
      }
      quiet.delete(bucketId);
    }
    shard.revision = this.store.revisionOf(shardId);
    return changed;
  }
}
