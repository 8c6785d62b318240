/**
 * The placement oracle: it solves the problem of `src/protocol/ring/assignment.ts` exactly, over dense tables of shards
 * by nodes. It is far too slow and large for real clusters. The problem is a minimum-cost flow from shards through
 * zones to nodes, solved by successive shortest paths.
 *
 * The objectives, in order of priority:
 * 1. every node and every zone is within its limits (a soft constraint: an infeasible problem gets the nearest
 *    solution);
 * 2. as few replicas as possible move;
 * 3. loads are near the fair ones;
 * 4. nodes are early in the shard's order of preference.
 *
 * Paths over nodes alone are enough. A step `a -> b` hands the cheapest eligible shard from a to b. A shortest path
 * with the fewest steps never uses a shard twice in a way that interferes, because the two uses have a shortcut.
 *
 * Invariant: between steps no cycle of hand-overs has a negative cost, so shortest paths exist and the result is
 * optimal.
 */
import { assert } from '../../../src/base/index.js';

export type NodeLimits = { readonly minReplicas: number; readonly maxReplicas: number; readonly fair: number };

/** Tables are indexed by `shard * nodeCount + node`. */
export type AssignmentProblem = {
  readonly shardCount: number;
  /** Zone of each node, numbered from 0. */
  readonly zoneOf: readonly number[];
  readonly limits: readonly NodeLimits[];
  /** The number of replicas of each shard. */
  readonly replication: number;
  /** 1 where the shard is now. */
  readonly present: Uint8Array;
  /** 0 where the shard must not be; without it, it may be anywhere. */
  readonly allowed?: Uint8Array;
  /** Place of the node in the shard's order of preference, from 0. */
  readonly rank: Int32Array;
};

const ratioScale = 256;
const maxRatio = 1024;
const maxDistance = 16;
const unreachable = Number.POSITIVE_INFINITY;

class Assignment {
  private readonly nodeCount: number;
  private readonly zoneCount: number;
  private readonly isZoneShared: boolean;
  readonly assigned: Uint8Array;
  private readonly replicasInZone: Uint8Array;
  private readonly replicaCounts: Uint8Array;
  private readonly load: number[];
  private readonly moveCost: number;
  private readonly violationCost: number;
  /** Cheapest hand-over from a to b, at `a * nodeCount + b`, and the shard it hands over. */
  private readonly stepCost: Float64Array;
  private readonly stepShard: Int32Array;
  private readonly distance: Float64Array;
  private readonly steps: Int32Array;
  private readonly parent: Int32Array;

  constructor(private readonly problem: AssignmentProblem) {
    const { shardCount, zoneOf, replication } = problem;
    this.nodeCount = zoneOf.length;
    this.zoneCount = Math.max(...zoneOf) + 1;
    this.isZoneShared = this.zoneCount < replication;
    this.assigned = new Uint8Array(shardCount * this.nodeCount);
    this.replicasInZone = new Uint8Array(shardCount * this.zoneCount);
    this.replicaCounts = new Uint8Array(shardCount);
    this.load = zoneOf.map(() => 0);
    // Each level outweighs all that the levels below it can add up to.
    this.moveCost = shardCount * replication * this.nodeCount * (maxRatio + 1) + 1;
    this.violationCost = 2 * this.moveCost * (shardCount * replication + 1);
    assert(Number.isSafeInteger(this.violationCost * maxDistance * 4), 'too many shards and nodes to weigh exactly');
    this.stepCost = new Float64Array(this.nodeCount ** 2);
    this.stepShard = new Int32Array(this.nodeCount ** 2);
    this.distance = new Float64Array(this.nodeCount);
    this.steps = new Int32Array(this.nodeCount);
    this.parent = new Int32Array(this.nodeCount);
  }

  solve(): Uint8Array {
    this.keepCurrentReplicas();
    for (let from = 0; from < this.nodeCount; from++) {
      for (let to = 0; to < this.nodeCount; to++) this.findStep(from, to);
    }
    while (this.tryRebalance());
    for (let shard = 0; shard < this.problem.shardCount; shard++) {
      while ((this.replicaCounts[shard] as number) < this.problem.replication) this.addMissingReplica(shard);
    }
    return this.assigned;
  }

  /** Starts from every current placement that violates neither the replica count nor the zone rule. */
  private keepCurrentReplicas(): void {
    const { shardCount, present, replication, zoneOf, allowed } = this.problem;
    for (let shard = 0; shard < shardCount; shard++) {
      const rowStart = shard * this.nodeCount;
      const nodes = zoneOf.map((_, node) => node).filter((node) => present[rowStart + node] === 1);
      const allowedNodes = nodes.filter((node) => allowed?.[rowStart + node] !== 0);
      const zones = new Set(allowedNodes.map((node) => zoneOf[node] as number));
      const isSpread =
        allowedNodes.length <= replication && zones.size === Math.min(allowedNodes.length, this.zoneCount);
      for (const node of allowedNodes) {
        if ((this.replicaCounts[shard] as number) === replication) break;
        if (isSpread || this.zoneLoad(shard, node) === 0) this.addReplica(shard, node);
      }
    }
  }

  private zoneAt(shard: number, node: number): number {
    return shard * this.zoneCount + (this.problem.zoneOf[node] as number);
  }

  private zoneLoad(shard: number, node: number): number {
    return this.replicasInZone[this.zoneAt(shard, node)] as number;
  }

  private addReplica(shard: number, node: number): void {
    this.assigned[shard * this.nodeCount + node] = 1;
    (this.replicasInZone[this.zoneAt(shard, node)] as number)++;
    (this.replicaCounts[shard] as number)++;
    (this.load[node] as number)++;
  }

  private removeReplica(shard: number, node: number): void {
    this.assigned[shard * this.nodeCount + node] = 0;
    (this.replicasInZone[this.zoneAt(shard, node)] as number)--;
    (this.replicaCounts[shard] as number)--;
    (this.load[node] as number)--;
  }

  /** The cost of placing the shard on the node. */
  private placementCost(shard: number, node: number): number {
    const at = shard * this.nodeCount + node;
    return this.problem.present[at] === 1 ? 0 : this.moveCost + (this.problem.rank[at] as number);
  }

  private canAccept(shard: number, node: number): boolean {
    const at = shard * this.nodeCount + node;
    return this.assigned[at] === 0 && this.problem.allowed?.[at] !== 0;
  }

  /** The marginal cost of one more replica at `load`. It never decreases as the load grows. */
  private loadCost(node: number, load: number): number {
    const { minReplicas, maxReplicas, fair } = this.problem.limits[node] as NodeLimits;
    const ratio = Math.min(maxRatio, Math.round((ratioScale * (load + 0.5)) / Math.max(fair, 1e-3)));
    const balanceCost = ratio * this.nodeCount;
    if (load < minReplicas) return balanceCost - this.violationCost * Math.min(maxDistance, minReplicas - load);
    return load < maxReplicas
      ? balanceCost
      : balanceCost + this.violationCost * Math.min(maxDistance, load - maxReplicas + 1);
  }

  /** The cost of moving the shard from one node to another, or unreachable if that is not allowed. */
  private handOverCost(shard: number, from: number, to: number): number {
    if (this.assigned[shard * this.nodeCount + from] === 0 || !this.canAccept(shard, to)) return unreachable;
    const cost = this.placementCost(shard, to) - this.placementCost(shard, from);
    if (this.problem.zoneOf[from] === this.problem.zoneOf[to]) return cost;
    const zoneCost = this.zoneEntryCost(shard, to);
    if (zoneCost === unreachable || !this.isZoneShared) return cost + zoneCost;
    return cost + zoneCost + (this.zoneLoad(shard, from) === 1 ? this.violationCost : 0);
  }

  private zoneEntryCost(shard: number, node: number): number {
    const isFirst = this.zoneLoad(shard, node) === 0;
    if (this.isZoneShared) return isFirst ? -this.violationCost : 0;
    return isFirst ? 0 : unreachable;
  }

  private considerStep(from: number, to: number, shard: number): void {
    const at = from * this.nodeCount + to;
    const cost = this.handOverCost(shard, from, to);
    if (cost >= (this.stepCost[at] as number)) return;
    this.stepCost[at] = cost;
    this.stepShard[at] = shard;
  }

  private findStep(from: number, to: number): void {
    const at = from * this.nodeCount + to;
    this.stepCost[at] = unreachable;
    this.stepShard[at] = -1;
    if (from === to) return;
    for (let shard = 0; shard < this.problem.shardCount; shard++) this.considerStep(from, to, shard);
  }

  private updateSteps(changedShards: ReadonlySet<number>): void {
    for (let from = 0; from < this.nodeCount; from++) {
      for (let to = 0; to < this.nodeCount; to++) {
        if (from === to) continue;
        if (changedShards.has(this.stepShard[from * this.nodeCount + to] as number)) this.findStep(from, to);
        else for (const shard of changedShards) this.considerStep(from, to, shard);
      }
    }
  }

  /** Moves one replica from where it costs most to where it costs least, if that lowers the total cost. */
  private tryRebalance(): boolean {
    for (let node = 0; node < this.nodeCount; node++) {
      const load = this.load[node] as number;
      this.setSource(node, load === 0 ? unreachable : -this.loadCost(node, load - 1));
    }
    const [end, cost] = this.findShortestPath();
    if (end < 0 || cost >= 0) return false;
    this.applyPath(end, new Set());
    return true;
  }

  /** Adds one replica of the shard, displacing other shards if that is cheaper. */
  private addMissingReplica(shard: number): void {
    for (let node = 0; node < this.nodeCount; node++) {
      const canAccept = this.canAccept(shard, node);
      this.setSource(node, canAccept ? this.placementCost(shard, node) + this.zoneEntryCost(shard, node) : unreachable);
    }
    const [end] = this.findShortestPath();
    assert(end >= 0, () => `there is no node left for the shard at ${shard}`);
    const changedShards = new Set<number>([shard]);
    const start = this.applyPath(end, changedShards, false);
    this.addReplica(shard, start);
    this.updateSteps(changedShards);
  }

  private setSource(node: number, cost: number): void {
    this.distance[node] = cost;
    this.steps[node] = 0;
    this.parent[node] = -1;
  }

  /**
   * Runs Bellman-Ford from the sources that `setSource` set. Returns the best last node, and the total cost including its
   * load.
   */
  private findShortestPath(): readonly [number, number] {
    for (let round = 0, hasChanged = true; hasChanged; round++) {
      assert(round <= this.nodeCount, 'a cycle of hand-overs has a negative cost');
      hasChanged = false;
      for (let from = 0; from < this.nodeCount; from++) {
        if (this.distance[from] === unreachable) continue;
        for (let to = 0; to < this.nodeCount; to++) hasChanged = this.relax(from, to) || hasChanged;
      }
    }
    let best: readonly [number, number] = [-1, unreachable];
    for (let node = 0; node < this.nodeCount; node++) {
      const cost = (this.distance[node] as number) + this.loadCost(node, this.load[node] as number);
      if (cost < best[1]) best = [node, cost];
    }
    return best;
  }

  private relax(from: number, to: number): boolean {
    const cost = (this.distance[from] as number) + (this.stepCost[from * this.nodeCount + to] as number);
    const steps = (this.steps[from] as number) + 1;
    const knownDistance = this.distance[to] as number;
    if (cost > knownDistance || cost === unreachable || (cost === knownDistance && steps >= (this.steps[to] as number)))
      return false;
    this.distance[to] = cost;
    this.steps[to] = steps;
    this.parent[to] = from;
    return true;
  }

  /** Hands over along the path that ends at `end`; returns where it begins. */
  private applyPath(end: number, changedShards: Set<number>, shouldUpdateSteps = true): number {
    let node = end;
    for (let from = this.parent[node] as number; from >= 0; from = this.parent[node] as number) {
      const shard = this.stepShard[from * this.nodeCount + node] as number;
      this.removeReplica(shard, from);
      this.addReplica(shard, node);
      changedShards.add(shard);
      node = from;
    }
    if (shouldUpdateSteps) this.updateSteps(changedShards);
    return node;
  }
}

/** 1 where a shard should be, in the form of `present`. */
export const assign = (problem: AssignmentProblem): Uint8Array => new Assignment(problem).solve();
