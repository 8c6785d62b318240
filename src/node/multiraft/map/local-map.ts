/**
 * This node's copy of the cluster map, and what is looked up in it often.
 *
 * Invariants: 1. A copy is replaced whole, by one of a greater epoch only. 2. A newer copy has the shards of the older one, where they
 * were, but for what splits have cut off. The times that leases rest on are the same. 3. Buckets come, and are marked
 * as removed; none is ever missing in a newer copy, and none that was removed is back.
 */
import {
  type BucketId,
  type IdRanges,
  type NodeId,
  RingraftError,
  type ShardId,
  systemShardId,
} from '../../../base/index.js';
import { arcAt, ringSize } from '../../../protocol/ring/index.js';
import {
  type ClusterMap,
  foundingShards,
  gatesBucket,
  gatesBucketId,
  isAmong,
  type MapBucket,
  type MapShard,
  removedBucketsOf,
  shardsAtCount,
} from '../../../protocol/wire/index.js';
import type { Arc } from '../../../storage/state-machine/index.js';

/** Every shard, the system shard first. */
export const allShards = (map: ClusterMap): readonly MapShard[] => [map.system, ...map.shards];

export class LocalMap {
  private map: ClusterMap;
  private shards: ReadonlyMap<ShardId, MapShard>;
  private places: Places;
  private buckets: ReadonlyMap<BucketId, MapBucket>;
  private removed: IdRanges<BucketId>;
  private unsplit: LocalMap | undefined;

  constructor(map: ClusterMap) {
    this.map = map;
    this.shards = byId(map);
    this.places = placesOf(map);
    this.buckets = bucketsById(map);
    this.removed = removedBucketsOf(map);
  }

  get current(): ClusterMap {
    return this.map;
  }

  /** What log entries that are proposed now name. */
  get featureLevel(): number {
    return this.map.level ?? 0;
  }

  /** Whether the system shard keeps the map: before that, nothing is served. */
  get isFounded(): boolean {
    return this.map.epoch > 0;
  }

  /** Undefined: there is no such shard. */
  shard(id: ShardId): MapShard | undefined {
    return this.shards.get(id);
  }

  shardAt(ringPosition: number): ShardId {
    const { starts, ids } = this.places;
    return ids[arcAt(starts, ringPosition)] as ShardId;
  }

  /** Where a shard lies on the ring. Throws WRONG_SHARD: there is no such shard. */
  arcOf(id: ShardId): Arc {
    const arc = this.places.arcs.get(id);
    if (arc === undefined)
      throw new RingraftError('WRONG_SHARD', `the map of cluster ${this.map.cluster} has no shard ${id}`);
    return arc;
  }

  hasNode(id: NodeId): boolean {
    return this.map.nodes.some((node) => node.id === id);
  }

  get hasSplits(): boolean {
    return this.places.hasSplits;
  }

  /** Whether a split is under way. */
  get isSplitting(): boolean {
    return this.places.isSplitting;
  }

  /** The same map as if no shard had been split. */
  get founding(): LocalMap {
    if (!this.hasSplits) return this;
    this.unsplit ??= new LocalMap({ ...this.map, shards: foundingShards(this.map) });
    return this.unsplit;
  }

  /** The shards that were cut off this one since the cluster had so many, and off those, in the order of the ring. */
  halvesOf(id: ShardId, shardCount: number = id): readonly MapShard[] {
    if (!this.hasSplits || id === systemShardId) return [];
    const { starts, ids } = this.places;
    const halves: MapShard[] = [];
    for (let at = arcAt(starts, this.arcOf(id).start) + 1; at < ids.length; at++) {
      const next = this.shards.get(ids[at] as ShardId) as MapShard;
      if (isAmong(next, shardCount)) break;
      halves.push(next);
    }
    return halves;
  }

  /** Where the shard lay when it began. */
  firstArcOf(id: ShardId): Arc {
    const arc = this.arcOf(id);
    const last = this.halvesOf(id).at(-1);
    return last === undefined ? arc : { start: arc.start, end: last.arcEnd };
  }

  /** Undefined: there is none, or none any more. */
  bucket(id: BucketId): MapBucket | undefined {
    const bucket = this.buckets.get(id) ?? (id === gatesBucketId ? gatesBucket : undefined);
    return bucket?.isRemoved === false ? bucket : undefined;
  }

  /** Every bucket that was ever removed. */
  get removedBuckets(): IdRanges<BucketId> {
    return this.removed;
  }

  /** Why an operation on a bucket without an entry here is refused, asked for by somebody who has the map of `epoch`. */
  refusalOf(id: BucketId, epoch: number): { readonly code: 'BUSY' | 'NOT_FOUND'; readonly message: string } {
    const isKnown = this.buckets.has(id) || this.removed.has(id);
    if (epoch > this.map.epoch && !isKnown) {
      const message = `this node has map ${this.map.epoch} and will hear of map ${epoch}, which may have bucket ${id}`;
      return { code: 'BUSY', message };
    }
    const name = this.buckets.get(id)?.name;
    const message = name === undefined ? `the bucket with id ${id} was removed` : `bucket ${name} (${id}) was removed`;
    return { code: 'NOT_FOUND', message: isKnown ? message : `no bucket has id ${id}` };
  }

  /** Whether the map was newer. Throws CONFIG when it is one of another cluster, or places keys otherwise. */
  adopt(map: ClusterMap): boolean {
    // A node enters another generation only by a restart.
    if (map.epoch <= this.map.epoch || map.recovery?.atMs !== this.map.recovery?.atMs) return false;
    const places = placesOf(map);
    const isSame =
      map.cluster === this.map.cluster &&
      placingOf(placesOf({ ...map, shards: shardsAtCount(map, this.map.shards.length) })) === placingOf(this.places) &&
      this.keepsBuckets(map) &&
      JSON.stringify(timesOf(map)) === JSON.stringify(timesOf(this.map));
    if (!isSame) {
      const message = `cluster ${map.cluster} was begun with ${formOf(map)}; this node has ${formOf(this.map)}`;
      throw new RingraftError('CONFIG', message);
    }
    const known = this.map.buckets;
    this.map = map;
    this.places = places;
    this.unsplit = undefined;
    this.shards = byId(map);
    if (map.buckets !== known) {
      this.buckets = bucketsById(map);
      this.removed = removedBucketsOf(map);
    }
    return true;
  }

  private keepsBuckets(map: ClusterMap): boolean {
    if (map.buckets === this.map.buckets) return true;
    const next = bucketsById(map);
    const removed = removedBucketsOf(map);
    return (
      this.removed.without(removed).length === 0 &&
      [...this.buckets.keys()].every((id) => next.has(id) || removed.has(id))
    );
  }
}

export const arcOf = ({ id, arcStart, arcEnd }: MapShard): Arc =>
  id === systemShardId ? { start: 0, end: ringSize } : { start: arcStart, end: arcEnd };

/** Where shards lie by one map. Looked up for each operation, so it is made anew with each map alone. */
type Places = {
  /** Of the arcs that keys of users are on, in order, with the shards they belong to. */
  readonly starts: readonly number[];
  readonly ids: readonly ShardId[];
  /** Of every shard. */
  readonly arcs: ReadonlyMap<ShardId, Arc>;
  readonly hasSplits: boolean;
  readonly isSplitting: boolean;
};

function placesOf(map: ClusterMap): Places {
  const shards = map.shards.toSorted((one, other) => one.arcStart - other.arcStart);
  return {
    starts: shards.map(({ arcStart }) => arcStart),
    ids: shards.map(({ id }) => id),
    arcs: new Map(allShards(map).map((shard) => [shard.id, arcOf(shard)])),
    hasSplits: shards.some(({ split }) => split !== undefined),
    isSplitting: shards.some(({ isSplitting }) => isSplitting === true),
  };
}

const placingOf = ({ starts, ids }: Places): string => JSON.stringify([starts, ids]);

const timesOf = ({ raft }: ClusterMap): readonly number[] => [
  raft.electionTimeoutMs,
  raft.heartbeatIntervalMs,
  raft.voteHoldMs,
  raft.leaseMs,
];

const formOf = (map: ClusterMap): string =>
  `${map.shards.length} shards, the buckets ${map.buckets.map(({ name }) => name).join(', ')} and ` +
  `raft times of ${timesOf(map).join(', ')} ms`;

const bucketsById = (map: ClusterMap): ReadonlyMap<BucketId, MapBucket> =>
  new Map(map.buckets.map((bucket) => [bucket.id, bucket]));

const byId = (map: ClusterMap): ReadonlyMap<ShardId, MapShard> =>
  new Map(allShards(map).map((shard) => [shard.id, shard]));

/** Whether the map places, or still tolerates, a replica of the shard on the node. */
export const isPlacedOn = ({ replicas, leaving }: MapShard, node: NodeId): boolean =>
  leaving.includes(node) || replicas.some(({ nodeId }) => nodeId === node);

/** Follows the map, as if no shard were ever split. */
export const foundingView = (maps: LocalMap): Pick<LocalMap, 'current' | 'shard' | 'shardAt' | 'bucket'> => ({
  get current() {
    return maps.founding.current;
  },
  shard: (id) => maps.founding.shard(id),
  shardAt: (ringPosition) => maps.founding.shardAt(ringPosition),
  bucket: (id) => maps.bucket(id),
});
