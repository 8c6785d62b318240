/** This node's current knowledge of shard placement and leaders, for routing the requests of its watchers. */
import type { NodeId, ShardId } from '../../../base/index.js';
import { type ClusterMap, levelOf, type MapBucket } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { LocalMap } from '../map/local-map.js';

type Layout = { readonly shards: readonly ShardId[]; readonly shardAt: (ringPosition: number) => ShardId };

const idsIn = ({ current }: LocalMap): readonly ShardId[] =>
  current.shards.toSorted((one, other) => one.arcStart - other.arcStart).map(({ id }) => id);

export class ShardLocations {
  private tell: (shardId: ShardId) => void = () => {};

  constructor(
    private readonly maps: LocalMap,
    private readonly groups: RaftGroups,
  ) {}

  /** Registers the callback for leader changes of the shards that have a local replica. */
  followLeaders(tell: (shardId: ShardId) => void): void {
    this.tell = tell;
  }

  onLeader({ shardId }: Group): void {
    this.tell(shardId);
  }

  get current(): ClusterMap {
    return this.maps.current;
  }

  /** The active feature level. */
  get level(): number {
    return levelOf(this.maps.current);
  }

  /** The data shards in ring order, without the system shard. */
  get shards(): readonly ShardId[] {
    return idsIn(this.maps);
  }

  readonly shardAt = (ringPosition: number): ShardId => this.maps.shardAt(ringPosition);

  /** A snapshot of `shards` and `shardAt` that later splits do not affect. */
  get layout(): Layout {
    const fixed = new LocalMap(this.maps.current);
    return { shards: idsIn(fixed), shardAt: (ringPosition) => fixed.shardAt(ringPosition) };
  }

  /** `shards` and `shardAt` as they were at bootstrap, before any split. */
  get founding(): Layout {
    const { maps } = this;
    return { shards: idsIn(maps.founding), shardAt: (ringPosition) => maps.founding.shardAt(ringPosition) };
  }

  /** Returns undefined if the shard has no local replica, or that replica knows no leader. */
  leaderOf(shardId: ShardId): NodeId | undefined {
    return this.groups.get(shardId)?.leaderNode;
  }

  replicasOf(shardId: ShardId): readonly NodeId[] {
    return this.maps.shard(shardId)?.replicas.map(({ nodeId }) => nodeId) ?? [];
  }

  isRemoved({ id }: Pick<MapBucket, 'id'>): boolean {
    return this.maps.removedBuckets.has(id);
  }

  follows({ id }: Pick<MapBucket, 'id'>): boolean {
    return this.maps.bucket(id)?.mirror !== undefined;
  }
}
