/** Tells operators what keeps replicas from being placed. The texts have no running times, so that pollers print each once. */
import { groupBy } from '../../../protocol/ring/index.js';
import { allShards, LeaderlessPlacement, type PlacementView } from '../../../protocol/wire/index.js';
import type { Manager } from '../manager.js';
import type { NodeWatch } from '../node-watch.js';
import { shardsAwaitingHandoff } from './handoffs.js';
import { unavailableReason } from './move-targets.js';
import { holdsNoReplicas, replicaNodesOf, upNodesOf } from './planning.js';

const formatShardCount = (count: number): string => (count === 1 ? '1 shard' : `${count} shards`);

function stuckMoveProblems({ moveWatch }: Manager): readonly string[] {
  return groupBy([...moveWatch.stuck], ([, { reason }]) => reason).map((group) => {
    const ids = group.map(([id]) => id).sort((a, b) => a - b);
    const subject = ids.length === 1 ? `the move of shard ${ids[0]} is` : `the moves of shards ${ids.join(', ')} are`;
    return `${subject} stuck: ${group[0]?.[1].reason}`;
  });
}

function unplacedShardProblems({ map, moveQueue, moveTargets, moveWatch }: Manager): readonly string[] {
  const ids = new Set(moveQueue.shortfall.unplaced);
  if (ids.size === 0) return [];
  const shards = allShards(map).filter(({ id }) => ids.has(id));
  const withheldNodes = new Set(
    moveQueue.shortfall.withheld.filter(({ shardId }) => ids.has(shardId)).map(({ node }) => node),
  );
  // A node may turn out to have the space once its gossip shows the replicas that are arriving.
  if (moveWatch.stuck.size === 0 && [...withheldNodes].some((node) => moveTargets.arrivingBytes(node) > 0)) return [];
  const reasons = upNodesOf(map)
    .map(({ id }) => id)
    .filter(
      (node) =>
        withheldNodes.has(node) ||
        shards.some((shard) => !replicaNodesOf(shard).includes(node) && !moveTargets.hasSpaceFor(node, shard.id)),
    )
    .map((node) => moveTargets.rejectionReason(node));
  return [
    `no node can take a new replica of ${formatShardCount(ids.size)}: ${reasons.join(', ')}. Free space or add a node`,
  ];
}

/** A leaderless replica is handed off after the move of its Raft group, once all the replicas of its shard have its data. */
function waitingHandoffProblems({ map }: Manager, nodeWatch: NodeWatch): readonly string[] {
  return map.nodes.flatMap(({ id, condition }) => {
    const leaderlessReplicas = nodeWatch.livenessOf(id).metadata?.leaderlessCopies ?? 0;
    if (condition !== 'draining' || leaderlessReplicas === 0 || !holdsNoReplicas(map, id)) return [];
    const reasons = map.nodes.flatMap((node) =>
      holdsNoReplicas(map, node.id) ? [] : (unavailableReason(nodeWatch, node.id) ?? []),
    );
    if (reasons.length === 0) return [];
    return [
      `${id} must hand off the leaderless data of ${formatShardCount(leaderlessReplicas)} to all replicas, but ${reasons.join(', ')}`,
    ];
  });
}

/** If most former replicas of a shard are lost, acknowledged writes may exist only there. Only the operator may give them up. */
function lostFormerReplicaProblems({ map, moveQueue }: Manager): readonly string[] {
  const lostNodes = moveQueue.lostNodes(map, 0);
  const awaitedNodesByShard = shardsAwaitingHandoff(map).flatMap((shard) => {
    const { formerReplicas, formerMajority } = new LeaderlessPlacement(shard, map.nodes);
    const awaitedNodes = formerReplicas.filter((node) => lostNodes.includes(node));
    return formerReplicas.length - awaitedNodes.length < formerMajority ? [awaitedNodes] : [];
  });
  if (awaitedNodesByShard.length === 0) return [];
  const nodes = [...new Set(awaitedNodesByShard.flat())].sort().join(', ');
  return [
    `the leaderless quorums of ${formatShardCount(awaitedNodesByShard.length)} wait for data on ${nodes}. Start these nodes, or decommission those that are lost for good with --force`,
  ];
}

export function placementView(manager: Manager, nodeWatch: NodeWatch): PlacementView {
  const { map, moveQueue, moveTargets, loads } = manager;
  const { withheld, unplaced } = moveQueue.shortfall;
  const skippedNodes = new Set(unplaced.length > 0 ? [] : withheld.map(({ node }) => node));
  const spareBytesByNode = upNodesOf(map).map(({ id }) => [id, moveTargets.preferredSpace.spareBytes(id)] as const);
  return {
    problems: [
      ...stuckMoveProblems(manager),
      ...unplacedShardProblems(manager),
      ...waitingHandoffProblems(manager, nodeWatch),
      ...lostFormerReplicaProblems(manager),
    ],
    warnings: [...skippedNodes].map(
      (node) => `${node} does not get its share of replicas: ${moveTargets.rejectionReason(node)}`,
    ),
    spareBytes: Object.fromEntries(spareBytesByNode.filter(([, bytes]) => Number.isFinite(bytes))),
    meanShardBytes: loads.meanShardBytes,
  };
}
