/** Whether a cluster is well, by what its manager sees. Pure. */
import type { NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap, ClusterView, NodeView } from '../../protocol/wire/index.js';
import { judgeToldRoom } from './disks.js';
import type { ClusterFinding } from './finding.js';

/** A drained node may be stopped. */
export const isNodeWell = ({ condition, liveness }: NodeView): boolean =>
  condition === 'drained' || (liveness === 'alive' && condition !== 'down');

/** Shards that nobody leads, or nobody who answers. */
export const shardsWithoutLeader = ({ shards }: ClusterMap, leaders: readonly (NodeId | null)[]): readonly ShardId[] =>
  shards.filter((_, at) => leaders[at] == null).map(({ id }) => id);

/** Nothing of severity `problem`: it is well. */
export function judgeCluster({ nodes, problems }: ClusterView, unled: readonly ShardId[]): readonly ClusterFinding[] {
  const unwell = nodes
    .filter((node) => !isNodeWell(node))
    .map(({ id, condition, liveness, lastHeardAgoMs }): ClusterFinding => {
      return { type: 'nodeUnwell', severity: 'problem', node: id, condition, liveness, lastHeardAgoMs };
    });
  return [
    ...unwell,
    ...judgeToldRoom(nodes),
    ...(unled.length === 0 ? [] : [{ type: 'noLeader', severity: 'problem', shards: unled } as const]),
    ...nodes.flatMap(({ id: node, facts }): readonly ClusterFinding[] => {
      const { differingShards: count = 0 } = facts ?? {};
      return count === 0 ? [] : [{ type: 'shardsDiffer', severity: 'problem', node, count }];
    }),
    ...problems.map((text) => ({ type: 'reported', severity: 'problem', text }) as const),
  ];
}
