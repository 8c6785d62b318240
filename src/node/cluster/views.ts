/** Builds the cluster status view that the manager shows to operators. */

import { type NodeId, supports } from '../../base/index.js';
import { counted } from '../../base/text/index.js';
import {
  allShards,
  type ClusterMap,
  type ClusterView,
  levelOf,
  type MapShard,
  type MoveView,
  type NodeView,
} from '../../protocol/wire/index.js';
import type { Manager } from './manager.js';
import type { NodeWatch } from './node-watch.js';
import { placementView } from './placement-view.js';
import { isMoving, isStranded, receivers, replicaNodesOf } from './planning.js';

function nodeViews(map: ClusterMap, watch: NodeWatch): readonly NodeView[] {
  const counts = new Map<NodeId, { replicas: number; leaving: number; preferred: number }>();
  for (const { id } of map.nodes) counts.set(id, { replicas: 0, leaving: 0, preferred: 0 });
  for (const shard of allShards(map)) {
    replicaNodesOf(shard).forEach((home, at) => {
      const count = counts.get(home);
      if (count === undefined) return;
      count.replicas++;
      if (at === 0) count.preferred++;
    });
    for (const node of shard.leaving) {
      const count = counts.get(node);
      if (count !== undefined) count.leaving++;
    }
  }
  return map.nodes.map(({ id, zone, weight, condition }) => {
    const { state, lastHeardAgoMs, facts } = watch.sightOf(id);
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
      ...(facts === undefined ? {} : { facts }),
    };
  });
}

function moveView(shard: MapShard, manager: Manager): MoveView {
  const report = manager.reports.get(shard.id);
  const isCurrent = report !== undefined && report.epoch === shard.epoch;
  const ageMs = Math.round(manager.moves.ageMs(shard.id));
  const stuck = manager.moves.stuck.get(shard.id);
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
function whyUnmovable(node: NodeId, map: ClusterMap, watch: NodeWatch): string | undefined {
  const isAlive = (id: NodeId): boolean => watch.sightOf(id).state === 'alive';
  if (receivers(map).filter(({ id }) => isAlive(id)).length < map.replication) {
    return 'there is no spare node for its replicas';
  }
  const isStuck = (homes: readonly NodeId[]): boolean =>
    homes.includes(node) && 2 * homes.filter(isAlive).length <= homes.length;
  if (map.shards.map(replicaNodesOf).some(isStuck)) return 'its replicas in shards without a majority cannot be moved';
  return undefined;
}

function absenceOf({ id, condition }: NodeView, map: ClusterMap, watch: NodeWatch): Pick<NodeView, 'absence'> {
  const { state, forMs } = watch.sightOf(id);
  if (condition === 'down') return { absence: { problem: `${id} is down`, willMove: false } };
  if (condition !== 'up' || state === 'alive') return {};
  const obstacle = whyUnmovable(id, map, watch);
  const leftMs = Math.max(0, map.settings.downAfterMs - forMs);
  const outlook = obstacle ?? `its replicas are moved elsewhere in ${Math.ceil(leftMs / 1000)} s`;
  return { absence: { problem: `${id} is ${state}; ${outlook}`, willMove: obstacle === undefined } };
}

function problemsOf(map: ClusterMap, nodes: readonly NodeView[]): readonly string[] {
  const problems: string[] = [];
  const up = receivers(map);
  const upIds = new Set(up.map(({ id }) => id));
  const stranded = allShards(map).filter((shard) => isStranded(shard, upIds)).length;
  if (stranded > 0 && up.length < map.replication) {
    problems.push(
      `cannot move the replicas of ${counted(stranded, 'shard')} off nodes that are down or draining: ` +
        `the replication factor is ${map.replication}, with only ${counted(up.length, 'node')} up. Start or add a node`,
    );
  }
  return [...problems, ...nodes.flatMap(({ absence }) => absence?.problem ?? [])];
}

export function clusterView(manager: Manager, node: NodeId, watch: NodeWatch): ClusterView {
  const { map } = manager;
  const placement = placementView(manager, watch);
  const nodes = nodeViews(map, watch).map((view) => ({ ...view, ...absenceOf(view, map, watch) }));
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
    ...(supports(levelOf(map), 'loadReports') ? { load: manager.loads.view } : {}),
    replication: map.replication,
  };
}
