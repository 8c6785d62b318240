/**
 * The shards into which this node has divided its leaderless data. The layout follows the splits of the cluster map
 * (`replica-splitter.ts`), so for a moment it may have fewer shards than the map, or than a peer.
 *
 * Invariants:
 * 1. A layout only ever gains shards, in the order of their ids. So the number of its shards identifies it within one
 *    history of the cluster map. After a forced recovery or a rollback of disks, a node of another history may have
 *    made as many splits at other positions. Its `digestAt` differs.
 * 2. The arcs are stored with the data, and do not depend on the map. Only the replicas of a shard come from the map.
 */
import { crc32 } from 'node:zlib';
import { ByteWriter, type ShardId } from '../../../base/index.js';
import { arcIndexAt, ringSize } from '../../../protocol/ring/index.js';
import {
  type ClusterMap,
  foundingShards,
  lastMovedEpochOf,
  leaderlessShards,
  type MapBucket,
  type MapShard,
} from '../../../protocol/wire/index.js';
import { recordReaderOf } from '../crdt/record-reader.js';

/** This node's copy of the cluster map. */
export type LeaderlessMapSource = { readonly current: ClusterMap; bucket(id: MapBucket['id']): MapBucket | undefined };

/** The shards that splits have created, in ring order. */
export type ChildShards = readonly Pick<MapShard, 'id' | 'arcStart'>[];

/** Empty if there are no halves. */
export function encodeChildShards(childShards: ChildShards): Buffer {
  const writer = new ByteWriter();
  for (const { id, arcStart } of childShards) {
    writer.varint(id);
    writer.varint(arcStart);
  }
  return writer.finish();
}

export function decodeChildShards(bytes: Buffer): ChildShards {
  const reader = recordReaderOf(bytes);
  const childShards: ChildShards[number][] = [];
  while (reader.hasMore) childShards.push({ id: reader.varint() as ShardId, arcStart: reader.varint() });
  return childShards;
}

const placementKeyOf = ({ replicas, formerReplicas, movedEpoch }: MapShard): string =>
  JSON.stringify([replicas.map(({ nodeId }) => nodeId).sort(), formerReplicas, movedEpoch]);

/** One layout, with the replicas of one map. It is immutable. */
export class LayoutArcs {
  /** The cluster map with these shards in place of its own. */
  readonly map: ClusterMap;
  /** In ring order. */
  readonly shards: readonly ShardId[];
  readonly foundingCount: number;
  /**
   * The last move that a coordinator with this layout knows of. It is 0 if the layout lacks a half that has moved apart
   * from the other one, since the coordinator would ask the wrong nodes for its keys.
   */
  readonly movedEpoch: number;
  private readonly arcStarts: readonly number[];
  private readonly indexByShard: ReadonlyMap<ShardId, number>;
  private readonly digests = new Map<number, number>();

  constructor(
    readonly source: ClusterMap,
    readonly childShards: ChildShards,
  ) {
    const foundingArcs = foundingShards(source);
    const allArcs = [...foundingArcs, ...childShards].sort((a, b) => a.arcStart - b.arcStart);
    const sourceShards = source.shards.toSorted((a, b) => a.arcStart - b.arcStart);
    const sourceStarts = sourceShards.map(({ arcStart }) => arcStart);
    // A map that is older than the layout lacks some halves. They are on the nodes of the shard that contains them.
    const shards = allArcs.map(({ id, arcStart }, index) => ({
      ...(sourceShards[arcIndexAt(sourceStarts, arcStart)] as MapShard),
      id,
      arcStart,
      arcEnd: allArcs[index + 1]?.arcStart ?? ringSize,
    }));
    this.map = { ...source, shards };
    this.shards = allArcs.map(({ id }) => id);
    this.foundingCount = foundingArcs.length;
    this.arcStarts = allArcs.map(({ arcStart }) => arcStart);
    this.indexByShard = new Map(allArcs.map(({ id }, index) => [id, index]));
    const isPlacedAsInSource = (shard: MapShard): boolean =>
      placementKeyOf(shard) === placementKeyOf(shards[arcIndexAt(this.arcStarts, shard.arcStart)] as MapShard);
    const lacksMovedHalf = shards.length < sourceShards.length && !sourceShards.every(isPlacedAsInSource);
    this.movedEpoch = lacksMovedHalf ? 0 : lastMovedEpochOf(source);
  }

  shard(id: ShardId): MapShard | undefined {
    return this.map.shards[this.indexByShard.get(id) ?? -1];
  }

  readonly shardAt = (ringPosition: number): ShardId =>
    this.shards[arcIndexAt(this.arcStarts, ringPosition)] as ShardId;

  /** A checksum of the splits that led to the layout of `shardCount` shards, which is this one or an earlier one. */
  digestAt(shardCount: number): number {
    let digest = this.digests.get(shardCount);
    if (digest === undefined) {
      digest = crc32(encodeChildShards(this.childShards.filter(({ id }) => id <= shardCount)));
      this.digests.set(shardCount, digest);
    }
    return digest;
  }

  /** The shards that cover the arc which `id` had in the layout of `shardCount` shards. The first is `id` itself. */
  descendantsOf(id: ShardId, shardCount: number): readonly ShardId[] {
    const startIndex = this.indexByShard.get(id);
    if (startIndex === undefined) return [];
    let end = startIndex + 1;
    while (end < this.shards.length && (this.shards[end] as ShardId) > Math.max(shardCount, id)) end++;
    return this.shards.slice(startIndex, end);
  }
}

export class LeaderlessLayout {
  private currentArcs: LayoutArcs;

  constructor(private readonly maps: LeaderlessMapSource) {
    this.currentArcs = new LayoutArcs(maps.current, []);
  }

  get arcs(): LayoutArcs {
    const { current } = this.maps;
    if (this.currentArcs.source !== current) this.currentArcs = new LayoutArcs(current, this.currentArcs.childShards);
    return this.currentArcs;
  }

  get current(): ClusterMap {
    return this.arcs.map;
  }

  get shardCount(): number {
    return this.currentArcs.shards.length;
  }

  get movedEpoch(): number {
    return this.arcs.movedEpoch;
  }

  get foundingCount(): number {
    return this.currentArcs.foundingCount;
  }

  digestAt(shardCount: number): number {
    return this.currentArcs.digestAt(shardCount);
  }

  shard(id: ShardId): MapShard | undefined {
    return this.arcs.shard(id);
  }

  shardAt(ringPosition: number): ShardId {
    return this.currentArcs.shardAt(ringPosition);
  }

  bucket(id: MapBucket['id']): MapBucket | undefined {
    return this.maps.bucket(id);
  }

  /** The layout that the cluster map calls for; undefined unless it has more shards than this one. */
  get nextLayout(): LayoutArcs | undefined {
    const { current } = this.maps;
    const shards = leaderlessShards(current);
    if (shards.length <= this.shardCount) return undefined;
    const childShards = shards.flatMap(({ id, arcStart, split }) => (split === undefined ? [] : { id, arcStart }));
    return new LayoutArcs(current, childShards);
  }

  setChildShards(childShards: ChildShards): void {
    this.currentArcs = new LayoutArcs(this.maps.current, childShards);
  }
}
