/** Health checks around forced recovery: when one is needed, and what remains to be done after one. Pure. */

import type { NodeId } from '../../base/index.js';
import type { ClusterHealth } from '../../protocol/health/index.js';
import { areLocksSuspended, type ClusterMap } from '../../protocol/wire/index.js';
import type { RecoveryFinding } from './finding.js';
import { shardsInUnknownState } from './out-of-reach.js';
import { hasLostAllReplicas } from './replicas.js';

/** Finds shards that have lost their majority to `silent`: the nodes that do not respond or have no usable replica. */
export function checkLostMajorities(health: ClusterHealth, silent: readonly NodeId[]): readonly RecoveryFinding[] {
  const unknownShards = shardsInUnknownState(health);
  const lostShards = health.allShards
    .filter(({ state, excluded }) => state === 'noMajority' && excluded.some(({ node }) => silent.includes(node)))
    .filter(({ shard }) => !unknownShards.includes(shard.id));
  if (lostShards.length === 0) return [];
  const needed = silent.filter((id) => lostShards.some(({ excluded }) => excluded.some(({ node }) => node === id)));
  return [
    { type: 'majorityLost', severity: 'problem', shards: lostShards.map(({ shard }) => shard.id), silent, needed },
  ];
}

export function checkPostRecoveryState(map: ClusterMap, wallMs: number): readonly RecoveryFinding[] {
  const { recovery, replication, nodes, shards } = map;
  if (recovery === undefined) return [];
  const findings: RecoveryFinding[] = [];
  const lostShards = shards.filter(({ isLost }) => isLost === true).map(({ id }) => id);
  if (lostShards.length > 0) findings.push({ type: 'rangesLost', severity: 'problem', shards: lostShards });
  if (nodes.length < replication)
    findings.push({ type: 'tooFewNodes', severity: 'problem', nodes: nodes.length, replication });
  if (areLocksSuspended(map, wallMs))
    findings.push({ type: 'locksHeld', severity: 'warning', untilMs: recovery.locksHeldUntilMs });
  return findings;
}

export function checkRecovery(health: ClusterHealth, wallMs: number): readonly RecoveryFinding[] {
  const nodesWithoutData = health.nodes
    .filter(({ status, isHeardByPeers }) => (status === undefined ? !isHeardByPeers : hasLostAllReplicas(status)))
    .map(({ id }) => id);
  return [...checkLostMajorities(health, nodesWithoutData), ...checkPostRecoveryState(health.map, wallMs)];
}
