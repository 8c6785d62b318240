/** Cluster health checks, from the manager's view. Pure. */
import type { NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap, ClusterView, NodeView } from '../../protocol/wire/index.js';
import { judgeReportedFreeSpace } from './disks.js';
import type { ClusterFinding } from './finding.js';

/** A drained node counts as healthy even if it is stopped. */
export const isNodeHealthy = ({ condition, liveness }: NodeView): boolean =>
  condition === 'drained' || (liveness === 'alive' && condition !== 'down');

/** The shards that have no leader, or none that responds. */
export const shardsWithoutLeader = ({ shards }: ClusterMap, leaders: readonly (NodeId | null)[]): readonly ShardId[] =>
  shards.filter((_, at) => leaders[at] == null).map(({ id }) => id);

/** The cluster is healthy if no finding has the severity `problem`. */
export function judgeCluster(
  { nodes, moves, problems }: ClusterView,
  unled: readonly ShardId[],
): readonly ClusterFinding[] {
  const moving = moves.filter(({ shardId }) => !unled.includes(shardId));
  const unwell = nodes
    .filter((node) => !isNodeHealthy(node))
    .map(({ id, condition, liveness, lastHeardAgoMs }): ClusterFinding => {
      const replaced = moving.some(({ from }) => from.includes(id)) ? ({ isBeingReplaced: true } as const) : {};
      return { type: 'nodeUnwell', severity: 'problem', node: id, condition, liveness, lastHeardAgoMs, ...replaced };
    });
  return [
    ...unwell,
    ...judgeReportedFreeSpace(nodes),
    ...(unled.length === 0 ? [] : [{ type: 'noLeader', severity: 'problem', shards: unled } as const]),
    ...nodes.flatMap(({ id: node, facts }): readonly ClusterFinding[] => {
      const { differingShards: count = 0 } = facts ?? {};
      return count === 0 ? [] : [{ type: 'shardsDiffer', severity: 'problem', node, count }];
    }),
    ...problems.map((text) => ({ type: 'reported', severity: 'problem', text }) as const),
  ];
}
