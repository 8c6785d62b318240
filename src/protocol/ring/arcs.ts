/**
 * Shards as arcs: the ring is divided into `count` arcs that are as equal as integer positions allow. Arc i is [floor(i
 * * 2^32 / count), floor((i + 1) * 2^32 / count)).
 */
import { assert, type ShardId, shardId } from '../../base/index.js';
import { ringSize } from './hash.js';

export type ShardArc = { readonly shardId: ShardId; readonly start: number; readonly end: number };

/** The arcs of `count` shards, in ring order, shard ids from `firstShardId`. */
export function equalArcs(count: number, firstShardId = 1): readonly ShardArc[] {
  assert(Number.isInteger(count) && count >= 1, 'a ring has at least one arc');
  const boundaryAt = (index: number): number => Math.floor((index * ringSize) / count);
  return Array.from({ length: count }, (_, index) => ({
    shardId: shardId(firstShardId + index),
    start: boundaryAt(index),
    end: boundaryAt(index + 1),
  }));
}

/** Returns the index in `arcStarts` (ascending, beginning with 0) of the arc that contains `position`. */
export function arcIndexAt(arcStarts: readonly number[], position: number): number {
  let low = 0;
  let high = arcStarts.length - 1;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if ((arcStarts[middle] as number) <= position) low = middle;
    else high = middle - 1;
  }
  return low;
}
