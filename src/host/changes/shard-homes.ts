/** Where shards are and who leads them, as this node knows it at the moment: for the watchers it has. */
import type { NodeId, ShardId } from '../../base/index.js';
import { levelOf, type MapBucket } from '../../wire/index.js';
import type { Group } from '../groups/group.js';
import type { Groups } from '../groups/groups.js';
import type { LocalMap } from '../map/local-map.js';

export class ShardHomes {
  private tell: (shardId: ShardId) => void = () => {};

  constructor(
    private readonly maps: LocalMap,
    private readonly groups: Groups,
  ) {}

  /** Tells of every shard with a replica here that another node leads than before. */
  followLeaders(tell: (shardId: ShardId) => void): void {
    this.tell = tell;
  }

  onLeader({ shardId }: Group): void {
    this.tell(shardId);
  }

  /** The feature level in force. */
  get level(): number {
    return levelOf(this.maps.current);
  }

  /** Those of users' keys, in the order of the ring. */
  get shards(): readonly ShardId[] {
    return this.maps.current.shards.toSorted((one, other) => one.arcStart - other.arcStart).map(({ id }) => id);
  }

  readonly shardAt = (ringPosition: number): ShardId => this.maps.shardAt(ringPosition);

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
