/** What a node knows of its cluster, and what follows from that for its subscriptions. */
import type { NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';

export type ClusterView = {
  readonly map: () => ClusterMap;
  /** Whether the node's Raft messages arrive. True for this node. */
  readonly hears: (node: NodeId) => boolean;
  readonly leaderOf: (shard: ShardId) => NodeId | undefined;
  /** Whether nodes of another cluster are in the queue groups too. */
  readonly hasStrays: () => boolean;
};

/** Whether most shards have no majority among the nodes that this one hears. */
export function lacksMajority({ map, hears }: ClusterView): boolean {
  const { nodes, shards } = map();
  if (nodes.every(({ id }) => hears(id))) return false;
  const reached = shards.filter(
    ({ replicas }) => 2 * replicas.filter(({ nodeId }) => hears(nodeId)).length > replicas.length,
  );
  return 2 * reached.length < shards.length;
}

/** The buckets that a node serves without a leader. */
export const bucketsOfEveryNode = ({ buckets }: ClusterMap): readonly string[] =>
  buckets
    .filter(({ mode, isRemoved }) => !isRemoved && (mode === 'available' || mode === 'leaderless'))
    .map(({ name }) => name);
