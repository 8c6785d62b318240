/**
 * Shards that were split. The lower half keeps its id, the upper half gets the next free one, and none is ever joined again. So the number
 * of shards says where each of them lay at any time.
 */
import { levelFor, RingraftError, type ShardId, supports } from '../../base/index.js';
import { type ClusterMap, levelOf, type MapShard } from './cluster-map.js';

export const maxShardCount = 4096;

/** In the log of a shard: from this position on its arc belongs to another one. */
export type SplitOrder = { readonly at: number; readonly into: ShardId };

export const encodeSplitOrder = ({ at, into }: SplitOrder): Buffer => Buffer.from(JSON.stringify({ at, into }));
export const decodeSplitOrder = (bytes: Buffer): SplitOrder => JSON.parse(bytes.toString()) as SplitOrder;

/** Whether there was such a shard when the cluster had so many. */
export const isAmong = ({ id, split }: Pick<MapShard, 'id' | 'split'>, shardCount: number): boolean =>
  split === undefined || id <= shardCount;

/** The shards with the arcs that they had when there were so many, in the order of the ring. */
export function shardsAtCount({ shards }: Pick<ClusterMap, 'shards'>, shardCount: number): readonly MapShard[] {
  if (shards.every((shard) => isAmong(shard, shardCount))) return shards;
  const joined: MapShard[] = [];
  for (const shard of shards.toSorted((one, other) => one.arcStart - other.arcStart)) {
    if (isAmong(shard, shardCount)) joined.push(shard);
    else joined.push({ ...(joined.pop() as MapShard), arcEnd: shard.arcEnd });
  }
  return joined;
}

/** With the arcs that the cluster was founded with. Copies of leaderless buckets and the notes of mirrors go by these for ever. */
export const foundingShards = (map: Pick<ClusterMap, 'shards'>): readonly MapShard[] => shardsAtCount(map, 0);

/** In the map of that epoch. */
export const shardCountAt = ({ shards }: Pick<ClusterMap, 'shards'>, epoch: number): number =>
  shards.filter(({ split }) => split === undefined || split.epoch <= epoch).length;

/** Both halves of every split that is under way. */
export const splittingShards = ({ shards }: Pick<ClusterMap, 'shards'>): ReadonlySet<ShardId> =>
  new Set(shards.flatMap(({ id, split, isSplitting }) => (isSplitting && split !== undefined ? [id, split.from] : [])));

/** Where a shard is split unless somebody says otherwise. */
export const middleOf = ({ arcStart, arcEnd }: MapShard): number => arcStart + Math.floor((arcEnd - arcStart) / 2);

/** No shard is split while there is one: it notes how far it is shard by shard, and compares revisions within each. */
export const mirrorWithLeaders = ({ buckets }: ClusterMap) =>
  buckets.find(({ mirror, merging }) => mirror !== undefined && merging === undefined);

export const positionText = (position: number): string => position.toString(16).padStart(8, '0');

export function checkSplitLevel(map: ClusterMap): void {
  if (supports(levelOf(map), 'splits')) return;
  const message = `splits need feature level ${levelFor('splits')}, and the cluster has ${levelOf(map)}: kvctl cluster status says what it waits for`;
  throw new RingraftError('CONFIG', message);
}
