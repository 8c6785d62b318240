/**
 * Chooses the preferred leader of each shard. Pure and deterministic, like `planPlacement`.
 *
 * 1. A leader is one of the shard's replicas: in the first preferred region that has one, and there in the first
 *    preferred zone that has one. If there is none, any replica may lead.
 * 2. Among the shards led at one preference rank (including "not preferred"), every node of that rank leads its
 *    weighted share, plus or minus one. If its replicas do not allow that, it comes as close as possible.
 * 3. Subject to that, as few leaders as possible differ from the current preference, which is the first replica.
 */
import { append, assert, type NodeId, type ShardId } from '../../base/index.js';
import { assignShards } from './assignment.js';
import type { PlacementNode } from './domains.js';
import { nodeIndexesOf, type PlacedShard } from './plan.js';
import { ceilShare, floorShare } from './shares.js';
import { DomainSpread } from './spread.js';

export type LeaderOptions = {
  /** The zones that should lead, most preferred first. If absent, all zones are equal. */
  readonly leaderZones?: readonly string[];
  /** The regions that should lead, most preferred first. They take precedence over zones. */
  readonly leaderRegions?: readonly string[];
};

/** Chooses each shard's leader among its replicas on `nodes`. Every shard must have at least one there. */
function assignLeaders(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
): readonly (readonly [ShardId, NodeId])[] {
  if (shards.length === 0) return [];
  const indexByNode = new Map(nodes.map(({ id }, index) => [id, index]));
  const totalWeight = nodes.reduce((sum, { weight }) => sum + weight, 0);
  const limits = nodes.map(({ weight }) => {
    const fairLoad = (shards.length * weight) / totalWeight;
    return {
      fair: fairLoad,
      minReplicas: Math.max(0, ceilShare(fairLoad - 1)),
      maxReplicas: floorShare(fairLoad + 1),
      fixedReplicas: 0,
    };
  });
  const allowedNodes = shards.map(({ replicas }) => nodeIndexesOf(replicas, indexByNode));
  const assignment = assignShards({
    shardCount: shards.length,
    spread: new DomainSpread(nodes, 1),
    limits,
    replication: 1,
    currentNodes: shards.map(({ replicas }) => nodeIndexesOf(replicas.slice(0, 1), indexByNode)),
    allowedNodes,
  });
  return shards.map(({ shardId }, shard) => {
    const [node] = assignment[shard] as readonly number[];
    assert(node !== undefined, () => `shard ${shardId} has no replica that could lead`);
    return [shardId, (nodes[node] as PlacementNode).id];
  });
}

/** A name that is not listed ranks last. */
const rankIn = (preferredNames: readonly string[], name: string): number =>
  preferredNames.includes(name) ? preferredNames.indexOf(name) : preferredNames.length;

/** How much the options want leaders on the node. Lower is better. */
export const leaderRankOf = (
  { region = '', zone }: PlacementNode,
  { leaderZones = [], leaderRegions = [] }: LeaderOptions,
): number => rankIn(leaderRegions, region) * (leaderZones.length + 1) + rankIn(leaderZones, zone);

/** The preferred leader of every shard. Each shard needs a replica on one of `nodes` at least. */
export function spreadLeaders(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  options: LeaderOptions = {},
): ReadonlyMap<ShardId, NodeId> {
  const sortedNodes = [...nodes].sort((a, b) => (a.id < b.id ? -1 : 1));
  assert(new Set(nodes.map(({ id }) => id)).size === nodes.length, 'a node is given twice');
  const rankOf = (node: PlacementNode): number => leaderRankOf(node, options);
  const ranks = [...new Set(sortedNodes.map(rankOf))].sort((a, b) => a - b);
  const leaders: (readonly [ShardId, NodeId])[] = [];
  let remainingShards: readonly PlacedShard[] = [...shards].sort((a, b) => a.shardId - b.shardId);
  for (const rank of ranks) {
    const rankNodes = sortedNodes.filter((node) => rankOf(node) === rank);
    const ids = new Set(rankNodes.map(({ id }) => id));
    const hasReplicaAtRank = ({ replicas }: PlacedShard): boolean => replicas.some((id) => ids.has(id));
    append(leaders, assignLeaders(remainingShards.filter(hasReplicaAtRank), rankNodes));
    remainingShards = remainingShards.filter((shard) => !hasReplicaAtRank(shard));
  }
  assert(remainingShards.length === 0, () => `shard ${remainingShards[0]?.shardId} has no replica that could lead`);
  return new Map(leaders.sort(([a], [b]) => a - b));
}
