/** A node that joins with a full disk, which stays full after the faults have ended. Repairs and drains must end without it. */
import { holdsNoReplicas, upNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { allShards, isMoving } from '../../../../src/protocol/wire/index.js';
import type { SimCluster } from '../sim-cluster.js';
import type { SimNode } from '../sim-node.js';

export class FullNode {
  constructor(
    private readonly cluster: SimCluster,
    private readonly node: SimNode,
  ) {
    node.machine.hasOnlyReserve = true;
  }

  join(): void {
    if (this.cluster.deadNodes.has(this.node)) return;
    this.node.isRetired = false;
    this.node.start();
  }

  /** Whether the cluster has done all that it can do while the disk is full. */
  get isBypassed(): boolean {
    const { cluster, node } = this;
    const { map, members } = cluster;
    const usableNodes = upNodesOf(map).filter(({ id }) => id !== node.id && members.includes(cluster.node(id)));
    if (usableNodes.length < map.replication) return true;
    // An administrator may have made the node a voter, which cannot receive a snapshot.
    if (cluster.wasShardMoved && !holdsNoReplicas(map, node.id)) return true;
    return (
      allShards(map).every((shard) => !isMoving(shard) && shard.replicas.length === map.replication) &&
      map.nodes.every((mapNode) => usableNodes.includes(mapNode) || holdsNoReplicas(map, mapNode.id))
    );
  }

  freeSpace(): void {
    this.node.machine.hasOnlyReserve = false;
  }
}
