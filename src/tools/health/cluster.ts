/** Cluster health checks, from the manager's view and the health model. Pure. */

import type { ShardId } from '../../base/index.js';
import { type ClusterHealth, isServing, shortfallText } from '../../protocol/health/index.js';
import type { ClusterView, NodeStatus, NodeView } from '../../protocol/wire/index.js';
import { checkReportedFreeSpace } from './disks.js';
import type { ClusterFinding } from './finding.js';

/** A drained node counts as healthy even if it is stopped. */
export const isNodeHealthy = ({ condition, liveness }: NodeView): boolean =>
  condition === 'drained' || (liveness === 'alive' && condition !== 'down');

/** The shards that have no leader, or none that responds. */
export const shardsWithoutLeader = ({ shards }: ClusterHealth): readonly ShardId[] =>
  shards.filter(({ leader }) => leader === null).map(({ shard }) => shard.id);

/** Finds the responding nodes whose replicas do not count. A shard without a leader and a stalled disk have their own findings. */
export function checkExcludedReplicas({ nodes, allShards }: ClusterHealth): readonly ClusterFinding[] {
  const excluded = allShards.filter(isServing).flatMap((shard) => shard.excluded);
  return nodes.flatMap(({ id, state }): readonly ClusterFinding[] => {
    const nodeExclusions = excluded.filter(({ node, reason }) => node === id && reason.type !== 'diskStalled');
    const [firstExclusion] = nodeExclusions;
    if (state !== 'up' || firstExclusion === undefined) return [];
    return [{ type: 'replicasExcluded', severity: 'problem', ...firstExclusion, count: nodeExclusions.length }];
  });
}

/** The value of the gauge `cluster_problems`. Alerts rely on it, so it does not follow the more detailed list of findings. */
export function countClusterProblems(view: ClusterView, health: ClusterHealth): number {
  const problems = [...checkManagerView(view, shardsWithoutLeader(health)), ...checkExcludedReplicas(health)].filter(
    ({ severity }) => severity === 'problem',
  );
  return Math.max(problems.length, shortfallText(health) === undefined ? 0 : 1);
}

/** The findings that follow from the manager's view. */
export function checkManagerView(
  { nodes, moves, problems, placement }: ClusterView,
  shardsWithNoLeader: readonly ShardId[],
): readonly ClusterFinding[] {
  const activeMoves = moves.filter(({ shardId }) => !shardsWithNoLeader.includes(shardId));
  const unhealthyNodeFindings = nodes
    .filter((node) => !isNodeHealthy(node))
    .map(({ id, condition, liveness, lastHeardAgoMs }): ClusterFinding => {
      const replacementField = activeMoves.some(({ from }) => from.includes(id))
        ? ({ isBeingReplaced: true } as const)
        : {};
      return {
        type: 'nodeUnwell',
        severity: 'problem',
        node: id,
        condition,
        liveness,
        lastHeardAgoMs,
        ...replacementField,
      };
    });
  return [
    ...unhealthyNodeFindings,
    ...checkReportedFreeSpace(nodes),
    ...(shardsWithNoLeader.length === 0
      ? []
      : [{ type: 'noLeader', severity: 'problem', shards: shardsWithNoLeader } as const]),
    ...nodes.flatMap(({ id: node, facts }): readonly ClusterFinding[] => {
      const { differingShards: count = 0 } = facts ?? {};
      return count === 0 ? [] : [{ type: 'shardsDiffer', severity: 'problem', node, count }];
    }),
    ...checkPlacement({ ...placement, problems }),
  ];
}

/** Stuck moves and lack of space for replicas, from the status of the node that manages the cluster. */
export const checkPlacement = ({
  problems = [],
  warnings = [],
}: Partial<NodeStatus['placement']> = {}): readonly ClusterFinding[] => [
  ...problems.map((text) => ({ type: 'reported', severity: 'problem', text }) as const),
  ...warnings.map((text) => ({ type: 'shareWithheld', severity: 'warning', text }) as const),
];
