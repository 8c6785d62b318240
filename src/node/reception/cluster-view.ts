/** What a node knows of its cluster, and what follows from that for its subscriptions. */
import type { NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';

export type ReceptionClusterView = {
  readonly map: () => ClusterMap;
  /** Whether the node's Raft messages arrive. True for this node. */
  readonly hasRecentContact: (node: NodeId) => boolean;
  readonly leaderOf: (shard: ShardId) => NodeId | undefined;
  /** Whether nodes of another cluster are in the queue groups too. */
  readonly hasStrays: () => boolean;
};

/** Whether most shards have no majority among the nodes that this one hears. */
export function lacksMajority({ map, hasRecentContact }: ReceptionClusterView): boolean {
  const { nodes, shards } = map();
  if (nodes.every(({ id }) => hasRecentContact(id))) return false;
  const reachableShards = shards.filter(
    ({ replicas }) => 2 * replicas.filter(({ nodeId }) => hasRecentContact(nodeId)).length > replicas.length,
  );
  return 2 * reachableShards.length < shards.length;
}

/** The buckets that a node serves without a leader. */
export const bucketsServedEverywhere = ({ buckets }: ClusterMap): readonly string[] =>
  buckets
    .filter(({ mode, isRemoved }) => !isRemoved && (mode === 'available' || mode === 'leaderless'))
    .map(({ name }) => name);
