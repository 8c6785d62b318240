/** This node's current knowledge of shard placement and leaders, for routing the requests of its watchers. */
import type { NodeId, ShardId } from '../../../base/index.js';
import type { ClusterMap, MapBucket } from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { LocalMap } from '../map/local-map.js';

type RingShardLayout = { readonly shards: readonly ShardId[]; readonly shardAt: (ringPosition: number) => ShardId };

const shardIdsInRingOrder = ({ current }: LocalMap): readonly ShardId[] =>
  current.shards.toSorted((a, b) => a.arcStart - b.arcStart).map(({ id }) => id);

export class ShardLocations {
  private leaderListener: (shardId: ShardId) => void = () => {};
  /** Every watch request reads the layout. */
  private cachedLayout: (RingShardLayout & { readonly map: ClusterMap }) | undefined;

  constructor(
    private readonly localMap: LocalMap,
    private readonly groups: RaftGroups,
  ) {}

  /** Registers the callback for leader changes of the shards that have a local replica. */
  setLeaderListener(leaderListener: (shardId: ShardId) => void): void {
    this.leaderListener = leaderListener;
  }

  onLeader({ shardId }: RaftGroup): void {
    this.leaderListener(shardId);
  }

  get current(): ClusterMap {
    return this.localMap.current;
  }

  /** The data shards in ring order, without the system shard. */
  get shards(): readonly ShardId[] {
    return shardIdsInRingOrder(this.localMap);
  }

  readonly shardAt = (ringPosition: number): ShardId => this.localMap.shardAt(ringPosition);

  /** A snapshot of `shards` and `shardAt` that later splits do not affect. */
  get layout(): RingShardLayout {
    const { current } = this.localMap;
    if (this.cachedLayout?.map === current) return this.cachedLayout;
    const mapSnapshot = new LocalMap(current);
    const shardAt = (ringPosition: number): ShardId => mapSnapshot.shardAt(ringPosition);
    this.cachedLayout = { map: current, shards: shardIdsInRingOrder(mapSnapshot), shardAt };
    return this.cachedLayout;
  }

  /** `shards` and `shardAt` as they were at bootstrap, before any split. */
  get initialLayout(): RingShardLayout {
    const { localMap } = this;
    return {
      shards: shardIdsInRingOrder(localMap.founding),
      shardAt: (ringPosition) => localMap.founding.shardAt(ringPosition),
    };
  }

  /** Returns undefined if the shard has no local replica, or that replica knows no leader. */
  leaderOf(shardId: ShardId): NodeId | undefined {
    return this.groups.get(shardId)?.leaderNode;
  }

  replicasOf(shardId: ShardId): readonly NodeId[] {
    return this.localMap.shard(shardId)?.replicas.map(({ nodeId }) => nodeId) ?? [];
  }

  isRemoved({ id }: Pick<MapBucket, 'id'>): boolean {
    return this.localMap.removedBuckets.has(id);
  }

  isMirror({ id }: Pick<MapBucket, 'id'>): boolean {
    return this.localMap.bucket(id)?.mirror !== undefined;
  }
}
