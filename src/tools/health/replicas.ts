/** Health checks for the data on the nodes: replicas that are damaged, rolled back or diverged, and mirrors. Pure. */
import type { NodeId } from '../../base/index.js';
import type { ClusterHealth } from '../../protocol/health/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { ClusterFinding, NodeFinding } from './finding.js';
import type { SurveyedNode } from './survey.js';

/** Counts the damaged replicas and their replacements that do not vote yet, but no replica that a move is filling. */
export function countRebuilding({ shards }: NodeStatus, id: NodeId, { allShards }: ClusterHealth): number {
  const replacementShards = allShards.filter(({ excluded }) =>
    excluded.some(({ node, reason }) => node === id && reason.type === 'learner'),
  );
  return replacementShards.length + shards.filter(({ role }) => role === 'damaged').length;
}

/** A running node can lack its data: a supervisor may have restarted it after it lost its disk. */
export const hasLostAllReplicas = ({ shards }: NodeStatus): boolean =>
  shards.length > 0 &&
  shards.every(({ role, lastIndex }) => role === 'damaged' || (role === 'learner' && lastIndex === 0));

export const checkDiskRollbacks = (health: ClusterHealth): readonly NodeFinding[] =>
  health.nodes.flatMap(({ id, status }) =>
    status?.counters.rollbacksFound
      ? [{ type: 'olderDisk', severity: 'warning', node: id, rebuilding: countRebuilding(status, id, health) }]
      : [],
  );

export const checkDivergence = ({ id, status }: SurveyedNode): readonly ClusterFinding[] =>
  (status?.shards ?? []).flatMap(({ role, shardId, difference }) =>
    role === 'leader' && difference
      ? [{ type: 'shardDiverged', severity: 'problem', node: id, shardId, difference }]
      : [],
  );

/** Returns one finding for each kind of damage. */
export function checkDamage({ id, status }: SurveyedNode): readonly NodeFinding[] {
  const damagedReplicas = status?.shards.filter(({ role }) => role === 'damaged') ?? [];
  return [...new Set(damagedReplicas.map(({ damage }) => damage))].map((damage) => ({
    type: 'replicasDamaged',
    severity: 'warning',
    node: id,
    shards: damagedReplicas.filter((replica) => replica.damage === damage).map(({ shardId }) => shardId),
    damage,
  }));
}

/** A start from an older disk has a finding of its own, and rebuilds replicas too. */
export function checkRepairedDamage({ id, status }: SurveyedNode): readonly NodeFinding[] {
  const { damagedStateKept, damagedReplicasRebuilt, rollbacksFound } = status?.counters ?? {};
  if (!damagedStateKept && (!damagedReplicasRebuilt || rollbacksFound)) return [];
  return [{ type: 'damageRepaired', severity: 'warning', node: id, areFilesKept: Boolean(damagedStateKept) }];
}

/** A diverged mirror is a problem, because it needs the operator. Other failures may be transient. */
export const checkMirrors = ({ status }: SurveyedNode): readonly NodeFinding[] =>
  (status?.mirrors ?? []).flatMap(({ bucket, problem, isDiverged }) =>
    problem === undefined
      ? []
      : [{ type: 'mirrorFailing', severity: isDiverged ? 'problem' : 'warning', bucket, problem }],
  );
