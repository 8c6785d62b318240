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
import type { ShardId } from '../../../base/index.js';
import { arcAt, ringSize } from '../../../protocol/ring/index.js';
import {
  type ClusterMap,
  foundingShards,
  leaderlessShards,
  type MapBucket,
  type MapShard,
} from '../../../protocol/wire/index.js';
import { ByteReader, ByteWriter } from '../crdt/bytes.js';

/** This node's copy of the cluster map. */
export type MapSource = { readonly current: ClusterMap; bucket(id: MapBucket['id']): MapBucket | undefined };

/** The shards that splits have created, in ring order. */
export type Halves = readonly Pick<MapShard, 'id' | 'arcStart'>[];

/** Empty if there are no halves. */
export function encodeHalves(halves: Halves): Buffer {
  const writer = new ByteWriter();
  for (const { id, arcStart } of halves) {
    writer.count(id);
    writer.count(arcStart);
  }
  return writer.finish();
}

export function decodeHalves(bytes: Buffer): Halves {
  const reader = new ByteReader(bytes);
  const halves: Halves[number][] = [];
  while (reader.hasMore) halves.push({ id: reader.count() as ShardId, arcStart: reader.count() });
  return halves;
}

/** One layout, with the replicas of one map. It is immutable. */
export class Arcs {
  /** The cluster map with these shards in place of its own. */
  readonly map: ClusterMap;
  /** In ring order. */
  readonly shards: readonly ShardId[];
  readonly foundingCount: number;
  private readonly starts: readonly number[];
  private readonly indexes: ReadonlyMap<ShardId, number>;
  private readonly digests = new Map<number, number>();

  constructor(
    readonly source: ClusterMap,
    readonly halves: Halves,
  ) {
    const founding = foundingShards(source);
    const all = [...founding, ...halves].sort((one, other) => one.arcStart - other.arcStart);
    const known = source.shards.toSorted((one, other) => one.arcStart - other.arcStart);
    const knownStarts = known.map(({ arcStart }) => arcStart);
    // A map that is older than the layout lacks some halves. They are on the nodes of the shard that contains them.
    const shards = all.map(({ id, arcStart }, at) => ({
      ...(known[arcAt(knownStarts, arcStart)] as MapShard),
      id,
      arcStart,
      arcEnd: all[at + 1]?.arcStart ?? ringSize,
    }));
    this.map = { ...source, shards };
    this.shards = all.map(({ id }) => id);
    this.foundingCount = founding.length;
    this.starts = all.map(({ arcStart }) => arcStart);
    this.indexes = new Map(all.map(({ id }, at) => [id, at]));
  }

  shard(id: ShardId): MapShard | undefined {
    return this.map.shards[this.indexes.get(id) ?? -1];
  }

  readonly shardAt = (ringPosition: number): ShardId => this.shards[arcAt(this.starts, ringPosition)] as ShardId;

  /** A checksum of the splits that led to the layout of `shardCount` shards, which is this one or an earlier one. */
  digestAt(shardCount: number): number {
    let digest = this.digests.get(shardCount);
    if (digest === undefined) {
      digest = crc32(encodeHalves(this.halves.filter(({ id }) => id <= shardCount)));
      this.digests.set(shardCount, digest);
    }
    return digest;
  }

  /** The shards that cover the arc which `id` had in the layout of `shardCount` shards. The first is `id` itself. */
  partsOf(id: ShardId, shardCount: number): readonly ShardId[] {
    const first = this.indexes.get(id);
    if (first === undefined) return [];
    let end = first + 1;
    while (end < this.shards.length && (this.shards[end] as ShardId) > Math.max(shardCount, id)) end++;
    return this.shards.slice(first, end);
  }
}

export class ShardLayout {
  private known: Arcs;

  constructor(private readonly maps: MapSource) {
    this.known = new Arcs(maps.current, []);
  }

  get arcs(): Arcs {
    const { current } = this.maps;
    if (this.known.source !== current) this.known = new Arcs(current, this.known.halves);
    return this.known;
  }

  get current(): ClusterMap {
    return this.arcs.map;
  }

  get shardCount(): number {
    return this.known.shards.length;
  }

  get foundingCount(): number {
    return this.known.foundingCount;
  }

  digestAt(shardCount: number): number {
    return this.known.digestAt(shardCount);
  }

  shard(id: ShardId): MapShard | undefined {
    return this.arcs.shard(id);
  }

  shardAt(ringPosition: number): ShardId {
    return this.known.shardAt(ringPosition);
  }

  bucket(id: MapBucket['id']): MapBucket | undefined {
    return this.maps.bucket(id);
  }

  /** The layout that the cluster map calls for; undefined unless it has more shards than this one. */
  get next(): Arcs | undefined {
    const { current } = this.maps;
    const shards = leaderlessShards(current);
    if (shards.length <= this.shardCount) return undefined;
    const halves = shards.flatMap(({ id, arcStart, split }) => (split === undefined ? [] : { id, arcStart }));
    return new Arcs(current, halves);
  }

  adopt(halves: Halves): void {
    this.known = new Arcs(this.maps.current, halves);
  }
}
