/** Builds the cluster status view that the manager shows to operators. */

import type { NodeId } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterView,
  isDrainingOrDrained,
  isMoving,
  type MapShard,
  type MoveView,
  type NodeView,
} from '../../protocol/wire/index.js';
import type { Manager } from './manager.js';
import type { NodeWatch } from './node-watch.js';
import { placementView } from './placement/placement-view.js';
import { hasReplicaOnNonUpNode, replicaNodesOf, upNodesOf } from './placement/planning.js';

function nodeViews(map: ClusterMap, nodeWatch: NodeWatch): readonly NodeView[] {
  const counts = new Map<NodeId, { replicas: number; leaving: number; preferred: number }>();
  for (const { id } of map.nodes) counts.set(id, { replicas: 0, leaving: 0, preferred: 0 });
  for (const shard of allShards(map)) {
    replicaNodesOf(shard).forEach((replicaNode, index) => {
      const count = counts.get(replicaNode);
      if (count === undefined) return;
      count.replicas++;
      if (index === 0) count.preferred++;
    });
    for (const node of shard.leaving) {
      const count = counts.get(node);
      if (count !== undefined) count.leaving++;
    }
  }
  return map.nodes.map(({ id, zone, weight, condition }) => {
    const { state, lastHeardAgoMs, metadata } = nodeWatch.livenessOf(id);
    const { replicas, leaving, preferred } = counts.get(id) ?? { replicas: 0, leaving: 0, preferred: 0 };
    return {
      id,
      zone,
      weight,
      condition,
      liveness: state,
      lastHeardAgoMs,
      replicas,
      leaving,
      preferredLeaders: preferred,
      ...(metadata === undefined ? {} : { facts: metadata }),
    };
  });
}

function moveView(shard: MapShard, manager: Manager): MoveView {
  const report = manager.reports.get(shard.id);
  const isCurrent = report !== undefined && report.epoch === shard.epoch;
  const ageMs = Math.round(manager.moveWatch.ageMs(shard.id));
  const stuck = manager.moveWatch.stuck.get(shard.id);
  return {
    shardId: shard.id,
    from: shard.leaving,
    to: isCurrent ? report.missing : replicaNodesOf(shard),
    phase: !isCurrent ? 'waiting' : report.phase === 'settled' ? 'cleaning' : report.phase,
    ageMs,
    progress: isCurrent ? { matchIndex: report.matchIndex, lastIndex: report.lastIndex } : null,
    ...(stuck === undefined ? {} : { stuck: stuck.reason }),
  };
}

/** Why the replicas of a node that is not alive cannot be moved, if it stays away. */
function unmovableReason(node: NodeId, map: ClusterMap, nodeWatch: NodeWatch): string | undefined {
  const isAlive = (id: NodeId): boolean => nodeWatch.livenessOf(id).state === 'alive';
  if (upNodesOf(map).filter(({ id }) => isAlive(id)).length < map.replication) {
    return 'there is no spare node for its replicas';
  }
  const isStuck = (replicaNodes: readonly NodeId[]): boolean =>
    replicaNodes.includes(node) && 2 * replicaNodes.filter(isAlive).length <= replicaNodes.length;
  if (map.shards.map(replicaNodesOf).some(isStuck)) return 'its replicas in shards without a majority cannot be moved';
  return undefined;
}

function absenceOf({ id, condition }: NodeView, map: ClusterMap, nodeWatch: NodeWatch): Pick<NodeView, 'absence'> {
  const { state, durationMs } = nodeWatch.livenessOf(id);
  if (condition === 'down') return { absence: { problem: `${id} is down`, willMove: false } };
  if (isDrainingOrDrained(condition) || state === 'alive') return {};
  const blocker = unmovableReason(id, map, nodeWatch);
  const remainingMs = Math.max(0, map.settings.downAfterMs - durationMs);
  const outlook = blocker ?? `its replicas are moved elsewhere in ${Math.ceil(remainingMs / 1000)} s`;
  return { absence: { problem: `${id} is ${state}; ${outlook}`, willMove: blocker === undefined } };
}

function problemsOf(map: ClusterMap, nodes: readonly NodeView[]): readonly string[] {
  const problems: string[] = [];
  const upNodes = upNodesOf(map);
  const upIds = new Set(upNodes.map(({ id }) => id));
  const strandedCount = allShards(map).filter((shard) => hasReplicaOnNonUpNode(shard, upIds)).length;
  if (strandedCount > 0 && upNodes.length < map.replication) {
    problems.push(
      `cannot move the replicas of ${pluralize(strandedCount, 'shard')} off nodes that are down or draining: ` +
        `the replication factor is ${map.replication}, with only ${pluralize(upNodes.length, 'node')} up. Start or add a node`,
    );
  }
  return [...problems, ...nodes.flatMap(({ absence }) => absence?.problem ?? [])];
}

export function clusterView(manager: Manager, node: NodeId, nodeWatch: NodeWatch): Omit<ClusterView, 'level'> {
  const { map } = manager;
  const placement = placementView(manager, nodeWatch);
  const nodes = nodeViews(map, nodeWatch).map((view) => ({ ...view, ...absenceOf(view, map, nodeWatch) }));
  return {
    epoch: map.epoch,
    manager: node,
    nodes,
    moves: allShards(map)
      .filter(isMoving)
      .map((shard) => moveView(shard, manager)),
    waitingMoves: manager.waitingMoves,
    problems: [...problemsOf(map, nodes), ...placement.problems],
    placement,
    settings: map.settings,
    load: manager.loads.view,
    replication: map.replication,
  };
}
