/**
 * Assigns shards to nodes with the fewest moves that satisfy all limits: a minimum-cost flow from shards through
 * failure domains to nodes. Pure, with integer costs only.
 *
 * The objectives, in strict priority order:
 * 1. Every node is within its load limits, and every shard within the bounds of its failure domains. If that is
 *    impossible, the result is the closest approximation.
 * 2. As few replicas as possible are placed on new nodes.
 * 3. New placements prefer nodes early in the shard's ring walk that are below their fair load, then the node with the
 *    lowest load for its share. This is a heuristic, not an optimum.
 *
 * For speed, every replica that may stay is kept. Replicas are then moved one at a time from overloaded to underloaded
 * nodes along the cheapest chain of hand-overs (augmenting path). That is nearly always a single step of the known
 * minimum cost 1, which `applyDirectMoves` finds without a search. `AugmentingPaths` searches for the rest.
 *
 * Invariant: within a stage the cost of the cheapest chain never decreases, so a chain of the known minimum cost is a
 * cheapest one.
 */
import { assert, lowest } from '../../base/index.js';
import { type AssignmentProblem, AssignmentTable, type NodeLimits, noIndex } from './assignment-table.js';
import { AugmentingPaths, type PathCosts, type PathStart, unreachableCost } from './augmenting-paths.js';
import { ceilShare } from './shares.js';
import { ZoneLists } from './zone-lists.js';

/**
 * A class of chains. They start at nodes loaded above `highWatermarks` (and, with `includesMissingReplicas`, at shards that lack a replica),
 * and end at nodes loaded below `lowWatermarks`.
 */
type PathKind = {
  readonly includesMissingReplicas: boolean;
  readonly highWatermarks: Int32Array;
  readonly lowWatermarks: Int32Array;
};

class AssignmentSolver {
  private readonly assignment: AssignmentTable;
  private readonly paths: AugmentingPaths;
  private readonly minLoad: Int32Array;
  private readonly maxLoad: Int32Array;
  private readonly fairLoadCeiling: Int32Array;
  private readonly nodesWithSpareSlots: ZoneLists;
  /** The shards that lack replicas. */
  private incompleteShards: readonly number[];

  constructor(private readonly problem: AssignmentProblem) {
    this.assignment = new AssignmentTable(problem);
    this.paths = new AugmentingPaths(this.assignment);
    const limitsArray = (value: (limits: NodeLimits) => number): Int32Array => Int32Array.from(problem.limits, value);
    this.minLoad = limitsArray(({ minReplicas }) => minReplicas);
    this.maxLoad = limitsArray(({ maxReplicas }) => maxReplicas);
    this.fairLoadCeiling = limitsArray(({ minReplicas, maxReplicas, fair }) =>
      Math.min(maxReplicas, Math.max(minReplicas, ceilShare(fair))),
    );
    this.nodesWithSpareSlots = new ZoneLists(this.assignment.zoneOf);
    this.incompleteShards = Array.from({ length: problem.shardCount }, (_, shard) => shard);
  }

  solve(): readonly (readonly number[])[] {
    const { shardCount, currentNodes } = this.problem;
    const { minLoad, maxLoad } = this;
    this.updateIncompleteShards();
    const keepsAllReplicas = currentNodes.every(
      (nodes, shard) => nodes.length === this.assignment.nodesOf(shard).length,
    );
    this.applyCheapestPaths(
      [{ includesMissingReplicas: true, highWatermarks: maxLoad, lowWatermarks: minLoad }],
      keepsAllReplicas,
    );
    this.applyCheapestPaths(
      [
        { includesMissingReplicas: true, highWatermarks: maxLoad, lowWatermarks: maxLoad },
        { includesMissingReplicas: false, highWatermarks: minLoad, lowWatermarks: minLoad },
      ],
      false,
    );
    // Undo early moves that have become unnecessary.
    this.applyCheapestPaths(
      [{ includesMissingReplicas: false, highWatermarks: minLoad, lowWatermarks: maxLoad }],
      false,
      0,
    );
    this.placeIgnoringLimits();
    this.balanceExcess();
    return Array.from({ length: shardCount }, (_, shard) => this.assignment.nodesOf(shard));
  }

  private updateIncompleteShards(): void {
    this.incompleteShards = this.incompleteShards.filter((shard) => this.assignment.missingReplicas(shard) > 0);
  }

  /** Applies chains of these kinds in order of rising cost, while the cost is below `maxCost`. */
  private applyCheapestPaths(
    kinds: readonly PathKind[],
    isDirectMoveCheapest: boolean,
    maxCost = unreachableCost,
  ): void {
    if (isDirectMoveCheapest) for (const kind of kinds) this.applyDirectMoves(kind);
    let lastCost = -unreachableCost;
    for (;;) {
      const distanceSets = kinds.map((kind) => this.computeDistances(kind));
      const cost = lowest(distanceSets.map((pathCosts) => pathCosts.cost));
      if (cost >= maxCost) return;
      assert(cost > lastCost, 'the cost of augmenting paths must increase');
      if (cost === 1) for (const kind of kinds) this.applyDirectMoves(kind);
      for (const [index, kind] of kinds.entries()) {
        const pathCosts = distanceSets[index] as PathCosts;
        if (pathCosts.cost === cost) this.augmentAll(kind, pathCosts);
      }
      lastCost = cost;
    }
  }

  private loadOf(node: number): number {
    return this.assignment.load[node] as number;
  }

  private nodesWhere(accept: (node: number) => boolean): number[] {
    return this.problem.limits.map((_, node) => node).filter(accept);
  }

  private sourceNodes({ highWatermarks }: PathKind): number[] {
    return this.nodesWhere((node) => this.loadOf(node) > (highWatermarks[node] as number));
  }

  private targetNodes({ lowWatermarks }: PathKind): number[] {
    return this.nodesWhere((node) => this.loadOf(node) < (lowWatermarks[node] as number));
  }

  private computeDistances(kind: PathKind): PathCosts {
    const { lowWatermarks, includesMissingReplicas } = kind;
    if (this.targetNodes(kind).length === 0) return { cost: unreachableCost, distances: lowWatermarks };
    const starts: PathStart[] = this.sourceNodes(kind).map((node) => ({ node }));
    if (includesMissingReplicas) for (const shard of this.incompleteShards) starts.push({ shard });
    return this.paths.computeDistances(starts, (node) => this.loadOf(node) < (lowWatermarks[node] as number));
  }

  private augmentAll(kind: PathKind, pathCosts: PathCosts): void {
    const { highWatermarks, lowWatermarks } = kind;
    let openSlots = this.targetNodes(kind).reduce(
      (sum, node) => sum + (lowWatermarks[node] as number) - this.loadOf(node),
      0,
    );
    const isTarget = (node: number): boolean => this.loadOf(node) < (lowWatermarks[node] as number);
    this.paths.clearDeadEnds();
    const augmentFrom = (start: PathStart): boolean =>
      openSlots > 0 && this.paths.augment(start, isTarget, pathCosts) && openSlots-- > 0;
    if (kind.includesMissingReplicas) {
      for (const shard of this.incompleteShards)
        while (this.assignment.missingReplicas(shard) > 0 && augmentFrom({ shard }));
      this.updateIncompleteShards();
    }
    for (const node of this.sourceNodes(kind))
      while (this.loadOf(node) > (highWatermarks[node] as number) && augmentFrom({ node }));
  }

  /** Applies all single-step chains of cost 1. */
  private applyDirectMoves(kind: PathKind): void {
    if (kind.includesMissingReplicas) {
      const fillsToMax = kind.lowWatermarks === this.maxLoad;
      for (const lowWatermarks of fillsToMax ? [this.fairLoadCeiling, kind.lowWatermarks] : [kind.lowWatermarks])
        this.placeMissingReplicas(lowWatermarks);
    }
    const sources = this.sourceNodes(kind);
    if (this.problem.allowedNodes !== undefined) for (const from of sources) this.moveReplicasFrom(from, kind);
    else for (const to of this.targetNodes(kind)) this.moveReplicasTo(to, sources, kind);
  }

  /** Places missing replicas on nodes loaded below `lowWatermarks`. */
  private placeMissingReplicas(lowWatermarks: Int32Array): void {
    const { findOnRingWalk, limits } = this.problem;
    const spareSlots = Int32Array.from(limits, (_, node) => (lowWatermarks[node] as number) - this.loadOf(node));
    this.nodesWithSpareSlots.fill((node) => (spareSlots[node] as number) > 0);
    for (const shard of this.incompleteShards) {
      const isEligible = (node: number): boolean =>
        (spareSlots[node] as number) > 0 && this.assignment.canPlace(shard, node, noIndex);
      while (!this.nodesWithSpareSlots.isEmpty && this.assignment.missingReplicas(shard) > 0) {
        const to = findOnRingWalk?.(shard, isEligible) ?? this.leastLoadedNode(shard, spareSlots);
        if (to === undefined) break;
        this.assignment.addReplica(shard, to);
        (spareSlots[to] as number)--;
      }
    }
    this.updateIncompleteShards();
  }

  /** Returns the eligible node with the lowest load for its share. */
  private leastLoadedNode(shard: number, spareSlots: Int32Array): number | undefined {
    let bestNode: number | undefined;
    const consider = (node: number): void => {
      if (bestNode !== undefined && this.assignment.loadRatio(node) >= this.assignment.loadRatio(bestNode)) return;
      if (this.assignment.canPlace(shard, node, noIndex)) bestNode = node;
    };
    const allowedNodes = this.problem.allowedNodes?.[shard];
    for (const node of allowedNodes ?? []) if ((spareSlots[node] as number) > 0) consider(node);
    if (allowedNodes !== undefined) return bestNode;
    this.nodesWithSpareSlots.removeMatching((zone) => {
      if (!this.assignment.canEnterZone(shard, zone, noIndex)) return undefined;
      return (node) => {
        if ((spareSlots[node] as number) <= 0) return true;
        consider(node);
        return false;
      };
    });
    return bestNode;
  }

  /**
   * Moves replicas off one node. Used when each shard has few allowed nodes, so that trying those is faster than trying
   * all overloaded nodes.
   */
  private moveReplicasFrom(from: number, { highWatermarks, lowWatermarks }: PathKind): void {
    let nextSlot = this.assignment.firstSlotOf(from);
    while (nextSlot !== noIndex && this.loadOf(from) > (highWatermarks[from] as number)) {
      const slot = nextSlot;
      const shard = this.assignment.shardOf(slot);
      nextSlot = this.assignment.slotAfter(nextSlot);
      let bestNode: number | undefined;
      for (const to of this.problem.allowedNodes?.[shard] ?? []) {
        if (this.loadOf(to) >= (lowWatermarks[to] as number) || !this.isDirectMove(slot, from, to)) continue;
        if (bestNode === undefined || this.assignment.loadRatio(to) < this.assignment.loadRatio(bestNode))
          bestNode = to;
      }
      if (bestNode !== undefined) this.moveReplica(shard, from, bestNode);
    }
  }

  private moveReplica(shard: number, from: number, to: number): void {
    this.assignment.removeReplica(shard, from);
    this.assignment.addReplica(shard, to);
  }

  /** Moves replicas to one node from the overloaded nodes (`sources`), fullest first. */
  private moveReplicasTo(to: number, sources: readonly number[], { highWatermarks, lowWatermarks }: PathKind): void {
    let candidates = sources.filter((node) => node !== to);
    // While only `to` gains replicas, a shard that did not fit will not fit later, so each giver's list is traversed
    // once.
    const cursorByNode = new Map(candidates.map((node) => [node, this.assignment.firstSlotOf(node)]));
    while (this.loadOf(to) < (lowWatermarks[to] as number)) {
      candidates = candidates.filter((node) => this.loadOf(node) > (highWatermarks[node] as number));
      const from = candidates.reduce<number | undefined>((fullest, node) => {
        return fullest === undefined || this.assignment.loadRatio(node) > this.assignment.loadRatio(fullest)
          ? node
          : fullest;
      }, undefined);
      if (from === undefined) return;
      let slot = cursorByNode.get(from) as number;
      while (slot !== noIndex && !this.isDirectMove(slot, from, to)) slot = this.assignment.slotAfter(slot);
      if (slot === noIndex) {
        candidates = candidates.filter((node) => node !== from);
        continue;
      }
      cursorByNode.set(from, this.assignment.slotAfter(slot));
      this.moveReplica(this.assignment.shardOf(slot), from, to);
    }
  }

  /** Whether this replica can move directly to `to` at cost 1. */
  private isDirectMove(slot: number, from: number, to: number): boolean {
    const shard = this.assignment.shardOf(slot);
    if (this.assignment.slotCost(slot) === 1 || this.assignment.placementCost(shard, to) === 0) return false;
    const allowedNodes = this.problem.allowedNodes?.[shard];
    return (allowedNodes === undefined || allowedNodes.includes(to)) && this.assignment.canPlace(shard, to, from);
  }

  /** Places the replicas that fit within no limit, ignoring the load limits. */
  private placeIgnoringLimits(): void {
    if (this.incompleteShards.length === 0) return;
    this.placeMissingReplicas(new Int32Array(this.assignment.nodeCount).fill(unreachableCost));
  }

  /**
   * If the limits cannot be met, brings the loads as close to them as possible, worst node first. Nodes reached by a
   * failed search cannot give anything away, so each takes part in at most one failed search.
   */
  private balanceExcess(): void {
    if (this.nodesWhere((node) => this.excessLoad(node) !== 0).length === 0) return;
    const paths = new AugmentingPaths(this.assignment, true);
    const zeroDistances: PathCosts = { cost: 0, distances: new Int32Array(this.assignment.nodeCount) };
    let candidates = this.nodesWhere(() => true);
    while (candidates.length > 0) {
      const from = candidates.reduce((worst, node) =>
        this.removalGain(node) > this.removalGain(worst) ? node : worst,
      );
      const removalGain = this.removalGain(from);
      if (paths.augment({ node: from }, (node) => this.additionCost(node) < removalGain, zeroDistances)) continue;
      candidates = candidates.filter((node) => !paths.isDeadEnd(node));
    }
  }

  /** The number of replicas above the node's limits. It is negative below them, and 0 within. */
  private excessLoad(node: number): number {
    const load = this.loadOf(node);
    return Math.max(0, load - (this.maxLoad[node] as number)) + Math.min(0, load - (this.minLoad[node] as number));
  }

  /** The gain from removing one replica, measured by the squared excess. `additionCost` is the cost of adding one. */
  private removalGain(node: number): number {
    if (this.loadOf(node) <= (this.minLoad[node] as number)) return 2 * this.excessLoad(node) - 1;
    return Math.max(0, 2 * this.excessLoad(node) - 1);
  }

  private additionCost(node: number): number {
    if (this.loadOf(node) >= (this.maxLoad[node] as number)) return 2 * this.excessLoad(node) + 1;
    return Math.min(0, 2 * this.excessLoad(node) + 1);
  }
}

/** Returns the nodes of every shard. */
export const assignShards = (problem: AssignmentProblem): readonly (readonly number[])[] =>
  new AssignmentSolver(problem).solve();
