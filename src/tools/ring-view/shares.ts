/** Each node's share of the ring and of the replicas: its fair share by weight, and its actual share. */
import type { NodeId } from '../../base/index.js';
import { fairShares, ringSize, virtualPointCount } from '../../protocol/ring/index.js';
import type { RingLayout } from './layout.js';

export type NodeShare = {
  readonly id: NodeId;
  readonly zone: string;
  readonly weight: number;
  readonly virtualNodes: number;
  /** A fraction from 0 to 1, like `heldShare`. */
  readonly wantedShare: number;
  readonly heldShare: number;
  readonly replicas: number;
  readonly preferredLeaders: number;
};

export function sharesOf({ nodes, shards, replication }: RingLayout): readonly NodeShare[] {
  const fairReplicaCounts = fairShares(nodes, shards.length, replication);
  const replicas = shards.reduce((sum, shard) => sum + shard.replicas.length, 0);
  const totalPositions = ringSize * (replicas / Math.max(1, shards.length));
  return nodes.map(({ id, zone, weight }, index) => {
    const nodeShards = shards.filter((shard) => shard.replicas.includes(id));
    return {
      id,
      zone,
      weight,
      virtualNodes: virtualPointCount(weight),
      wantedShare: shards.length === 0 ? 0 : (fairReplicaCounts[index] as number) / (shards.length * replication),
      heldShare: replicas === 0 ? 0 : nodeShards.reduce((sum, { start, end }) => sum + end - start, 0) / totalPositions,
      replicas: nodeShards.length,
      preferredLeaders: shards.filter((shard) => shard.replicas[0] === id).length,
    };
  });
}
