/** Shard layouts for the maps of watch tests. */
import type { ShardId } from '../../../../src/base/index.js';

/** A layout in which every key lies in the first shard. */
export function unsplit(shards: readonly ShardId[]) {
  const layout = { shards, shardAt: () => 1 as ShardId };
  return { layout, initialLayout: layout };
}
