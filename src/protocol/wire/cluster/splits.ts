/**
 * Shard splits. The lower half keeps the shard's id, the upper half gets the next free id, and shards are never merged.
 * So the number of shards at any time determines the arc that each shard had then.
 */
import type { ShardId } from '../../../base/index.js';
import type { ClusterMap, MapShard } from './cluster-map.js';
import { hasMapTrait } from './map-formats.js';

export const maxShardCount = 4096;
/** The space that a page of a watch reserves for each shard in its resume token. */
export const tokenBytesPerShard = 24;

/** A record in a shard's log: from position `at` on, its arc belongs to the shard `into`. */
export type SplitRecord = { readonly at: number; readonly into: ShardId };

export const encodeSplitRecord = ({ at: position, into }: SplitRecord): Buffer =>
  Buffer.from(JSON.stringify({ at: position, into }));
export const decodeSplitRecord = (bytes: Buffer): SplitRecord => JSON.parse(bytes.toString()) as SplitRecord;

/** Whether the shard existed when the cluster had `shardCount` shards. */
export const existedAtShardCount = ({ id, split }: Pick<MapShard, 'id' | 'split'>, shardCount: number): boolean =>
  split === undefined || id <= shardCount;

/** The shards and their arcs when the cluster had `shardCount` shards, in ring order. */
export function shardsAtCount({ shards }: Pick<ClusterMap, 'shards'>, shardCount: number): readonly MapShard[] {
  if (shards.every((shard) => existedAtShardCount(shard, shardCount))) return shards;
  const mergedShards: MapShard[] = [];
  for (const shard of shards.toSorted((shard, other) => shard.arcStart - other.arcStart)) {
    if (existedAtShardCount(shard, shardCount)) mergedShards.push(shard);
    else mergedShards.push({ ...(mergedShards.pop() as MapShard), arcEnd: shard.arcEnd });
  }
  return mergedShards;
}

/** The shards and their arcs at bootstrap. */
export const foundingShards = (map: Pick<ClusterMap, 'shards'>): readonly MapShard[] => shardsAtCount(map, 0);

export const supportsLeaderlessSplits = (map: Pick<ClusterMap, 'level'>): boolean =>
  hasMapTrait(map, 'leaderlessSplits');

/** The shards of leaderless buckets. In maps of format 14 and lower they ignore all splits. */
export const leaderlessShards = (map: Pick<ClusterMap, 'shards' | 'level'>): readonly MapShard[] =>
  supportsLeaderlessSplits(map) ? map.shards : foundingShards(map);

/** Both halves of every split in progress. */
export const splittingShards = ({ shards }: Pick<ClusterMap, 'shards'>): ReadonlySet<ShardId> =>
  new Set(shards.flatMap(({ id, split, isSplitting }) => (isSplitting && split !== undefined ? [id, split.from] : [])));

/** The default position at which a shard is split. */
export const defaultSplitPosition = ({ arcStart, arcEnd }: MapShard): number =>
  arcStart + Math.floor((arcEnd - arcStart) / 2);

export const formatRingPosition = (position: number): string => position.toString(16).padStart(8, '0');
