/** Where shards are and who leads them, as this node knows it at the moment: for the watchers it has. */
import type { NodeId, ShardId } from '../../../base/index.js';
import { type ClusterMap, levelOf, type MapBucket } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { LocalMap } from '../map/local-map.js';

type Layout = { readonly shards: readonly ShardId[]; readonly shardAt: (ringPosition: number) => ShardId };

const idsIn = ({ current }: LocalMap): readonly ShardId[] =>
  current.shards.toSorted((one, other) => one.arcStart - other.arcStart).map(({ id }) => id);

export class ShardHomes {
  private tell: (shardId: ShardId) => void = () => {};

  constructor(
    private readonly maps: LocalMap,
    private readonly groups: RaftGroups,
  ) {}

  /** Tells of every shard with a replica here that another node leads than before. */
  followLeaders(tell: (shardId: ShardId) => void): void {
    this.tell = tell;
  }

  onLeader({ shardId }: Group): void {
    this.tell(shardId);
  }

  get current(): ClusterMap {
    return this.maps.current;
  }

  /** The feature level in force. */
  get level(): number {
    return levelOf(this.maps.current);
  }

  /** Those of users' keys, in the order of the ring. */
  get shards(): readonly ShardId[] {
    return idsIn(this.maps);
  }

  readonly shardAt = (ringPosition: number): ShardId => this.maps.shardAt(ringPosition);

  /** The same two as they are at this moment, whatever is split later. */
  get layout(): Layout {
    const fixed = new LocalMap(this.maps.current);
    return { shards: idsIn(fixed), shardAt: (ringPosition) => fixed.shardAt(ringPosition) };
  }

  /** The same before any split. */
  get founding(): Layout {
    const { maps } = this;
    return { shards: idsIn(maps.founding), shardAt: (ringPosition) => maps.founding.shardAt(ringPosition) };
  }

  /** undefined: no replica of it is here, or it knows of no leader. */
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
