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
import { type Holdings, none } from './holdings.js';
import { ZoneLists } from './zone-lists.js';

type Step = { readonly shard: number; readonly from: number; readonly to: number };

/** A chain begins at a node that gives one replica away, or at a shard that lacks a replica. */
export type Start = { readonly node: number } | { readonly shard: number };

/** The shortest-path costs, computed before any chain of that cost is applied. */
export type Survey = {
  /** The cost of the cheapest chain to an end node, or `unreachable` if there is none. */
  readonly cost: number;
  /** The cost of the cheapest chain to each node. */
  readonly distances: Int32Array;
};

export const unreachable = 0x7fff_ffff;

export class AugmentingPaths {
  /** Cost of the cheapest chain to each node found so far, and its last step. */
  private readonly label: Int32Array;
  private readonly parent: Int32Array;
  private readonly shardHanded: Int32Array;
  private readonly isQueued: Uint8Array;
  private readonly queue: number[] = [];
  /** Nodes labelled by the present search. */
  private readonly touched: number[] = [];
  /**
   * The nodes whose labels (cheapest known costs) can still improve. `leaving` has the targets for replicas that are on
   * their original node, and `wandering` those for replicas that have already moved.
   */
  private readonly leaving: ZoneLists;
  private readonly wandering: ZoneLists;
  /** Whether the current search should record this cost (`label`) for the node. */
  private isWanted: (node: number, label: number) => boolean = () => false;
  private isEnd: (node: number) => boolean = () => false;
  private end = none;

  /** With `isFree` all steps cost nothing. */
  constructor(
    private readonly holdings: Holdings,
    private readonly isFree = false,
  ) {
    const { nodeCount, zoneOf } = holdings;
    this.label = new Int32Array(nodeCount).fill(unreachable);
    this.parent = new Int32Array(nodeCount);
    this.shardHanded = new Int32Array(nodeCount);
    this.isQueued = new Uint8Array(nodeCount);
    this.leaving = new ZoneLists(zoneOf);
    this.wandering = new ZoneLists(zoneOf);
  }

  /** Clears the labels that mark dead ends. */
  forget(): void {
    this.label.fill(unreachable);
  }

  /** Whether a failed search has reached the node. */
  isInVain(node: number): boolean {
    return this.label[node] !== unreachable;
  }

  /** Computes the distances from `starts` to all nodes and to the nearest end. Clears the dead-end labels. */
  survey(starts: Iterable<Start>, isEnd: (node: number) => boolean): Survey {
    this.forget();
    this.begin(
      (node, label) => label < (this.label[node] as number),
      () => false,
    );
    for (const start of starts) this.seed(start);
    while (this.queue.length > 0) this.expandNext();
    const distances = this.label.slice();
    this.forget();
    return {
      cost: distances.reduce((best, label, node) => (isEnd(node) ? Math.min(best, label) : best), unreachable),
      distances,
    };
  }

  /** Applies a cheapest chain from `start` to an end node. Returns false if there is none of the survey's cost. */
  follow(start: Start, isEnd: (node: number) => boolean, { cost, distances }: Survey): boolean {
    this.begin(
      (node, label) => this.label[node] === unreachable && label === distances[node],
      (node) => distances[node] === cost && isEnd(node),
    );
    this.seed(start);
    while (this.end === none && this.queue.length > 0) this.expandNext();
    if (this.end === none) return false;
    this.apply(this.steps(this.end));
    for (const node of this.touched) this.label[node] = unreachable;
    return true;
  }

  private begin(isWanted: (node: number, label: number) => boolean, isEnd: (node: number) => boolean): void {
    this.isWanted = isWanted;
    this.isEnd = isEnd;
    this.end = none;
    this.touched.length = 0;
    for (const node of this.queue) this.isQueued[node] = 0;
    this.queue.length = 0;
  }

  private get stepCost(): number {
    return this.isFree ? 0 : 1;
  }

  private seed(start: Start): void {
    if ('node' in start) {
      this.offer(start.node, 0, none, none);
      return;
    }
    this.leaving.fill((node) => this.isWanted(node, this.stepCost));
    this.relax(start.shard, none, 0, this.leaving);
  }

  private offer(to: number, label: number, from: number, shard: number): void {
    if (!this.isWanted(to, label)) return;
    this.touched.push(to);
    this.label[to] = label;
    this.parent[to] = from;
    this.shardHanded[to] = shard;
    if (shard !== none && this.end === none && this.isEnd(to)) this.end = to;
    if (this.isQueued[to] === 1) return;
    this.isQueued[to] = 1;
    this.queue.push(to);
  }

  private expandNext(): void {
    const from = this.queue.shift() as number;
    this.isQueued[from] = 0;
    const label = this.label[from] as number;
    assert(label >= -this.holdings.nodeCount, 'the residual graph has a negative cycle');
    let isWanderingFilled = false;
    this.leaving.fill((node) => this.isWanted(node, label + this.stepCost));
    for (let at = this.holdings.firstOf(from); at !== none && this.end === none; at = this.holdings.following(at)) {
      const shard = this.holdings.shardOf(at);
      if (this.isFree || this.holdings.costOf(at) === 0) {
        this.relax(shard, from, label, this.leaving);
        continue;
      }
      if (!isWanderingFilled) this.wandering.fill((node) => this.isWanted(node, label));
      isWanderingFilled = true;
      this.relax(shard, from, label - 1, this.wandering);
    }
  }

  /**
   * Labels the nodes to which `from` can hand the shard. `base` is the cost of reaching a node that holds the shard
   * today.
   */
  private relax(shard: number, from: number, base: number, nodes: ZoneLists): void {
    const { present, allowed } = this.holdings.problem;
    for (const to of allowed?.[shard] ?? (present[shard] as readonly number[])) {
      const label = base + (this.isFree || allowed === undefined ? 0 : this.holdings.cost(shard, to));
      if (this.isWanted(to, label) && this.holdings.fits(shard, to, from)) this.offer(to, label, from, shard);
    }
    if (allowed !== undefined || nodes.isEmpty) return;
    const label = base + this.stepCost;
    const take = (to: number): boolean => this.holdings.fits(shard, to, from) && this.accept(to, label, from, shard);
    nodes.drain((zone) => (this.holdings.mayEnter(shard, zone, from) ? take : undefined));
  }

  private accept(to: number, label: number, from: number, shard: number): boolean {
    this.offer(to, label, from, shard);
    return true;
  }

  private steps(end: number): readonly Step[] {
    const steps: Step[] = [];
    for (let to = end; ; ) {
      const [shard, from] = [this.shardHanded[to] as number, this.parent[to] as number];
      if (shard === none) break;
      steps.push({ shard, from, to });
      if (from === none) break;
      to = from;
    }
    return steps.reverse();
  }

  /**
   * A chain never has two conflicting steps for one shard. If it did, the shard could move directly from its first
   * source to its last target at no higher cost, and the breadth-first search would have found that first.
   */
  private apply(steps: readonly Step[]): void {
    for (const { shard, from } of steps) if (from !== none) this.holdings.take(shard, from);
    for (const { shard, to } of steps) this.holdings.put(shard, to);
    for (const { shard } of steps)
      assert(this.holdings.isSpread(shard), () => `the shard at ${shard} is no longer spread over its failure domains`);
  }
}
