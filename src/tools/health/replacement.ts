/** Whether the cluster can replace a node. Pure. */
import type { NodeId } from '../../base/index.js';
import { type ClusterHealth, isServing } from '../../protocol/health/index.js';
import type { MapShard } from '../../protocol/wire/index.js';

/** Whether the replicas of a node can be moved to other nodes, or what prevents that. */
export type NodeReplaceability = 'possible' | 'noSpareNode' | 'noManager' | 'noMajority';

export function replaceabilityOf(node: NodeId, health: ClusterHealth): NodeReplaceability {
  const { map, shards, system } = health;
  if (system === undefined || !isServing(system)) return 'noManager';
  const candidateNodes = map.nodes.filter(({ id, condition }) => id !== node && condition === 'up' && health.isUp(id));
  if (candidateNodes.length < map.replication) return 'noSpareNode';
  const hasReplicaOnNode = ({ replicas, leaving }: MapShard): boolean =>
    leaving.includes(node) || replicas.some(({ nodeId }) => nodeId === node);
  return shards.some(({ shard, state }) => state === 'noMajority' && hasReplicaOnNode(shard))
    ? 'noMajority'
    : 'possible';
}
