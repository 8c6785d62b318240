/** Whether the cluster can replace a node. Pure. */
import type { NodeId } from '../../base/index.js';
import { type ClusterHealth, isServing } from '../../protocol/health/index.js';
import type { MapShard } from '../../protocol/wire/index.js';

/** Whether the replicas of a node can be moved to other nodes, or what prevents that. */
export type Replacement = 'possible' | 'noSpareNode' | 'noManager' | 'noMajority';

export function replacementOf(node: NodeId, health: ClusterHealth): Replacement {
  const { map, shards, system } = health;
  if (system === undefined || !isServing(system)) return 'noManager';
  const receivers = map.nodes.filter(({ id, condition }) => id !== node && condition === 'up' && health.isUp(id));
  if (receivers.length < map.replication) return 'noSpareNode';
  const isHeld = ({ replicas, leaving }: MapShard): boolean =>
    leaving.includes(node) || replicas.some(({ nodeId }) => nodeId === node);
  return shards.some(({ shard, state }) => state === 'noMajority' && isHeld(shard)) ? 'noMajority' : 'possible';
}
