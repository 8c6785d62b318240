/** Decides whether leaders can be packed on one node, and on which. Pure. */
import { lowest, type NodeId } from '../../../base/index.js';
import { leaderRankOf } from '../../../protocol/ring/index.js';
import {
  type ClusterMap,
  type Leadership,
  leadingNodeOf,
  type MapNode,
  type MapShard,
  mayPackLeaders,
  successorOf,
} from '../../../protocol/wire/index.js';
import { leaderOf, ledBy } from '../leader-choice.js';
import { receivers, replicaNodesOf } from '../planning.js';

/**
 * How well a node can lead, best first. `impaired`: its disk is slow or full, or it recently failed to take the shards.
 * `silent`: it does not respond at the moment. `gone`: it has stopped, or was declared dead.
 */
const fitnesses = ['fit', 'impaired', 'silent', 'gone'] as const;
export type Fitness = (typeof fitnesses)[number];
export type FitnessOf = (node: NodeId, role: 'leader' | 'successor') => Fitness;

/** The nodes that are up and have a replica of some data shard, and those of them that have one of every shard. */
export function holdersOf(map: ClusterMap): {
  readonly all: readonly MapNode[];
  readonly complete: readonly MapNode[];
} {
  const shards = map.shards.filter(({ isLost }) => isLost !== true);
  const counts = new Map<NodeId, number>();
  for (const { replicas } of shards)
    for (const { nodeId } of replicas) counts.set(nodeId, (counts.get(nodeId) ?? 0) + 1);
  const all = receivers(map).filter(({ id }) => counts.has(id));
  return { all, complete: all.filter(({ id }) => counts.get(id) === shards.length) };
}

/** The node with the lowest costs, compared in order. Weight and then id break ties. */
function cheapest(nodes: readonly MapNode[], costsOf: (node: MapNode) => readonly number[]): MapNode | undefined {
  const compare = (a: MapNode, b: MapNode): number => {
    const others = costsOf(b);
    const difference = costsOf(a).reduce((found, cost, at) => found || cost - (others[at] as number), 0);
    return difference || b.weight - a.weight || (a.id < b.id ? -1 : 1);
  };
  return nodes.toSorted(compare)[0];
}

/**
 * Names the leading node and its successor, or the reason why there is none. Both keep their roles unless another node
 * is fitter or in a more preferred zone, so a node that returns does not take the shards back.
 */
export function choosePacking(map: ClusterMap, fitnessOf: FitnessOf): Leadership {
  const { all, complete } = holdersOf(map);
  const rankOf = (node: MapNode): number => leaderRankOf(node, map.settings);
  if (complete.length > 0 && lowest(all.map(rankOf)) < lowest(complete.map(rankOf)))
    return { mode: 'spread', reason: 'zones' };
  const [leading, successor] = [leadingNodeOf(map), successorOf(map)];
  const first = cheapest(complete, (node) => [
    fitnesses.indexOf(fitnessOf(node.id, 'leader')),
    rankOf(node),
    Number(node.id !== leading),
    Number(node.id !== successor),
  ]);
  // Where every node has every shard, spreading would find no fitter leader either.
  if (first === undefined || (complete.length < all.length && fitnessOf(first.id, 'leader') !== 'fit'))
    return { mode: 'spread', reason: 'replicas' };
  const others = complete.filter(({ id }) => id !== first.id && fitnessOf(id, 'successor') !== 'gone');
  const second = cheapest(others, (node) => [
    fitnesses.indexOf(fitnessOf(node.id, 'successor')),
    rankOf(node),
    Number(node.host !== undefined && node.host === first.host),
    Number(node.id !== successor),
    Number(node.zone === first.zone),
  ]);
  return { mode: 'packed', node: first.id, ...(second && { successor: second.id }) };
}

/** The shard with `node` as its preferred leader. Returns the same object if nothing changes. */
export function packedOn(shard: MapShard, node: NodeId): MapShard {
  const isPacked = leaderOf(shard) === node && shard.evenLeader === undefined;
  return isPacked || !replicaNodesOf(shard).includes(node) ? shard : ledBy(shard, node);
}

/** Packs a founding map if its settings ask for that, so that the leading node wins the first elections. */
export function withFirstLeaders(map: ClusterMap): ClusterMap {
  if (!mayPackLeaders(map)) return map;
  const leadership = choosePacking(map, () => 'fit');
  if (leadership.mode === 'spread') return { ...map, leadership };
  return { ...map, leadership, shards: map.shards.map((shard) => packedOn(shard, leadership.node)) };
}
