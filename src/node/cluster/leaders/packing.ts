/** Decides whether leaders can be packed on one node, and on which. Pure. */
import { lowest, type NodeId } from '../../../base/index.js';
import { leaderRankOf } from '../../../protocol/ring/index.js';
import {
  type ClusterMap,
  canPackLeaders,
  type Leadership,
  leadingNodeOf,
  type MapNode,
  type MapShard,
  successorOf,
} from '../../../protocol/wire/index.js';
import { replicaNodesOf, upNodesOf } from '../placement/planning.js';
import { leaderOf, withLeader } from './leader-choice.js';

/**
 * How well a node can lead, best first. `impaired`: its disk is slow or full, or it recently failed to take the shards.
 * `silent`: it does not respond at the moment. `gone`: it has stopped, or was declared dead.
 */
const fitnessOrder = ['fit', 'impaired', 'silent', 'gone'] as const;
export type LeaderFitness = (typeof fitnessOrder)[number];
export type LeaderFitnessOf = (node: NodeId, role: 'leader' | 'successor') => LeaderFitness;

/** The nodes that are up and have a replica of some data shard, and those of them that have one of every shard. */
export function replicaHoldersOf(map: ClusterMap): {
  readonly withAnyShard: readonly MapNode[];
  readonly withEveryShard: readonly MapNode[];
} {
  const shards = map.shards.filter(({ isLost }) => isLost !== true);
  const replicaCounts = new Map<NodeId, number>();
  for (const { replicas } of shards)
    for (const { nodeId } of replicas) replicaCounts.set(nodeId, (replicaCounts.get(nodeId) ?? 0) + 1);
  const withAnyShard = upNodesOf(map).filter(({ id }) => replicaCounts.has(id));
  return { withAnyShard, withEveryShard: withAnyShard.filter(({ id }) => replicaCounts.get(id) === shards.length) };
}

/** The node with the lowest costs, compared in order. Weight and then id break ties. */
function lowestCostNode(nodes: readonly MapNode[], costsOf: (node: MapNode) => readonly number[]): MapNode | undefined {
  const compare = (a: MapNode, b: MapNode): number => {
    const otherCosts = costsOf(b);
    const difference = costsOf(a).reduce(
      (firstDifference, cost, index) => firstDifference || cost - (otherCosts[index] as number),
      0,
    );
    return difference || b.weight - a.weight || (a.id < b.id ? -1 : 1);
  };
  return nodes.toSorted(compare)[0];
}

/**
 * Names the leading node and its successor, or the reason why there is none. Both keep their roles unless another node
 * is fitter or in a more preferred zone, so a node that returns does not take the shards back.
 */
export function choosePacking(map: ClusterMap, fitnessOf: LeaderFitnessOf): Leadership {
  const { withAnyShard, withEveryShard } = replicaHoldersOf(map);
  const rankOf = (node: MapNode): number => leaderRankOf(node, map.settings);
  if (withEveryShard.length > 0 && lowest(withAnyShard.map(rankOf)) < lowest(withEveryShard.map(rankOf)))
    return { mode: 'spread', reason: 'zones' };
  const [leadingNode, successor] = [leadingNodeOf(map), successorOf(map)];
  const bestLeader = lowestCostNode(withEveryShard, (node) => [
    fitnessOrder.indexOf(fitnessOf(node.id, 'leader')),
    // A preferred zone is no reason to move to a node that shares the leading node's fault.
    Number(node.id !== leadingNode && fitnessOf(node.id, 'leader') !== 'fit'),
    rankOf(node),
    Number(node.id !== leadingNode),
    Number(node.id !== successor),
  ]);
  // Where every node has every shard, spreading would find no fitter leader either.
  if (
    bestLeader === undefined ||
    (withEveryShard.length < withAnyShard.length && fitnessOf(bestLeader.id, 'leader') !== 'fit')
  )
    return { mode: 'spread', reason: 'replicas' };
  const successorCandidates = withEveryShard.filter(
    ({ id }) => id !== bestLeader.id && fitnessOf(id, 'successor') !== 'gone',
  );
  const bestSuccessor = lowestCostNode(successorCandidates, (node) => [
    fitnessOrder.indexOf(fitnessOf(node.id, 'successor')),
    rankOf(node),
    Number(node.host !== undefined && node.host === bestLeader.host),
    Number(node.id !== successor),
    Number(node.zone === bestLeader.zone),
  ]);
  return { mode: 'packed', node: bestLeader.id, ...(bestSuccessor && { successor: bestSuccessor.id }) };
}

/** The shard with `node` as its preferred leader. Returns the same object if nothing changes. */
export function withPackedLeader(shard: MapShard, node: NodeId): MapShard {
  const isPacked = leaderOf(shard) === node && shard.evenLeader === undefined;
  return isPacked || !replicaNodesOf(shard).includes(node) ? shard : withLeader(shard, node);
}

/** Packs a founding map if its settings ask for that, so that the leading node wins the first elections. */
export function withInitialLeaders(map: ClusterMap): ClusterMap {
  if (!canPackLeaders(map)) return map;
  const leadership = choosePacking(map, () => 'fit');
  if (leadership.mode === 'spread') return { ...map, leadership };
  return { ...map, leadership, shards: map.shards.map((shard) => withPackedLeader(shard, leadership.node)) };
}
