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
import { assign } from './assignment.js';
import type { PlacementNode } from './domains.js';
import { numbersOf, type PlacedShard } from './plan.js';
import { wholeDown, wholeUp } from './shares.js';
import { Spread } from './spread.js';

export type LeaderOptions = {
  /** The zones that should lead, most preferred first. If absent, all zones are equal. */
  readonly leaderZones?: readonly string[];
  /** The regions that should lead, most preferred first. They take precedence over zones. */
  readonly leaderRegions?: readonly string[];
};

/** Chooses each shard's leader among its replicas on `nodes`. Every shard must have at least one there. */
function spreadAmong(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
): readonly (readonly [ShardId, NodeId])[] {
  if (shards.length === 0) return [];
  const indexOf = new Map(nodes.map(({ id }, at) => [id, at]));
  const totalWeight = nodes.reduce((sum, { weight }) => sum + weight, 0);
  const limits = nodes.map(({ weight }) => {
    const fair = (shards.length * weight) / totalWeight;
    return { fair, least: Math.max(0, wholeUp(fair - 1)), most: wholeDown(fair + 1), fixed: 0 };
  });
  const allowed = shards.map(({ replicas }) => numbersOf(replicas, indexOf));
  const assigned = assign({
    shardCount: shards.length,
    spread: new Spread(nodes, 1),
    limits,
    copies: 1,
    present: shards.map(({ replicas }) => numbersOf(replicas.slice(0, 1), indexOf)),
    allowed,
  });
  return shards.map(({ shardId }, shard) => {
    const [node] = assigned[shard] as readonly number[];
    assert(node !== undefined, () => `shard ${shardId} has no replica that could lead`);
    return [shardId, (nodes[node] as PlacementNode).id];
  });
}

/** A name that is not listed ranks last. */
const rankIn = (wanted: readonly string[], name: string): number =>
  wanted.includes(name) ? wanted.indexOf(name) : wanted.length;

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
  const sorted = [...nodes].sort((a, b) => (a.id < b.id ? -1 : 1));
  assert(new Set(nodes.map(({ id }) => id)).size === nodes.length, 'a node is given twice');
  const rankOf = (node: PlacementNode): number => leaderRankOf(node, options);
  const ranks = [...new Set(sorted.map(rankOf))].sort((a, b) => a - b);
  const leaders: (readonly [ShardId, NodeId])[] = [];
  let left: readonly PlacedShard[] = [...shards].sort((a, b) => a.shardId - b.shardId);
  for (const rank of ranks) {
    const members = sorted.filter((node) => rankOf(node) === rank);
    const ids = new Set(members.map(({ id }) => id));
    const isHere = ({ replicas }: PlacedShard): boolean => replicas.some((id) => ids.has(id));
    append(leaders, spreadAmong(left.filter(isHere), members));
    left = left.filter((shard) => !isHere(shard));
  }
  assert(left.length === 0, () => `shard ${left[0]?.shardId} has no replica that could lead`);
  return new Map(leaders.sort(([a], [b]) => a - b));
}
