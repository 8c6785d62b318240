/**
 * This node's copy of the cluster map, with indexes for frequent lookups.
 *
 * Invariants:
 * 1. The copy is replaced as a whole, and only by a map with a greater epoch.
 * 2. A newer map has all shards of the older one with the same ranges, except for what splits have cut off. The Raft
 *    timeouts, on which leader leases depend, are the same.
 * 3. Buckets are added or marked as removed. A newer map never omits a bucket or brings back a removed one.
 * 4. A map of another cluster with the same name is never adopted, whatever its epoch.
 */
import {
  type BucketId,
  type IdRanges,
  lowestServedLevel,
  type NodeId,
  RingraftError,
  type ShardId,
  systemShardId,
} from '../../../base/index.js';
import { arcIndexAt, ringSize } from '../../../protocol/ring/index.js';
import {
  allShards,
  type ClusterMap,
  clusterIdOf,
  existedAtShardCount,
  featureLevelOf,
  foundingShards,
  gatesBucket,
  gatesBucketId,
  isForeignMap,
  type MapBucket,
  type MapShard,
  removedBucketsOf,
  shardsAtCount,
} from '../../../protocol/wire/index.js';
import type { Arc } from '../../../storage/state-machine/index.js';

export class LocalMap {
  private map: ClusterMap;
  private shards: ReadonlyMap<ShardId, MapShard>;
  private ringIndex: ShardRingIndex;
  private buckets: ReadonlyMap<BucketId, MapBucket>;
  private removedBucketIds: IdRanges<BucketId>;
  private foundingMap: LocalMap | undefined;

  /** `recordedClusterId` is the data directory's cluster id, which outlives a saved map. */
  constructor(
    map: ClusterMap,
    private readonly recordedClusterId?: string,
  ) {
    this.map = map;
    this.shards = shardsById(map);
    this.ringIndex = buildRingIndex(map);
    this.buckets = bucketsById(map);
    this.removedBucketIds = removedBucketsOf(map);
  }

  get current(): ClusterMap {
    return this.map;
  }

  get clusterId(): string | undefined {
    return this.recordedClusterId ?? clusterIdOf(this.map);
  }

  isFromOtherCluster(map: ClusterMap): boolean {
    return isForeignMap(map, this.clusterId);
  }

  /** The feature level stamped on newly proposed log entries. After the upgrade barrier it is ahead of the map's. */
  get featureLevel(): number {
    return Math.max(featureLevelOf(this.map), lowestServedLevel);
  }

  /** Whether the cluster is bootstrapped, so that the system shard stores the map. Nothing is served before that. */
  get isFounded(): boolean {
    return this.map.epoch > 0;
  }

  shard(id: ShardId): MapShard | undefined {
    return this.shards.get(id);
  }

  shardAt(ringPosition: number): ShardId {
    const { starts, ids } = this.ringIndex;
    return ids[arcIndexAt(starts, ringPosition)] as ShardId;
  }

  /** The shard's range on the ring. Throws WRONG_SHARD if there is no such shard. */
  arcOf(id: ShardId): Arc {
    const arc = this.ringIndex.arcs.get(id);
    if (arc === undefined)
      throw new RingraftError('WRONG_SHARD', `the map of cluster ${this.map.cluster} has no shard ${id}`);
    return arc;
  }

  hasNode(id: NodeId): boolean {
    return this.map.nodes.some((node) => node.id === id);
  }

  get hasSplits(): boolean {
    return this.ringIndex.hasSplits;
  }

  /** Whether a split is in progress. */
  get isSplitting(): boolean {
    return this.ringIndex.isSplitting;
  }

  /** This map with the shards as they were at bootstrap, before any split. */
  get founding(): LocalMap {
    if (!this.hasSplits) return this;
    this.foundingMap ??= new LocalMap({ ...this.map, shards: foundingShards(this.map) });
    return this.foundingMap;
  }

  /**
   * The shards split off this one, directly or indirectly, since the cluster had `shardCount` shards. They are in ring
   * order.
   */
  childShardsOf(id: ShardId, shardCount: number = id): readonly MapShard[] {
    if (!this.hasSplits || id === systemShardId) return [];
    const { starts, ids } = this.ringIndex;
    const childShards: MapShard[] = [];
    for (let position = arcIndexAt(starts, this.arcOf(id).start) + 1; position < ids.length; position++) {
      const shard = this.shards.get(ids[position] as ShardId) as MapShard;
      if (existedAtShardCount(shard, shardCount)) break;
      childShards.push(shard);
    }
    return childShards;
  }

  /** The shard's range when it was created. */
  originalArcOf(id: ShardId): Arc {
    const arc = this.arcOf(id);
    const lastChild = this.childShardsOf(id).at(-1);
    return lastChild === undefined ? arc : { start: arc.start, end: lastChild.arcEnd };
  }

  /** Returns undefined if the bucket does not exist or was removed. */
  bucket(id: BucketId): MapBucket | undefined {
    const bucket = this.buckets.get(id) ?? (id === gatesBucketId ? gatesBucket : undefined);
    return bucket?.isRemoved === false ? bucket : undefined;
  }

  /** Every bucket that was ever removed. */
  get removedBuckets(): IdRanges<BucketId> {
    return this.removedBucketIds;
  }

  /** The error for an operation on a bucket that `bucket` does not find. `epoch` is that of the client's map. */
  missingBucketError(id: BucketId, epoch: number): { readonly code: 'BUSY' | 'NOT_FOUND'; readonly message: string } {
    const isKnown = this.buckets.has(id) || this.removedBucketIds.has(id);
    if (epoch > this.map.epoch && !isKnown) {
      const message = `this node does not know bucket ${id} yet: its cluster map has epoch ${this.map.epoch}, and the client's has ${epoch}; retry shortly`;
      return { code: 'BUSY', message };
    }
    const name = this.buckets.get(id)?.name;
    const message = name === undefined ? `the bucket with id ${id} was removed` : `bucket ${name} (${id}) was removed`;
    return { code: 'NOT_FOUND', message: isKnown ? message : `no bucket has id ${id}` };
  }

  /**
   * Adopts the map if it is newer, and returns whether it did. Throws CONFIG if it has another cluster name or places
   * keys differently.
   */
  adopt(map: ClusterMap): boolean {
    if (this.isFromOtherCluster(map)) return false;
    // A map from another forced recovery than the current map's is ignored. A node adopts it only by restarting.
    if (map.epoch <= this.map.epoch || map.recovery?.atMs !== this.map.recovery?.atMs) return false;
    const ringIndex = buildRingIndex(map);
    const conflict = this.conflictWith(map);
    if (conflict !== undefined) {
      const advice =
        "Check the node's cluster name and data directory, and use the settings of the cluster's bootstrap.";
      const message = `this node does not match cluster ${map.cluster}: ${conflict}. ${advice}`;
      throw new RingraftError('CONFIG', message);
    }
    const previousBuckets = this.map.buckets;
    this.map = map;
    this.ringIndex = ringIndex;
    this.foundingMap = undefined;
    this.shards = shardsById(map);
    if (map.buckets !== previousBuckets) {
      this.buckets = bucketsById(map);
      this.removedBucketIds = removedBucketsOf(map);
    }
    return true;
  }

  /** Describes the first difference that shows that `map` is not a later map of this node's cluster. */
  private conflictWith(map: ClusterMap): string | undefined {
    const ownMap = this.map;
    if (map.cluster !== ownMap.cluster) return `the node belongs to cluster ${ownMap.cluster}`;
    if (
      ringFingerprint(buildRingIndex({ ...map, shards: shardsAtCount(map, ownMap.shards.length) })) !==
      ringFingerprint(this.ringIndex)
    ) {
      return map.shards.length === ownMap.shards.length
        ? 'its shards own other ranges of the ring'
        : `the number of shards is ${ownMap.shards.length} on the node and ${map.shards.length} in the cluster`;
    }
    if (!this.hasAllKnownBuckets(map))
      return 'the node knows buckets, or removals of buckets, that the cluster does not';
    const differingTiming = raftTimings.find((name) => map.raft[name] !== ownMap.raft[name]);
    return (
      differingTiming &&
      `raft.${differingTiming} is ${ownMap.raft[differingTiming]} on the node and ${map.raft[differingTiming]} in the cluster`
    );
  }

  private hasAllKnownBuckets(map: ClusterMap): boolean {
    if (map.buckets === this.map.buckets) return true;
    const newBuckets = bucketsById(map);
    const removedBucketIds = removedBucketsOf(map);
    return (
      this.removedBucketIds.without(removedBucketIds).length === 0 &&
      [...this.buckets.keys()].every((id) => newBuckets.has(id) || removedBucketIds.has(id))
    );
  }
}

export const arcOf = ({ id, arcStart, arcEnd }: MapShard): Arc =>
  id === systemShardId ? { start: 0, end: ringSize } : { start: arcStart, end: arcEnd };

/** The shard ranges of one map. Every operation looks them up, so they are computed once per map. */
type ShardRingIndex = {
  /** The start positions of the data shards' ranges, in ascending order. `ids` holds the corresponding shards. */
  readonly starts: readonly number[];
  readonly ids: readonly ShardId[];
  /** The range of every shard, including the system shard. */
  readonly arcs: ReadonlyMap<ShardId, Arc>;
  readonly hasSplits: boolean;
  readonly isSplitting: boolean;
};

function buildRingIndex(map: ClusterMap): ShardRingIndex {
  const shards = map.shards.toSorted((a, b) => a.arcStart - b.arcStart);
  return {
    starts: shards.map(({ arcStart }) => arcStart),
    ids: shards.map(({ id }) => id),
    arcs: new Map(allShards(map).map((shard) => [shard.id, arcOf(shard)])),
    hasSplits: shards.some(({ split }) => split !== undefined),
    isSplitting: shards.some(({ isSplitting }) => isSplitting === true),
  };
}

const ringFingerprint = ({ starts, ids }: ShardRingIndex): string => JSON.stringify([starts, ids]);

const raftTimings = ['electionTimeoutMs', 'heartbeatIntervalMs', 'voteHoldMs', 'leaseMs'] as const;

const bucketsById = (map: ClusterMap): ReadonlyMap<BucketId, MapBucket> =>
  new Map(map.buckets.map((bucket) => [bucket.id, bucket]));

const shardsById = (map: ClusterMap): ReadonlyMap<ShardId, MapShard> =>
  new Map(allShards(map).map((shard) => [shard.id, shard]));

/**
 * Whether the map places a replica of the shard on the node, or still allows one there while it is being moved away.
 */
export const isPlacedOn = ({ replicas, leaving }: MapShard, node: NodeId): boolean =>
  leaving.includes(node) || replicas.some(({ nodeId }) => nodeId === node);
