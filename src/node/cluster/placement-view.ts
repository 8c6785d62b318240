/** Tells operators what keeps replicas from being placed. The texts have no running times, so that pollers print each once. */
import { groupsOf } from '../../protocol/ring/index.js';
import { allShards, type PlacementView } from '../../protocol/wire/index.js';
import type { Manager } from './manager.js';
import { faultOf } from './move-targets.js';
import type { NodeWatch } from './node-watch.js';
import { holdsNothing, receivers, replicaNodesOf } from './planning.js';

const shardCount = (count: number): string => (count === 1 ? '1 shard' : `${count} shards`);

function stuckMoves({ moves }: Manager): readonly string[] {
  return groupsOf([...moves.stuck], ([, { reason }]) => reason).map((group) => {
    const ids = group.map(([id]) => id).sort((a, b) => a - b);
    const subject = ids.length === 1 ? `the move of shard ${ids[0]} is` : `the moves of shards ${ids.join(', ')} are`;
    return `${subject} stuck: ${group[0]?.[1].reason}`;
  });
}

function unplacedShards({ map, queue, targets, moves }: Manager): readonly string[] {
  const ids = new Set(queue.shortfall.unplaced);
  if (ids.size === 0) return [];
  const shards = allShards(map).filter(({ id }) => ids.has(id));
  const planned = new Set(queue.shortfall.withheld.filter(({ shardId }) => ids.has(shardId)).map(({ node }) => node));
  // A node may turn out to have the space once its gossip shows the replicas that are arriving.
  if (moves.stuck.size === 0 && [...planned].some((node) => targets.arrivingBytes(node) > 0)) return [];
  const reasons = receivers(map)
    .map(({ id }) => id)
    .filter(
      (node) =>
        planned.has(node) ||
        shards.some((shard) => !replicaNodesOf(shard).includes(node) && !targets.hasSpaceFor(node, shard.id)),
    )
    .map((node) => targets.describeLack(node));
  return [`no node can take a new replica of ${shardCount(ids.size)}: ${reasons.join(', ')}. Free space or add a node`];
}

/** A leaderless replica is handed off outside of any move, once all the replicas of its shard have its data. */
function waitingHandoffs({ map }: Manager, watch: NodeWatch): readonly string[] {
  return map.nodes.flatMap(({ id, condition }) => {
    const copies = watch.sightOf(id).facts?.leaderlessCopies ?? 0;
    if (condition !== 'draining' || copies === 0 || !holdsNothing(map, id)) return [];
    const faults = map.nodes.flatMap((node) => (holdsNothing(map, node.id) ? [] : (faultOf(watch, node.id) ?? [])));
    if (faults.length === 0) return [];
    return [
      `${id} must hand off the leaderless data of ${shardCount(copies)} to all replicas, but ${faults.join(', ')}`,
    ];
  });
}

export function placementView(manager: Manager, watch: NodeWatch): PlacementView {
  const { map, queue, targets, loads } = manager;
  const { withheld, unplaced } = queue.shortfall;
  const passedOver = new Set(unplaced.length > 0 ? [] : withheld.map(({ node }) => node));
  const spare = receivers(map).map(({ id }) => [id, targets.preferred.spareBytes(id)] as const);
  return {
    problems: [...stuckMoves(manager), ...unplacedShards(manager), ...waitingHandoffs(manager, watch)],
    warnings: [...passedOver].map(
      (node) => `${node} does not get its share of replicas: ${targets.describeLack(node)}`,
    ),
    spareBytes: Object.fromEntries(spare.filter(([, bytes]) => Number.isFinite(bytes))),
    meanShardBytes: loads.meanShardBytes,
  };
}
