/** A node that joins with a full disk, which stays full after the faults have ended. Repairs and drains must end without it. */
import { holdsNothing, receivers } from '../../src/node/cluster/planning.js';
import { allShards, isMoving } from '../../src/protocol/wire/index.js';
import type { SimCluster } from './sim-cluster.js';
import type { SimNode } from './sim-node.js';

export class FullNode {
  constructor(
    private readonly cluster: SimCluster,
    private readonly node: SimNode,
  ) {
    node.machine.isDownToReserve = true;
  }

  join(): void {
    if (this.cluster.dead.has(this.node)) return;
    this.node.isRetired = false;
    this.node.start();
  }

  /** Whether the cluster has done all that it can do while the disk is full. */
  get isBypassed(): boolean {
    const { cluster, node } = this;
    const { map, members } = cluster;
    const usable = receivers(map).filter(({ id }) => id !== node.id && members.includes(cluster.node(id)));
    if (usable.length < map.replication) return true;
    // An administrator may have made the node a voter, which cannot receive a snapshot.
    if (cluster.wasShardMoved && !holdsNothing(map, node.id)) return true;
    return (
      allShards(map).every((shard) => !isMoving(shard) && shard.replicas.length === map.replication) &&
      map.nodes.every((other) => usable.includes(other) || holdsNothing(map, other.id))
    );
  }

  freeSpace(): void {
    this.node.machine.isDownToReserve = false;
  }
}
