/** Who leads what, over the whole cluster: a node knows only of the shards it holds a replica of. */
import { isRingraftError, type NodeId } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { ClusterMap, ClusterMapAnswer, ShardStatus } from '../../protocol/wire/index.js';
import { leaderAmong, type SurveyedNode } from './survey.js';

/** By shard of the map, as the replicas say that answer; null: none of them leads. */
export function leadersTold({ shards }: ClusterMap, nodes: readonly SurveyedNode[]): readonly (NodeId | null)[] {
  const told = new Map<number, { readonly node: NodeId; readonly shard: ShardStatus }[]>();
  for (const { id: node, status } of nodes) {
    for (const shard of status?.shards ?? []) {
      const all = told.get(shard.shardId);
      if (all === undefined) told.set(shard.shardId, [{ node, shard }]);
      else all.push({ node, shard });
    }
  }
  return shards.map(({ id }) => {
    const replicas = told.get(id) ?? [];
    const leading = leaderAmong(replicas.map(({ shard }) => shard));
    return replicas.find(({ shard }) => shard === leading)?.node ?? null;
  });
}

/** The map, its leaders completed by asking every node that answers where one node alone does not know. */
export async function mapWithLeaders(client: RingraftClient, timeoutMs: number): Promise<ClusterMapAnswer> {
  const { map, leaders } = await client.map(timeoutMs);
  if (leaders.every((leader) => leader !== null)) return { map, leaders };
  const leading = new Map<number, NodeId>();
  await Promise.all(
    map.nodes.map(async ({ id }) => {
      try {
        const { shards } = await client.nodeStatus(id, timeoutMs);
        for (const shard of shards) if (shard.role === 'leader') leading.set(shard.shardId, id);
      } catch (error) {
        if (!isRingraftError(error, 'UNREACHABLE') && !isRingraftError(error, 'TIMEOUT')) throw error;
      }
    }),
  );
  return { map, leaders: map.shards.map((shard, at) => leaders[at] ?? leading.get(shard.id) ?? null) };
}
