/** Which nodes a shard's leaderless copies belong on, by the map of now, and who stands in for one that is away. */
import {
  type BucketId,
  type Clock,
  type Feature,
  firstFeatureLevel,
  lowest,
  type NodeId,
  type ShardId,
  supports,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import type { ClusterMap, MapBucket, MapShard } from '../../../protocol/wire/index.js';
import { nothingShared, type SharedBuckets, type Sharing } from '../replicas/shared.js';
import { parcelPatienceMs } from './hybrid-clock.js';

/** What was written before is here by then, or refused. */
const latelyMs = 2 * parcelPatienceMs;

/** This node's copy of the cluster map. */
export type Maps = {
  readonly current: ClusterMap;
  shard(id: ShardId): MapShard | undefined;
  shardAt(ringPosition: number): ShardId;
  bucket(id: MapBucket['id']): MapBucket | undefined;
};

export class PreferenceList {
  private epoch = -1;
  /** Nodes in the order of the ring, by the places of their names on it. */
  private ring: readonly { readonly id: NodeId; readonly position: number }[] = [];
  private readonly replicas = new Map<ShardId, readonly NodeId[]>();
  private sharedBuckets = nothingShared;
  /** When this node heard that a bucket is shared. */
  private readonly heardMs = new Map<BucketId, number>();
  /** Something that is shared lately is not any more from then on. */
  private staleMs = Number.POSITIVE_INFINITY;

  constructor(
    private readonly maps: Maps,
    readonly nodeId: NodeId,
    private readonly clock: Pick<Clock, 'nowMs'>,
  ) {}

  private refresh(): void {
    const { current } = this.maps;
    if (current.epoch === this.epoch) return;
    this.epoch = current.epoch;
    this.replicas.clear();
    this.lookForShared(current.buckets);
    this.ring = current.nodes
      .map(({ id }) => ({ id, position: ringHash(Buffer.from(id)) }))
      .sort((one, other) => one.position - other.position || (one.id < other.id ? -1 : 1));
  }

  get shared(): SharedBuckets {
    this.refresh();
    if (this.staleMs < Number.POSITIVE_INFINITY && this.clock.nowMs() > this.staleMs)
      this.lookForShared(this.maps.current.buckets);
    return this.sharedBuckets;
  }

  private lookForShared(buckets: readonly MapBucket[]): void {
    const nowMs = this.clock.nowMs();
    const shared = new Map<BucketId, Sharing>();
    this.staleMs = Number.POSITIVE_INFINITY;
    for (const { id, merging, isRemoved } of buckets) {
      if (merging?.sharedSince === undefined || isRemoved) continue;
      const sinceMs = this.heardMs.get(id) ?? nowMs;
      this.heardMs.set(id, sinceMs);
      const isLate = nowMs >= sinceMs + latelyMs;
      if (!isLate) this.staleMs = Math.min(this.staleMs, sinceMs + latelyMs);
      shared.set(id, merging.sharedSince === merging.since ? 'always' : isLate ? 'later' : 'lately');
    }
    this.sharedBuckets = shared;
  }

  supports(feature: Feature): boolean {
    return supports(this.maps.current.level ?? firstFeatureLevel, feature);
  }

  /** The greatest quorum that a request may ask for. Replicas that a forced recovery has removed count as unreachable ones. */
  maxQuorumOf(shardId: ShardId): number {
    const { recovery, replication } = this.maps.current;
    return Math.max(this.replicasOf(shardId).length, recovery === undefined ? 0 : replication);
  }

  replicasOf(shardId: ShardId): readonly NodeId[] {
    this.refresh();
    let nodes = this.replicas.get(shardId);
    if (nodes === undefined) {
      nodes = this.maps.shard(shardId)?.replicas.map(({ nodeId }) => nodeId) ?? [];
      this.replicas.set(shardId, nodes);
    }
    return nodes;
  }

  shardOf({ key }: { readonly key: Buffer }): ShardId {
    return this.maps.shardAt(ringHash(key));
  }

  /**
   * Whether this node has had a replica of the shard since before there were leaderless buckets, in this data directory: then what is not
   * here was never written.
   */
  isNew(shardId: ShardId, firstEpoch: number): boolean {
    const { current } = this.maps;
    const epochs = current.buckets.flatMap(({ merging }) => (merging === undefined ? [] : [merging.since ?? 0]));
    const first = lowest(epochs);
    return this.isReplica(shardId) && firstEpoch < first && (this.maps.shard(shardId)?.epoch ?? first) <= first;
  }

  isReplica(shardId: ShardId, node = this.nodeId): boolean {
    return this.replicasOf(shardId).includes(node);
  }

  /** All other nodes, clockwise from the shard's arc: the first that is there stands in. */
  guestsFor(shardId: ShardId): readonly NodeId[] {
    this.refresh();
    const { ring } = this;
    const start = this.maps.shard(shardId)?.arcStart ?? 0;
    const first = Math.max(
      0,
      ring.findIndex(({ position }) => position >= start),
    );
    const clockwise = [...ring.slice(first), ...ring.slice(0, first)];
    return clockwise.map(({ id }) => id).filter((id) => !this.isReplica(shardId, id));
  }

  /** All nodes of the map but this one. */
  get others(): readonly NodeId[] {
    this.refresh();
    return this.ring.map(({ id }) => id).filter((id) => id !== this.nodeId);
  }
}
