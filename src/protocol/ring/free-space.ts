/**
 * Adapts a planned placement to the free space of the nodes. Pure.
 *
 * 1. No replica leaves a node for lack of space.
 * 2. A move that only balances is left out if its target has no space. The moves that remain are part of a shortest way
 *    to a balanced placement, so repeated planning comes to an end, and the node gets its share once it has space.
 * 3. A replica that must be placed goes to another node with space, within the bounds of the failure domains.
 */
import type { NodeId, ShardId } from '../../base/index.js';
import { hostOf, type PlacementNode } from './domains.js';
import { DomainSpread } from './spread.js';

export type FreeSpace = {
  /** The bytes that the node can receive. With 0, it does not even receive an empty replica. */
  spareBytes(node: NodeId): number;
  shardBytes(shardId: ShardId): number;
  /** Whether a replica that finds no space within the bounds of its failure domains is placed outside them. */
  readonly ignoresDomains?: boolean;
};

export const unlimitedSpace: FreeSpace = { spareBytes: () => Number.POSITIVE_INFINITY, shardBytes: () => 0 };

/** A replica that a node does not receive unless it has more than `neededBytes` to spare. */
export type WithheldReplica = { readonly shardId: ShardId; readonly node: NodeId; readonly neededBytes: number };

/** Balancing needs this multiple of a shard's size, so that it never leaves a node on the verge of being full. */
const balancingSpaceFactor = 2;

export class FreeSpaceBudget {
  readonly withheldReplicas: WithheldReplica[] = [];
  /** The shards that need a new replica for which no node has space. */
  readonly unplacedShards: ShardId[] = [];
  private readonly spareBytes: Map<NodeId, number>;
  private readonly replicaCounts: Map<NodeId, number>;
  private readonly indexByNode: ReadonlyMap<NodeId, number>;
  private readonly spread: DomainSpread;

  /** `plannedCounts` has the number of replicas that the plan gives each node. */
  constructor(
    private readonly nodes: readonly PlacementNode[],
    private readonly replication: number,
    private readonly space: FreeSpace,
    plannedCounts: ReadonlyMap<NodeId, number> = new Map(),
  ) {
    this.spareBytes = new Map(nodes.map(({ id }) => [id, space.spareBytes(id)]));
    this.replicaCounts = new Map(plannedCounts);
    this.indexByNode = new Map(nodes.map(({ id }, index) => [id, index]));
    this.spread = new DomainSpread(nodes, replication);
  }

  /** Returns the nodes that the shard gets in place of `plannedNodes`, and deducts the space that it takes on them. */
  fitToSpace(shardId: ShardId, currentNodes: readonly NodeId[], plannedNodes: readonly NodeId[]): readonly NodeId[] {
    const bytes = this.space.shardBytes(shardId);
    const stayingNodes = currentNodes.filter((node) => this.indexByNode.has(node));
    const neededBytes = stayingNodes.length < this.replication ? bytes : balancingSpaceFactor * bytes;
    const hasSpace = (node: NodeId): boolean =>
      currentNodes.includes(node) || neededBytes < (this.spareBytes.get(node) ?? 0);
    let chosenNodes = plannedNodes;
    if (!plannedNodes.every(hasSpace)) {
      for (const node of plannedNodes) if (!hasSpace(node)) this.withheldReplicas.push({ shardId, node, neededBytes });
      const completedNodes = this.fillRemaining(plannedNodes.filter(hasSpace), stayingNodes, hasSpace);
      const mustRespectDomains = stayingNodes.length < this.replication && this.space.ignoresDomains !== true;
      const isPlaced =
        completedNodes !== undefined &&
        !(
          mustRespectDomains &&
          this.countWithinDomainBounds(completedNodes) < this.countWithinDomainBounds(plannedNodes)
        );
      if (!isPlaced) this.unplacedShards.push(shardId);
      chosenNodes = isPlaced ? completedNodes : currentNodes;
      for (const node of plannedNodes) addTo(this.replicaCounts, node, -1);
      for (const node of chosenNodes) addTo(this.replicaCounts, node, 1);
    }
    for (const node of chosenNodes) if (!currentNodes.includes(node)) addTo(this.spareBytes, node, -bytes);
    return chosenNodes;
  }

  /** Fills the places that are left, first with the replicas that were to leave. */
  private fillRemaining(
    keptNodes: readonly NodeId[],
    stayingNodes: readonly NodeId[],
    hasSpace: (node: NodeId) => boolean,
  ): readonly NodeId[] | undefined {
    const chosenNodes = [...keptNodes];
    const isAvailable = (node: NodeId): boolean => !chosenNodes.includes(node) && hasSpace(node);
    while (chosenNodes.length < this.replication) {
      const candidates = stayingNodes.some(isAvailable) ? stayingNodes : this.nodes.map(({ id }) => id);
      const nextNode = this.bestCandidate(candidates.filter(isAvailable), chosenNodes);
      if (nextNode === undefined) return undefined;
      chosenNodes.push(nextNode);
    }
    const isWorse =
      stayingNodes.length === this.replication &&
      this.countWithinDomainBounds(chosenNodes) < this.countWithinDomainBounds(stayingNodes);
    return isWorse ? stayingNodes : chosenNodes;
  }

  private bestCandidate(candidates: readonly NodeId[], chosenNodes: readonly NodeId[]): NodeId | undefined {
    const hosts = new Set(chosenNodes.map((id) => hostOf(this.nodeOf(id))));
    const rankedCandidates = candidates.map((id) => ({
      id,
      spread: this.countWithinDomainBounds([...chosenNodes, id]),
      sharesHost: Number(hosts.has(hostOf(this.nodeOf(id)))),
      load: (this.replicaCounts.get(id) ?? 0) / this.nodeOf(id).weight,
    }));
    return rankedCandidates.sort((a, b) => b.spread - a.spread || a.sharesHost - b.sharesHost || a.load - b.load)[0]
      ?.id;
  }

  /** The number of these replicas that are within the bounds of their failure domains. */
  private countWithinDomainBounds(chosenNodes: readonly NodeId[]): number {
    this.spread.clear();
    return this.spread.addAdmissible(chosenNodes.map((id) => this.indexByNode.get(id) as number)).length;
  }

  private nodeOf(id: NodeId): PlacementNode {
    return this.nodes[this.indexByNode.get(id) as number] as PlacementNode;
  }
}

function addTo(sums: Map<NodeId, number>, node: NodeId, amount: number): void {
  sums.set(node, (sums.get(node) ?? 0) + amount);
}
