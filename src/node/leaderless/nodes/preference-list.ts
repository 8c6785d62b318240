/**
 * The preference list of a shard: its replicas according to the current cluster map, followed by the fallback nodes for
 * a sloppy quorum.
 */
import { type BucketId, type Clock, lowest, type NodeId, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import { type ClusterMap, LeaderlessPlacement, type MapBucket, type MapShard } from '../../../protocol/wire/index.js';
import { noSharedBuckets, type SharedBuckets, type Sharing } from '../replicas/shared-buckets.js';
import { maxUpdateAgeMs } from './hybrid-clock.js';
import type { PlacementFence } from './placement-fence.js';

/** This long after a second site began to write a bucket, every write from before has arrived or will be rejected. */
const sharingTransitionMs = 2 * maxUpdateAgeMs;

/** This node's copy of the cluster map, with the shards of its own layout. */
export type LayoutMaps = {
  readonly current: ClusterMap;
  readonly shardCount: number;
  readonly movedEpoch: number;
  shard(id: ShardId): MapShard | undefined;
  shardAt(ringPosition: number): ShardId;
  bucket(id: MapBucket['id']): MapBucket | undefined;
};

export class PreferenceList {
  private map: ClusterMap | undefined;
  /** The nodes in ring order, by the hashes of their ids. */
  private ring: readonly { readonly id: NodeId; readonly position: number }[] = [];
  private readonly placements = new Map<ShardId, LeaderlessPlacement>();
  private readonly formerHolders = new Map<ShardId, readonly NodeId[]>();
  private sharedBuckets = noSharedBuckets;
  /** When this node learned that each bucket is shared. */
  private readonly sharedSinceMs = new Map<BucketId, number>();
  /**
   * When the `Sharing` of a bucket next changes from `lately` to `later`, so that `sharedBuckets` must be recomputed.
   */
  private recomputeAtMs = Number.POSITIVE_INFINITY;

  constructor(
    private readonly maps: LayoutMaps,
    readonly nodeId: NodeId,
    private readonly clock: Pick<Clock, 'nowMs'>,
    private readonly fence: Pick<PlacementFence, 'isFormerReplica'>,
    private readonly isUnreachable: (node: NodeId) => boolean,
  ) {}

  private refreshIfMapChanged(): void {
    const { current } = this.maps;
    if (current === this.map) return;
    this.map = current;
    this.placements.clear();
    this.formerHolders.clear();
    this.computeSharedBuckets(current.buckets);
    this.ring = current.nodes
      .map(({ id }) => ({ id, position: ringHash(Buffer.from(id)) }))
      .sort((a, b) => a.position - b.position || (a.id < b.id ? -1 : 1));
  }

  get shared(): SharedBuckets {
    this.refreshIfMapChanged();
    if (this.recomputeAtMs < Number.POSITIVE_INFINITY && this.clock.nowMs() > this.recomputeAtMs)
      this.computeSharedBuckets(this.maps.current.buckets);
    return this.sharedBuckets;
  }

  private computeSharedBuckets(buckets: readonly MapBucket[]): void {
    const nowMs = this.clock.nowMs();
    const shared = new Map<BucketId, Sharing>();
    this.recomputeAtMs = Number.POSITIVE_INFINITY;
    for (const { id, merging, isRemoved } of buckets) {
      if (merging?.sharedSince === undefined || isRemoved) continue;
      const sinceMs = this.sharedSinceMs.get(id) ?? nowMs;
      this.sharedSinceMs.set(id, sinceMs);
      const isTransitionOver = nowMs >= sinceMs + sharingTransitionMs;
      if (!isTransitionOver) this.recomputeAtMs = Math.min(this.recomputeAtMs, sinceMs + sharingTransitionMs);
      shared.set(id, merging.sharedSince === merging.since ? 'always' : isTransitionOver ? 'later' : 'lately');
    }
    this.sharedBuckets = shared;
  }

  /** Identifies the node's layout. */
  get shardCount(): number {
    return this.maps.shardCount;
  }

  /** The epoch of the last move in the current placements. A node whose fence is higher counts for no quorum. */
  get movedEpoch(): number {
    return this.maps.movedEpoch;
  }

  /**
   * The largest quorum that a request may specify. Replicas that a forced recovery has removed count as unreachable
   * ones.
   */
  maxQuorumOf(shardId: ShardId): number {
    const { recovery, replication } = this.maps.current;
    return Math.max(this.replicasOf(shardId).length, recovery === undefined ? 0 : replication);
  }

  /** The N in W + R > N. */
  replicaCountOf(shardId: ShardId, placement = this.placementOf(shardId)): number {
    return Math.max(this.maxQuorumOf(shardId), placement.size);
  }

  placementOf(shardId: ShardId): LeaderlessPlacement {
    this.refreshIfMapChanged();
    let placement = this.placements.get(shardId);
    if (placement === undefined) {
      placement = new LeaderlessPlacement(
        this.maps.shard(shardId) ?? { replicas: [] },
        this.maps.current.nodes,
        this.isUnreachable,
      );
      this.placements.set(shardId, placement);
    }
    return placement;
  }

  replicasOf(shardId: ShardId): readonly NodeId[] {
    return this.placementOf(shardId).replicas;
  }

  /** Whether this node is a replica of the shard, or a former replica that still counts towards its quorums. */
  isHolder(shardId: ShardId): boolean {
    return this.placementOf(shardId).holders.includes(this.nodeId) || this.fence.isFormerReplica(shardId);
  }

  shardOf({ key }: { readonly key: Buffer }): ShardId {
    return this.maps.shardAt(ringHash(key));
  }

  /**
   * Whether this data directory has held a replica of the shard since before the first leaderless bucket was created.
   * If so, an empty replica starts out complete.
   */
  startsComplete(shardId: ShardId, firstEpoch: number): boolean {
    const { current } = this.maps;
    const epochs = current.buckets.flatMap(({ merging }) => (merging === undefined ? [] : [merging.since ?? 0]));
    const firstBucketEpoch = lowest(epochs);
    if (this.lateSplitAncestorOf(shardId) !== undefined) return false;
    return (
      this.isReplica(shardId) &&
      firstEpoch < firstBucketEpoch &&
      (this.maps.shard(shardId)?.epoch ?? firstBucketEpoch) <= firstBucketEpoch
    );
  }

  /**
   * The shard of the bootstrap that kept this shard's leaderless data, if a map of format 14 or lower split it. The
   * half may have moved meanwhile, so that none of its replicas has the data.
   */
  private lateSplitAncestorOf(shardId: ShardId): MapShard | undefined {
    const { lateSplitEpoch: epoch, buckets } = this.maps.current;
    if (epoch === undefined || !buckets.some(({ merging }) => merging && (merging.since ?? 0) < epoch))
      return undefined;
    let [shard, isLateSplit] = [this.maps.shard(shardId), false];
    while (shard?.split !== undefined) {
      isLateSplit ||= shard.split.epoch < epoch;
      shard = this.maps.shard(shard.split.from);
    }
    return isLateSplit ? shard : undefined;
  }

  /** The other nodes that are not replicas of the shard, and may hold its data from before a move or a late split. */
  formerHoldersOf(shardId: ShardId): readonly NodeId[] {
    this.refreshIfMapChanged();
    let nodes = this.formerHolders.get(shardId);
    if (nodes === undefined) {
      const { replicas = [], leaving = [] } = this.lateSplitAncestorOf(shardId) ?? {};
      const { formerReplicas } = this.placementOf(shardId);
      const holders = new Set([...formerReplicas, ...replicas.map(({ nodeId }) => nodeId), ...leaving]);
      nodes = [...holders].filter((node) => node !== this.nodeId && !this.isReplica(shardId, node));
      this.formerHolders.set(shardId, nodes);
    }
    return nodes;
  }

  isReplica(shardId: ShardId, node = this.nodeId): boolean {
    return this.replicasOf(shardId).includes(node);
  }

  /**
   * The fallback nodes of a shard: all nodes that are not its replicas, clockwise from its arc. The first reachable one
   * stands in for an unreachable replica.
   */
  fallbacksFor(shardId: ShardId): readonly NodeId[] {
    this.refreshIfMapChanged();
    const { ring } = this;
    const start = this.maps.shard(shardId)?.arcStart ?? 0;
    const startIndex = Math.max(
      0,
      ring.findIndex(({ position }) => position >= start),
    );
    const clockwise = [...ring.slice(startIndex), ...ring.slice(0, startIndex)];
    return clockwise.map(({ id }) => id).filter((id) => !this.isReplica(shardId, id));
  }

  /** All nodes of the cluster map except this one, in ring order. */
  get otherNodes(): readonly NodeId[] {
    this.refreshIfMapChanged();
    return this.ring.map(({ id }) => id).filter((id) => id !== this.nodeId);
  }
}
