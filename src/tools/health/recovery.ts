/** Health checks around forced recovery: when one is needed, and what remains to be done after one. Pure. */
import type { NodeId } from '../../base/index.js';
import { areLocksHeld, type ClusterMap, type MapShard } from '../../protocol/wire/index.js';
import type { RecoveryFinding } from './finding.js';

/**
 * Finds shards that have lost their majority. `silent` are the nodes that do not respond or have no usable replica. A
 * shard with a leader has a majority, whatever the map says during a move.
 */
export function judgeMajorities(
  { system, shards }: ClusterMap,
  leaders: readonly (NodeId | null)[],
  silent: readonly NodeId[],
): readonly RecoveryFinding[] {
  const lacksMajority = ({ replicas, isLost }: MapShard): boolean =>
    isLost !== true && 2 * replicas.filter(({ nodeId }) => silent.includes(nodeId)).length >= replicas.length;
  const stopped = [system, ...shards.filter((_, at) => leaders[at] == null)].filter(lacksMajority);
  if (silent.length === 0 || stopped.length === 0) return [];
  return [{ type: 'majorityLost', severity: 'problem', shards: stopped.map(({ id }) => id), silent }];
}

export function judgeRecovery(map: ClusterMap, wallMs: number): readonly RecoveryFinding[] {
  const { recovery, replication, nodes, shards } = map;
  if (recovery === undefined) return [];
  const findings: RecoveryFinding[] = [];
  const lost = shards.filter(({ isLost }) => isLost === true).map(({ id }) => id);
  if (lost.length > 0) findings.push({ type: 'rangesLost', severity: 'problem', shards: lost });
  if (nodes.length < replication)
    findings.push({ type: 'tooFewNodes', severity: 'problem', nodes: nodes.length, replication });
  if (areLocksHeld(map, wallMs))
    findings.push({ type: 'locksHeld', severity: 'warning', untilMs: recovery.locksHeldUntilMs });
  return findings;
}
