/**
 * The working assignment of shards to nodes while a plan is computed. A slot is one replica on one node. It uses
 * plain mutable typed arrays: a plan of 100,000 shards accesses them hundreds of millions of times, and a shard-by-node
 * table would take hundreds of megabytes.
 *
 * Invariants:
 * 1. A shard is held by at most `replication` nodes, all distinct.
 * 2. The nodes that hold a shard are within the bounds of their domains, or can be completed to be (`DomainSpread`).
 * 3. Every slot is in its node's linked list, so a node's shards are found without scanning all shards.
 */
import { assert } from '../../base/index.js';
import type { DomainSpread } from './spread.js';

export type NodeLimits = {
  readonly minReplicas: number;
  readonly maxReplicas: number;
  readonly fair: number;
  /** Additional replicas on the node that count as load but never move. */
  readonly fixedReplicas: number;
};

/** Shards and nodes are numbered from 0. */
export type AssignmentProblem = {
  readonly shardCount: number;
  /** The failure domain bounds of the nodes, for `replication` replicas. */
  readonly spread: DomainSpread;
  readonly limits: readonly NodeLimits[];
  /** The number of replicas of each shard. */
  readonly replication: number;
  /** The current nodes of each shard. The first is kept if possible. */
  readonly currentNodes: readonly (readonly number[])[];
  /** The nodes allowed for each shard. If absent, all are. */
  readonly allowedNodes?: readonly (readonly number[])[];
  /** Returns the first node early in the shard's ring walk that `accept` accepts. If absent, no node is preferred. */
  readonly findOnRingWalk?: (shard: number, accept: (node: number) => boolean) => number | undefined;
};

/** No node, or no slot. */
export const noIndex = -1;

export class AssignmentTable {
  readonly nodeCount: number;
  readonly load: Int32Array;
  readonly replication: number;
  readonly zoneOf: Int32Array;
  /** Caches what the problem's `spread` currently holds: the nodes of `cachedSpreadShard`, except `spreadExcludedNode`. */
  private cachedSpreadShard = noIndex;
  private spreadExcludedNode = noIndex;
  private readonly replicaCounts: Uint8Array;
  /** The node of slot `shard * replication + replica`, and the slot's neighbours in the list of that node. */
  private readonly nodeBySlot: Int32Array;
  private readonly nextSlot: Int32Array;
  private readonly previousSlot: Int32Array;
  private readonly headSlotByNode: Int32Array;
  /** 1 for a slot that is not in the current placement. */
  private readonly isNewSlot: Uint8Array;

  constructor(readonly problem: AssignmentProblem) {
    const { shardCount, spread, replication, limits, currentNodes } = problem;
    this.nodeCount = limits.length;
    this.replication = replication;
    this.zoneOf = spread.zoneOf;
    this.load = Int32Array.from(limits, ({ fixedReplicas }) => fixedReplicas);
    this.replicaCounts = new Uint8Array(shardCount);
    this.nodeBySlot = new Int32Array(shardCount * replication).fill(noIndex);
    this.nextSlot = new Int32Array(shardCount * replication).fill(noIndex);
    this.previousSlot = new Int32Array(shardCount * replication).fill(noIndex);
    this.headSlotByNode = new Int32Array(this.nodeCount).fill(noIndex);
    this.isNewSlot = new Uint8Array(shardCount * replication);
    const hasSurplus = currentNodes.map((nodes) => nodes.length > replication);
    // The shards are added in reverse order, because each node's linked list grows at its head.
    for (let shard = shardCount - 1; shard >= 0; shard--) if (!hasSurplus[shard]) this.keepCurrentReplicas(shard);
    for (let shard = shardCount - 1; shard >= 0; shard--) if (hasSurplus[shard]) this.keepCurrentReplicas(shard);
  }

  /** Keeps the replicas that may stay: the first one, then those on the nodes with the lowest load for their share. */
  private keepCurrentReplicas(shard: number): void {
    const nodes = this.problem.currentNodes[shard] as readonly number[];
    const [firstNode = noIndex] = nodes;
    const orderedNodes =
      nodes.length <= this.replication ? nodes : [firstNode, ...this.sortByLoadRatio(nodes.slice(1))];
    for (const node of orderedNodes) {
      if (this.missingReplicas(shard) > 0 && this.canPlace(shard, node, noIndex)) this.addReplica(shard, node);
    }
  }

  /** The node's load relative to its fair load. */
  loadRatio(node: number): number {
    return (this.load[node] as number) / Math.max((this.problem.limits[node] as NodeLimits).fair, 1e-3);
  }

  private sortByLoadRatio(nodes: readonly number[]): readonly number[] {
    return [...nodes].sort((a, b) => this.loadRatio(a) - this.loadRatio(b) || a - b);
  }

  /** The number of replicas that the shard still lacks. */
  missingReplicas(shard: number): number {
    return this.replication - (this.replicaCounts[shard] as number);
  }

  /** Whether the shard may be placed on `to` after leaving `from`, which may be `noIndex`. */
  canPlace(shard: number, to: number, from: number): boolean {
    return to !== from && this.spreadOf(shard, from).admits(to);
  }

  /** Returns false if the shard fits on no node of the zone, even after leaving `from`. */
  canEnterZone(shard: number, zone: number, from: number): boolean {
    return this.spreadOf(shard, from).canAdmitInZone(zone);
  }

  private spreadOf(shard: number, excludedNode: number): DomainSpread {
    const { spread } = this.problem;
    if (shard === this.cachedSpreadShard && excludedNode === this.spreadExcludedNode) return spread;
    this.cachedSpreadShard = shard;
    this.spreadExcludedNode = excludedNode;
    spread.clear();
    const firstSlot = shard * this.replication;
    for (let slot = firstSlot; slot < firstSlot + this.replication; slot++) {
      const node = this.nodeBySlot[slot] as number;
      if (node !== noIndex && node !== excludedNode) spread.add(node);
    }
    return spread;
  }

  /** Whether the shard satisfies invariant 2. */
  isWithinDomainBounds(shard: number): boolean {
    const { spread } = this.problem;
    const nodes = this.nodesOf(shard);
    this.cachedSpreadShard = noIndex;
    spread.clear();
    return spread.addAdmissible(nodes).length === nodes.length;
  }

  nodesOf(shard: number): readonly number[] {
    const firstSlot = shard * this.replication;
    const nodes: number[] = [];
    for (let slot = firstSlot; slot < firstSlot + this.replication; slot++) {
      if (this.nodeBySlot[slot] !== noIndex) nodes.push(this.nodeBySlot[slot] as number);
    }
    return nodes;
  }

  private findSlot(shard: number, node: number): number {
    const firstSlot = shard * this.replication;
    for (let slot = firstSlot; slot < firstSlot + this.replication; slot++)
      if (this.nodeBySlot[slot] === node) return slot;
    return noIndex;
  }

  /**
   * 0 if the node holds the shard in the current placement, otherwise 1. A plan's cost is the number of replicas that
   * move.
   */
  placementCost(shard: number, node: number): number {
    return (this.problem.currentNodes[shard] as readonly number[]).includes(node) ? 0 : 1;
  }

  addReplica(shard: number, node: number): void {
    const slot = this.findSlot(shard, noIndex);
    assert(slot !== noIndex, () => `the shard at ${shard} already has all its replicas`);
    const nextSlot = this.headSlotByNode[node] as number;
    this.nodeBySlot[slot] = node;
    this.isNewSlot[slot] = this.placementCost(shard, node);
    this.nextSlot[slot] = nextSlot;
    this.previousSlot[slot] = noIndex;
    if (nextSlot !== noIndex) this.previousSlot[nextSlot] = slot;
    this.headSlotByNode[node] = slot;
    this.cachedSpreadShard = noIndex;
    (this.replicaCounts[shard] as number)++;
    (this.load[node] as number)++;
  }

  removeReplica(shard: number, node: number): void {
    const slot = this.findSlot(shard, node);
    assert(slot !== noIndex, () => `the shard at ${shard} is not on the node at ${node}`);
    const [nextSlot, previousSlot] = [this.nextSlot[slot] as number, this.previousSlot[slot] as number];
    if (previousSlot === noIndex) this.headSlotByNode[node] = nextSlot;
    else this.nextSlot[previousSlot] = nextSlot;
    if (nextSlot !== noIndex) this.previousSlot[nextSlot] = previousSlot;
    this.nodeBySlot[slot] = noIndex;
    this.cachedSpreadShard = noIndex;
    (this.replicaCounts[shard] as number)--;
    (this.load[node] as number)--;
  }

  /** `firstSlotOf` and `slotAfter` iterate over a node's slots, and return `noIndex` at the end. */
  firstSlotOf(node: number): number {
    return this.headSlotByNode[node] as number;
  }

  slotAfter(slot: number): number {
    return this.nextSlot[slot] as number;
  }

  /** `placementCost` of the slot's shard on its node. */
  slotCost(slot: number): number {
    return this.isNewSlot[slot] as number;
  }

  shardOf(slot: number): number {
    return Math.floor(slot / this.replication);
  }
}
