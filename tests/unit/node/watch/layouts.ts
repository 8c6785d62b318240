/** Where shards lie, for maps that tests of watches make up. */
import type { ShardId } from '../../../../src/base/index.js';

/** Every key lies in the first one. */
export function unsplit(shards: readonly ShardId[]) {
  const layout = { shards, shardAt: () => 1 as ShardId };
  return { layout, founding: layout };
}
