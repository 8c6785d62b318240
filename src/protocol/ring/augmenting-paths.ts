/**
 * Finds the cheapest chains of hand-overs (augmenting paths) that move one replica from an overloaded node to an
 * underloaded one. A step `a -> b` hands one shard from a to b. It costs 1 if the shard leaves a node that holds it
 * today, -1 if it returns to one, and otherwise 0. The search runs over nodes, and reaches shards through each node's
 * list.
 *
 * Invariants:
 * 1. A chain leaves every shard with the same number of replicas, on distinct nodes, within the bounds of its domains.
 * 2. No cycle of hand-overs has a negative cost, because chains are applied cheapest first. That makes the result
 *    optimal (successive shortest paths).
 * 3. While chains of one cost are applied, the remaining ones pass through nodes only at their surveyed distances, and
 *    a dead-end node stays a dead end. So no node is searched in vain twice between two surveys.
 */
import { assert } from '../../base/index.js';
import { type AssignmentTable, noIndex } from './assignment-table.js';
import { ZoneLists } from './zone-lists.js';

type PathStep = { readonly shard: number; readonly from: number; readonly to: number };

/** A chain begins at a node that gives one replica away, or at a shard that lacks a replica. */
export type PathStart = { readonly node: number } | { readonly shard: number };

/** The shortest-path costs, computed before any chain of that cost is applied. */
export type PathCosts = {
  /** The cost of the cheapest chain to an end node, or `unreachableCost` if there is none. */
  readonly cost: number;
  /** The cost of the cheapest chain to each node. */
  readonly distances: Int32Array;
};

export const unreachableCost = 0x7fff_ffff;

export class AugmentingPaths {
  /** Cost of the cheapest chain to each node found so far, and its last step. */
  private readonly distance: Int32Array;
  private readonly predecessorNode: Int32Array;
  private readonly movedShardByNode: Int32Array;
  private readonly isQueued: Uint8Array;
  private readonly queue: number[] = [];
  /** Nodes labelled by the present search. */
  private readonly touchedNodes: number[] = [];
  /**
   * The nodes whose labels (cheapest known costs) can still improve. `unmovedTargets` has the targets for replicas that are on
   * their original node, and `movedTargets` those for replicas that have already moved.
   */
  private readonly unmovedTargets: ZoneLists;
  private readonly movedTargets: ZoneLists;
  /** Whether the current search should record this cost (`distance`) for the node. */
  private shouldRelax: (node: number, distance: number) => boolean = () => false;
  private isEndNode: (node: number) => boolean = () => false;
  private endNode = noIndex;

  /** With `ignoresCost` all steps cost nothing. */
  constructor(
    private readonly assignment: AssignmentTable,
    private readonly ignoresCost = false,
  ) {
    const { nodeCount, zoneOf } = assignment;
    this.distance = new Int32Array(nodeCount).fill(unreachableCost);
    this.predecessorNode = new Int32Array(nodeCount);
    this.movedShardByNode = new Int32Array(nodeCount);
    this.isQueued = new Uint8Array(nodeCount);
    this.unmovedTargets = new ZoneLists(zoneOf);
    this.movedTargets = new ZoneLists(zoneOf);
  }

  /** Clears the labels that mark dead ends. */
  clearDeadEnds(): void {
    this.distance.fill(unreachableCost);
  }

  /** Whether a failed search has reached the node. */
  isDeadEnd(node: number): boolean {
    return this.distance[node] !== unreachableCost;
  }

  /** Computes the distances from `starts` to all nodes and to the nearest end. Clears the dead-end labels. */
  computeDistances(starts: Iterable<PathStart>, isEndNode: (node: number) => boolean): PathCosts {
    this.clearDeadEnds();
    this.beginSearch(
      (node, distance) => distance < (this.distance[node] as number),
      () => false,
    );
    for (const start of starts) this.seedSearch(start);
    while (this.queue.length > 0) this.expandNext();
    const distances = this.distance.slice();
    this.clearDeadEnds();
    return {
      cost: distances.reduce(
        (best, distance, node) => (isEndNode(node) ? Math.min(best, distance) : best),
        unreachableCost,
      ),
      distances,
    };
  }

  /** Applies a cheapest chain from `start` to an end node. Returns false if there is none of the survey's cost. */
  augment(start: PathStart, isEndNode: (node: number) => boolean, { cost, distances }: PathCosts): boolean {
    this.beginSearch(
      (node, distance) => this.distance[node] === unreachableCost && distance === distances[node],
      (node) => distances[node] === cost && isEndNode(node),
    );
    this.seedSearch(start);
    while (this.endNode === noIndex && this.queue.length > 0) this.expandNext();
    if (this.endNode === noIndex) return false;
    this.applyPath(this.tracePath(this.endNode));
    for (const node of this.touchedNodes) this.distance[node] = unreachableCost;
    return true;
  }

  private beginSearch(
    shouldRelax: (node: number, distance: number) => boolean,
    isEndNode: (node: number) => boolean,
  ): void {
    this.shouldRelax = shouldRelax;
    this.isEndNode = isEndNode;
    this.endNode = noIndex;
    this.touchedNodes.length = 0;
    for (const node of this.queue) this.isQueued[node] = 0;
    this.queue.length = 0;
  }

  private get stepCost(): number {
    return this.ignoresCost ? 0 : 1;
  }

  private seedSearch(start: PathStart): void {
    if ('node' in start) {
      this.updateDistance(start.node, 0, noIndex, noIndex);
      return;
    }
    this.unmovedTargets.fill((node) => this.shouldRelax(node, this.stepCost));
    this.relax(start.shard, noIndex, 0, this.unmovedTargets);
  }

  private updateDistance(to: number, distance: number, from: number, shard: number): void {
    if (!this.shouldRelax(to, distance)) return;
    this.touchedNodes.push(to);
    this.distance[to] = distance;
    this.predecessorNode[to] = from;
    this.movedShardByNode[to] = shard;
    if (shard !== noIndex && this.endNode === noIndex && this.isEndNode(to)) this.endNode = to;
    if (this.isQueued[to] === 1) return;
    this.isQueued[to] = 1;
    this.queue.push(to);
  }

  private expandNext(): void {
    const from = this.queue.shift() as number;
    this.isQueued[from] = 0;
    const distance = this.distance[from] as number;
    assert(distance >= -this.assignment.nodeCount, 'the residual graph has a negative cycle');
    let hasMovedTargets = false;
    this.unmovedTargets.fill((node) => this.shouldRelax(node, distance + this.stepCost));
    for (
      let slot = this.assignment.firstSlotOf(from);
      slot !== noIndex && this.endNode === noIndex;
      slot = this.assignment.slotAfter(slot)
    ) {
      const shard = this.assignment.shardOf(slot);
      if (this.ignoresCost || this.assignment.slotCost(slot) === 0) {
        this.relax(shard, from, distance, this.unmovedTargets);
        continue;
      }
      if (!hasMovedTargets) this.movedTargets.fill((node) => this.shouldRelax(node, distance));
      hasMovedTargets = true;
      this.relax(shard, from, distance - 1, this.movedTargets);
    }
  }

  /**
   * Labels the nodes to which `from` can hand the shard. `baseCost` is the cost of reaching a node that holds the shard
   * today.
   */
  private relax(shard: number, from: number, baseCost: number, nodes: ZoneLists): void {
    const { currentNodes, allowedNodes } = this.assignment.problem;
    for (const to of allowedNodes?.[shard] ?? (currentNodes[shard] as readonly number[])) {
      const distance =
        baseCost + (this.ignoresCost || allowedNodes === undefined ? 0 : this.assignment.placementCost(shard, to));
      if (this.shouldRelax(to, distance) && this.assignment.canPlace(shard, to, from))
        this.updateDistance(to, distance, from, shard);
    }
    if (allowedNodes !== undefined || nodes.isEmpty) return;
    const distance = baseCost + this.stepCost;
    const tryTarget = (to: number): boolean =>
      this.assignment.canPlace(shard, to, from) && this.acceptTarget(to, distance, from, shard);
    nodes.removeMatching((zone) => (this.assignment.canEnterZone(shard, zone, from) ? tryTarget : undefined));
  }

  private acceptTarget(to: number, distance: number, from: number, shard: number): boolean {
    this.updateDistance(to, distance, from, shard);
    return true;
  }

  private tracePath(endNode: number): readonly PathStep[] {
    const steps: PathStep[] = [];
    for (let to = endNode; ;) {
      const [shard, from] = [this.movedShardByNode[to] as number, this.predecessorNode[to] as number];
      if (shard === noIndex) break;
      steps.push({ shard, from, to });
      if (from === noIndex) break;
      to = from;
    }
    return steps.reverse();
  }

  /**
   * A chain never has two conflicting steps for one shard. If it did, the shard could move directly from its first
   * source to its last target at no higher cost, and the breadth-first search would have found that first.
   */
  private applyPath(steps: readonly PathStep[]): void {
    for (const { shard, from } of steps) if (from !== noIndex) this.assignment.removeReplica(shard, from);
    for (const { shard, to } of steps) this.assignment.addReplica(shard, to);
    for (const { shard } of steps)
      assert(
        this.assignment.isWithinDomainBounds(shard),
        () => `the shard at ${shard} is no longer spread over its failure domains`,
      );
  }
}
