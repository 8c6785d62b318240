/** Injects the faults of a self-managed cluster: admin commands, restarts, upgrades and the loss of machines. */

import { replicaNodesOf, upNodesOf } from '../../../../src/node/cluster/placement/planning.js';
import { allShards, canPackLeaders, isMoving, type ManagerRequest } from '../../../../src/protocol/wire/index.js';
import { hasAllVoters } from '../../checkers/convergence.js';
import { splitRequestFor } from '../../workloads/split-load.js';
import type { SimCluster } from '../sim-cluster.js';
import type { SimNode } from '../sim-node.js';
import { dataLossKinds } from './cluster-faults.js';
import type { FaultInjectorDeps } from './fault-injector.js';
import type { SimFault } from './faults.js';

export type ClusterFaultInjectorDeps = {
  readonly cluster: SimCluster;
  /** Sends an admin command to the manager and ignores the response. */
  readonly sendCommand: (request: ManagerRequest) => void;
  /** All faults of the run. */
  readonly faults: () => readonly SimFault[];
  /** Whether the workloads allow the loss of this node's data. */
  readonly canLoseNode: (node: SimNode) => boolean;
};

/** Such a replica still votes, but is discarded as soon as the others have agreed. */
const hasDamagedReplica = ({ host }: SimNode): boolean =>
  [...(host?.replicas() ?? [])].some(({ damage }) => damage !== undefined);

export class ClusterFaultInjector {
  /** Machines that currently lack data. Losing another one could be one too many. */
  private readonly nodesMissingData = new Set<SimNode>();

  constructor(private readonly deps: ClusterFaultInjectorDeps) {}

  get injectorHooks(): Pick<
    FaultInjectorDeps,
    'canLoseData' | 'onDataLost' | 'changeMembership' | 'injectClusterFault'
  > {
    return {
      canLoseData: (node) => this.canLoseNode(node) && this.deps.cluster.unsettledReason() === undefined,
      onDataLost: (node) => void this.nodesMissingData.add(node),
      changeMembership: () => false,
      injectClusterFault: (fault) => this.inject(fault),
    };
  }

  /** After the last fault, keeps undoing the admin commands that prevent the cluster from settling. */
  unblockSettling(): void {
    const { cluster, sendCommand } = this.deps;
    const { map } = cluster;
    if (map.settings.level) sendCommand({ op: 'settings', set: { level: 0 } });
    // Some nodes were stopping when the faults ended.
    for (const node of cluster.nodes) node.start();
    if (upNodesOf(map).length < map.replication) {
      // A node that was already dead may have been counted when replication 5 was requested.
      if (map.replication === 5) sendCommand({ op: 'settings', set: { replication: 3 } });
      for (const { id, condition } of map.nodes) {
        if (condition === 'draining' || condition === 'drained') sendCommand({ op: 'recommission', node: id });
      }
    }
    cluster.world.schedule(4000, () => this.unblockSettling());
  }

  /** Whether another machine may lose its data. */
  get canLoseAnotherNode(): boolean {
    const { cluster } = this.deps;
    for (const node of this.nodesMissingData) if (hasAllVoters(node)) this.nodesMissingData.delete(node);
    const isReplaced = (node: SimNode): boolean =>
      allShards(cluster.map).every(
        (shard) => !replicaNodesOf(shard).includes(node.id) && !shard.leaving.includes(node.id),
      );
    return (
      cluster.clusterChecks.map !== undefined &&
      this.nodesMissingData.size === 0 &&
      !cluster.nodes.some(hasDamagedReplica) &&
      [...cluster.deadNodes].every(isReplaced)
    );
  }

  private canLoseNode(node: SimNode): boolean {
    return this.canLoseAnotherNode && this.deps.canLoseNode(node);
  }

  private inject(fault: SimFault): (() => void) | undefined {
    const { cluster } = this.deps;
    const { map } = cluster;
    const targetNode = cluster.nodes[fault.nodes[0] as number] as SimNode;
    const isMember = map.nodes.some(({ id }) => id === targetNode.id);
    const { id: node } = targetNode;
    switch (fault.kind) {
      case 'join': {
        const spare = cluster.spares.find(
          (candidate) => candidate.isRetired && candidate.startCount === 0 && !cluster.deadNodes.has(candidate),
        );
        if (spare === undefined) return undefined;
        spare.isRetired = false;
        spare.start();
        return () => {};
      }
      case 'drain':
      case 'recommission':
      case 'decommission':
        if (!isMember) return undefined;
        this.deps.sendCommand({ op: fault.kind, node });
        return () => {
          // The operator repeats the command.
          if (fault.strength < 0.5) this.deps.sendCommand({ op: fault.kind as 'decommission', node });
        };
      case 'move':
      case 'cancel-move':
        return this.moveShard(fault);
      case 'split':
      case 'grow': {
        const splitRequest = splitRequestFor(fault, map);
        if (splitRequest === undefined) return undefined;
        this.deps.sendCommand(splitRequest);
        return () => {};
      }
      case 'set-moves': {
        const leaders = canPackLeaders(map) ? 'spread' : 'packed';
        this.deps.sendCommand({ op: 'settings', set: { maxMoves: 1 + Math.floor(fault.strength * 4), leaders } });
        return () => {};
      }
      case 'set-replication': {
        const replicationChoices = this.deps.faults().some(({ kind }) => dataLossKinds.includes(kind))
          ? [3, 5]
          : [1, 3, 5];
        const otherCounts = replicationChoices.filter(
          (count) => count !== map.replication && count <= upNodesOf(map).length,
        );
        const replication = otherCounts[Math.floor(fault.strength * otherCounts.length)];
        if (replication === undefined) return undefined;
        this.deps.sendCommand({ op: 'settings', set: { replication } });
        return () => {};
      }
      case 'restart':
        if (targetNode.host === undefined || targetNode.process?.isPaused !== false) return undefined;
        void targetNode.stop().catch((error: unknown) => this.deps.cluster.world.fail(error));
        return () => {
          if (targetNode.isUp) targetNode.crash(false);
          targetNode.start();
        };
      case 'die':
        return this.killPermanently(targetNode, fault);
      case 'lose-disk':
        if (
          !this.canLoseNode(targetNode) ||
          !targetNode.isUp ||
          !isMember ||
          !cluster.clusterChecks.canLoseNode(targetNode.id)
        )
          return undefined;
        if (targetNode.isAheadOfClock(fault.forMs)) return undefined;
        targetNode.crash(true);
        targetNode.wipe();
        this.nodesMissingData.add(targetNode);
        return () => targetNode.start();
      case 'update':
        return isMember && cluster.clusterChecks.map !== undefined ? this.upgrade(targetNode, fault) : undefined;
      default:
        return undefined;
    }
  }

  /** Ends an upgrade: the operator lets the feature level rise, at times while a node stops or crashes. */
  private upgrade(node: SimNode, { strength }: SimFault): (() => void) | undefined {
    const { cluster, sendCommand } = this.deps;
    if (!cluster.map.settings.level) return undefined;
    const liftHold = (): void => sendCommand({ op: 'settings', set: { level: 0 } });
    liftHold();
    if (strength < 0.3 || node.process?.isPaused !== false) return liftHold;
    if (strength < 0.6 && node.host !== undefined)
      void node.stop().catch((error: unknown) => cluster.world.fail(error));
    else node.crash(strength > 0.8);
    return () => {
      if (node.isUp) node.crash(false);
      node.start();
      liftHold();
    };
  }

  private moveShard({ kind, nodes, strength }: SimFault): (() => void) | undefined {
    const { cluster } = this.deps;
    const shards = allShards(cluster.map);
    if (kind === 'cancel-move') {
      const shard = shards.find(isMoving);
      if (shard === undefined) return undefined;
      cluster.wasShardMoved = true;
      this.deps.sendCommand({ op: 'cancelMove', shard: shard.id });
      return () => {};
    }
    const shard = shards[Math.floor(strength * shards.length)];
    if (shard === undefined) return undefined;
    const replicaNodes = replicaNodesOf(shard);
    const candidateNodes = nodes.map((index) => cluster.nodes[index]?.id);
    const from = candidateNodes.find((id) => id !== undefined && replicaNodes.includes(id));
    const to = upNodesOf(cluster.map).find(({ id }) => !replicaNodes.includes(id))?.id;
    if (from === undefined || to === undefined) return undefined;
    cluster.wasShardMoved = true;
    this.deps.sendCommand({ op: 'move', shard: shard.id, from, to });
    return () => {};
  }

  /** Kills a machine that never returns, or returns only when it is no longer needed. */
  private killPermanently(node: SimNode, { strength }: SimFault): (() => void) | undefined {
    const { cluster } = this.deps;
    if (!this.canLoseNode(node) || !node.isUp || !cluster.clusterChecks.canLoseNode(node.id)) return undefined;
    const remainingNodes = upNodesOf(cluster.map).filter(
      ({ id }) => id !== node.id && !cluster.deadNodes.has(cluster.node(id)),
    );
    if (remainingNodes.length < cluster.map.replication) return undefined;
    cluster.kill(node, strength < 0.5);
    if (strength % 0.5 < 0.25) return () => {};
    this.deps.cluster.world.schedule(8000 * strength, () => cluster.revive(node));
    return () => {};
  }
}
