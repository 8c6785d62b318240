/** Finds the leaders of all shards. A single node knows only the leaders of the shards that it has a replica of. */
import { hasCode, type NodeId, noResponseCodes } from '../../base/index.js';
import type { ClusterClient } from '../../protocol/calls/index.js';
import type { ClusterMapAnswer } from '../../protocol/wire/index.js';

/** Returns the cluster map and its leaders. If the first response lacks some leaders, every node is queried. */
export async function mapWithLeaders(client: ClusterClient, timeoutMs: number): Promise<ClusterMapAnswer> {
  const { map, leaders } = await client.map(timeoutMs);
  if (leaders.every((leader) => leader !== null)) return { map, leaders };
  const leaderByShard = new Map<number, NodeId>();
  await Promise.all(
    map.nodes.map(async ({ id }) => {
      try {
        const { shards } = await client.admin.nodeStatus(id, timeoutMs);
        for (const shard of shards) if (shard.role === 'leader') leaderByShard.set(shard.shardId, id);
      } catch (error) {
        if (!hasCode(error, noResponseCodes)) throw error;
      }
    }),
  );
  return { map, leaders: map.shards.map((shard, index) => leaders[index] ?? leaderByShard.get(shard.id) ?? null) };
}
