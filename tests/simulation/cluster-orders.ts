/** Injects the faults of a self-managed cluster: admin commands, restarts, upgrades and the loss of machines. */

import { isMoving, receivers, replicaNodesOf } from '../../src/node/cluster/planning.js';
import { allShards, type ManagerRequest, mayPackLeaders } from '../../src/protocol/wire/index.js';
import { isWhole } from './agreement.js';
import { losingKinds } from './cluster-faults.js';
import type { Fault } from './faults.js';
import type { InjectionParts } from './injection.js';
import type { SimCluster } from './sim-cluster.js';
import type { SimNode } from './sim-node.js';
import { splitOrderOf } from './split-load.js';

export type ClusterOrdersParts = {
  readonly cluster: SimCluster;
  /** Sends an admin command to the manager and ignores the response. */
  readonly order: (request: ManagerRequest) => void;
  /** All faults of the run. */
  readonly faults: () => readonly Fault[];
  /** Whether the workloads allow the loss of this node's data. */
  readonly maySpare: (node: SimNode) => boolean;
};

export class ClusterOrders {
  /** Machines that currently lack data. Losing another one could be one too many. */
  private readonly lost = new Set<SimNode>();

  constructor(private readonly parts: ClusterOrdersParts) {}

  get forInjection(): Pick<InjectionParts, 'mayLose' | 'onLost' | 'changeMembership' | 'onCluster'> {
    return {
      mayLose: (node) => this.maySpare(node) && this.parts.cluster.whatIsLeft() === undefined,
      onLost: (node) => void this.lost.add(node),
      changeMembership: () => false,
      onCluster: (fault) => this.begin(fault),
    };
  }

  /** After the last fault, keeps undoing the admin commands that prevent the cluster from settling. */
  makeSpace(): void {
    const { cluster, order } = this.parts;
    const { map } = cluster;
    if (map.settings.level) order({ op: 'settings', set: { level: 0 } });
    // Some nodes were stopping when the faults ended.
    for (const node of cluster.nodes) node.start();
    if (receivers(map).length < map.replication) {
      // A node that was already dead may have been counted when replication 5 was requested.
      if (map.replication === 5) order({ op: 'settings', set: { replication: 3 } });
      for (const { id, condition } of map.nodes) {
        if (condition === 'draining' || condition === 'drained') order({ op: 'recommission', node: id });
      }
    }
    cluster.world.at(4000, () => this.makeSpace());
  }

  /** Whether another machine may lose its data. */
  get isSpare(): boolean {
    const { cluster } = this.parts;
    for (const node of this.lost) if (isWhole(node)) this.lost.delete(node);
    const isReplaced = (node: SimNode): boolean =>
      allShards(cluster.map).every(
        (shard) => !replicaNodesOf(shard).includes(node.id) && !shard.leaving.includes(node.id),
      );
    return cluster.truth.map !== undefined && this.lost.size === 0 && [...cluster.dead].every(isReplaced);
  }

  private maySpare(node: SimNode): boolean {
    return this.isSpare && this.parts.maySpare(node);
  }

  private begin(fault: Fault): (() => void) | undefined {
    const { cluster } = this.parts;
    const { map } = cluster;
    const first = cluster.nodes[fault.nodes[0] as number] as SimNode;
    const isMember = map.nodes.some(({ id }) => id === first.id);
    const { id: node } = first;
    switch (fault.kind) {
      case 'join': {
        const spare = cluster.spares.find((one) => one.isRetired && one.starts === 0 && !cluster.dead.has(one));
        if (spare === undefined) return undefined;
        spare.isRetired = false;
        spare.start();
        return () => {};
      }
      case 'drain':
      case 'recommission':
      case 'decommission':
        if (!isMember) return undefined;
        this.parts.order({ op: fault.kind, node });
        return () => {
          // The operator repeats the command.
          if (fault.strength < 0.5) this.parts.order({ op: fault.kind as 'decommission', node });
        };
      case 'move':
      case 'cancel-move':
        return this.moveShard(fault);
      case 'split':
      case 'grow': {
        const order = splitOrderOf(fault, map);
        if (order === undefined) return undefined;
        this.parts.order(order);
        return () => {};
      }
      case 'set-moves': {
        const leaders = mayPackLeaders(map) ? 'spread' : 'packed';
        this.parts.order({ op: 'settings', set: { maxMoves: 1 + Math.floor(fault.strength * 4), leaders } });
        return () => {};
      }
      case 'set-replication': {
        const counts = this.parts.faults().some(({ kind }) => losingKinds.includes(kind)) ? [3, 5] : [1, 3, 5];
        const others = counts.filter((count) => count !== map.replication && count <= receivers(map).length);
        const replication = others[Math.floor(fault.strength * others.length)];
        if (replication === undefined) return undefined;
        this.parts.order({ op: 'settings', set: { replication } });
        return () => {};
      }
      case 'restart':
        if (first.host === undefined || first.life?.isPaused !== false) return undefined;
        void first.stop().catch((error: unknown) => this.parts.cluster.world.fail(error));
        return () => {
          if (first.isUp) first.crash(false);
          first.start();
        };
      case 'die':
        return this.die(first, fault);
      case 'lose-disk':
        if (!this.maySpare(first) || !first.isUp || !isMember || !cluster.truth.maySpare(first.id)) return undefined;
        if (first.isAheadOfClock(fault.forMs)) return undefined;
        first.crash(true);
        first.wipe();
        this.lost.add(first);
        return () => first.start();
      case 'update':
        return this.update(first, fault);
      default:
        return undefined;
    }
  }

  /**
   * Upgrades a node: it stops or crashes, and returns with the newest version. Some upgrades hold the feature level
   * meanwhile.
   */
  private update(drawn: SimNode, { strength }: Fault): (() => void) | undefined {
    const node = drawn.isOld ? drawn : this.parts.cluster.nodes.find(({ isOld, isUp }) => isOld && isUp);
    if (node?.life?.isPaused !== false) return undefined;
    const isHeld = strength < 0.2;
    if (isHeld) this.parts.order({ op: 'settings', set: { level: 1 } });
    if (strength < 0.6 && node.host !== undefined)
      void node.stop().catch((error: unknown) => this.parts.cluster.world.fail(error));
    else node.crash(strength > 0.8);
    return () => {
      if (node.isUp) node.crash(false);
      node.install(false);
      node.start();
      if (isHeld) this.parts.order({ op: 'settings', set: { level: 0 } });
    };
  }

  private moveShard({ kind, nodes, strength }: Fault): (() => void) | undefined {
    const { cluster } = this.parts;
    const all = allShards(cluster.map);
    if (kind === 'cancel-move') {
      const shard = all.find(isMoving);
      if (shard === undefined) return undefined;
      cluster.wasShardMoved = true;
      this.parts.order({ op: 'cancelMove', shard: shard.id });
      return () => {};
    }
    const shard = all[Math.floor(strength * all.length)];
    if (shard === undefined) return undefined;
    const homes = replicaNodesOf(shard);
    const order = nodes.map((at) => cluster.nodes[at]?.id);
    const from = order.find((id) => id !== undefined && homes.includes(id));
    const to = receivers(cluster.map).find(({ id }) => !homes.includes(id))?.id;
    if (from === undefined || to === undefined) return undefined;
    cluster.wasShardMoved = true;
    this.parts.order({ op: 'move', shard: shard.id, from, to });
    return () => {};
  }

  /** Kills a machine that never returns, or returns only when it is no longer needed. */
  private die(node: SimNode, { strength }: Fault): (() => void) | undefined {
    const { cluster } = this.parts;
    if (!this.maySpare(node) || !node.isUp || !cluster.truth.maySpare(node.id)) return undefined;
    const left = receivers(cluster.map).filter(({ id }) => id !== node.id && !cluster.dead.has(cluster.node(id)));
    if (left.length < cluster.map.replication) return undefined;
    cluster.kill(node, strength < 0.5);
    if (strength % 0.5 < 0.25) return () => {};
    this.parts.cluster.world.at(8000 * strength, () => cluster.revive(node));
    return () => {};
  }
}
