/** Finds the leaders of all shards. A single node knows only the leaders of the shards that it has a replica of. */
import { type Clock, isRingraftError, type NodeId, pause } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { ClusterMap, ClusterMapAnswer, ShardStatus } from '../../protocol/wire/index.js';
import { leaderAmong, type SurveyedNode } from './survey.js';

/** Longer than a leader transfer takes. */
const transferMs = 300;

/** Returns the leader of each shard in the map, or null if none of the responding replicas leads it. */
export function reportedLeaders({ shards }: ClusterMap, nodes: readonly SurveyedNode[]): readonly (NodeId | null)[] {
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

/** Returns the cluster map and its leaders. If the first response lacks some leaders, every node is queried. */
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

/**
 * Like `mapWithLeaders`, for health checks. A shard is without a leader for a moment during every leader transfer, so it counts as
 * such only if a second look finds none either.
 */
export async function mapWithConfirmedLeaders(
  client: RingraftClient,
  clock: Clock,
  timeoutMs: number,
): Promise<ClusterMapAnswer> {
  const first = await mapWithLeaders(client, timeoutMs);
  if (!first.leaders.includes(null)) return first;
  await pause(clock, transferMs);
  const { map, leaders } = await mapWithLeaders(client, timeoutMs);
  const before = new Map(first.map.shards.map(({ id }, at) => [id, first.leaders[at]]));
  return { map, leaders: map.shards.map(({ id }, at) => leaders[at] ?? before.get(id) ?? null) };
}
