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
 * minimum cost 1, which `straight` finds without a search. `AugmentingPaths` searches for the rest.
 *
 * Invariant: within a stage the cost of the cheapest chain never decreases, so a chain of the known minimum cost is a
 * cheapest one.
 */
import { assert, lowest } from '../../base/index.js';
import { AugmentingPaths, type Start, type Survey, unreachable } from './augmenting-paths.js';
import { type AssignmentProblem, Holdings, type NodeLimits, none } from './holdings.js';
import { wholeUp } from './shares.js';
import { ZoneLists } from './zone-lists.js';

/**
 * A class of chains. They start at nodes loaded above `high` (and, with `takesLacking`, at shards that lack a replica),
 * and end at nodes loaded below `low`.
 */
type Kind = { readonly takesLacking: boolean; readonly high: Int32Array; readonly low: Int32Array };

class Assignment {
  private readonly holdings: Holdings;
  private readonly handOvers: AugmentingPaths;
  private readonly least: Int32Array;
  private readonly most: Int32Array;
  private readonly fairUp: Int32Array;
  private readonly spare: ZoneLists;
  /** The shards that lack replicas. */
  private lacking: readonly number[];

  constructor(private readonly problem: AssignmentProblem) {
    this.holdings = new Holdings(problem);
    this.handOvers = new AugmentingPaths(this.holdings);
    const of = (value: (limits: NodeLimits) => number): Int32Array => Int32Array.from(problem.limits, value);
    this.least = of(({ least }) => least);
    this.most = of(({ most }) => most);
    this.fairUp = of(({ least, most, fair }) => Math.min(most, Math.max(least, wholeUp(fair))));
    this.spare = new ZoneLists(this.holdings.zoneOf);
    this.lacking = Array.from({ length: problem.shardCount }, (_, shard) => shard);
  }

  solve(): readonly (readonly number[])[] {
    const { shardCount, present } = this.problem;
    const { least, most } = this;
    this.updateLacking();
    const isAllKept = present.every((nodes, shard) => nodes.length === this.holdings.nodesOf(shard).length);
    this.stage([{ takesLacking: true, high: most, low: least }], isAllKept);
    this.stage(
      [
        { takesLacking: true, high: most, low: most },
        { takesLacking: false, high: least, low: least },
      ],
      false,
    );
    // Undo early moves that have become unnecessary.
    this.stage([{ takesLacking: false, high: least, low: most }], false, 0);
    this.placeAnyhow();
    this.evenOut();
    return Array.from({ length: shardCount }, (_, shard) => this.holdings.nodesOf(shard));
  }

  private updateLacking(): void {
    this.lacking = this.lacking.filter((shard) => this.holdings.lacks(shard) > 0);
  }

  /** Applies chains of these kinds in order of rising cost, while the cost is below `end`. */
  private stage(kinds: readonly Kind[], isStraightCheapest: boolean, end = unreachable): void {
    if (isStraightCheapest) for (const kind of kinds) this.straight(kind);
    let last = -unreachable;
    for (;;) {
      const surveys = kinds.map((kind) => this.survey(kind));
      const cost = lowest(surveys.map((survey) => survey.cost));
      if (cost >= end) return;
      assert(cost > last, 'the cost of augmenting paths must increase');
      if (cost === 1) for (const kind of kinds) this.straight(kind);
      for (const [at, kind] of kinds.entries()) {
        const survey = surveys[at] as Survey;
        if (survey.cost === cost) this.followAll(kind, survey);
      }
      last = cost;
    }
  }

  private loadOf(node: number): number {
    return this.holdings.load[node] as number;
  }

  private nodesWhere(accept: (node: number) => boolean): number[] {
    return this.problem.limits.map((_, node) => node).filter(accept);
  }

  private givers({ high }: Kind): number[] {
    return this.nodesWhere((node) => this.loadOf(node) > (high[node] as number));
  }

  private takers({ low }: Kind): number[] {
    return this.nodesWhere((node) => this.loadOf(node) < (low[node] as number));
  }

  private survey(kind: Kind): Survey {
    const { low, takesLacking } = kind;
    if (this.takers(kind).length === 0) return { cost: unreachable, distances: low };
    const starts: Start[] = this.givers(kind).map((node) => ({ node }));
    if (takesLacking) for (const shard of this.lacking) starts.push({ shard });
    return this.handOvers.survey(starts, (node) => this.loadOf(node) < (low[node] as number));
  }

  private followAll(kind: Kind, survey: Survey): void {
    const { high, low } = kind;
    let missing = this.takers(kind).reduce((sum, node) => sum + (low[node] as number) - this.loadOf(node), 0);
    const isTaker = (node: number): boolean => this.loadOf(node) < (low[node] as number);
    this.handOvers.forget();
    const follow = (start: Start): boolean =>
      missing > 0 && this.handOvers.follow(start, isTaker, survey) && missing-- > 0;
    if (kind.takesLacking) {
      for (const shard of this.lacking) while (this.holdings.lacks(shard) > 0 && follow({ shard }));
      this.updateLacking();
    }
    for (const node of this.givers(kind)) while (this.loadOf(node) > (high[node] as number) && follow({ node }));
  }

  /** Applies all single-step chains of cost 1. */
  private straight(kind: Kind): void {
    if (kind.takesLacking) {
      const isToFill = kind.low === this.most;
      for (const low of isToFill ? [this.fairUp, kind.low] : [kind.low]) this.placeLacking(low);
    }
    const givers = this.givers(kind);
    if (this.problem.allowed !== undefined) for (const from of givers) this.giveFrom(from, kind);
    else for (const to of this.takers(kind)) this.drawTo(to, givers, kind);
  }

  /** Places missing replicas on nodes loaded below `low`. */
  private placeLacking(low: Int32Array): void {
    const { walk, limits } = this.problem;
    const spare = Int32Array.from(limits, (_, node) => (low[node] as number) - this.loadOf(node));
    this.spare.fill((node) => (spare[node] as number) > 0);
    for (const shard of this.lacking) {
      const isOpen = (node: number): boolean => (spare[node] as number) > 0 && this.holdings.fits(shard, node, none);
      while (!this.spare.isEmpty && this.holdings.lacks(shard) > 0) {
        const to = walk?.(shard, isOpen) ?? this.emptiest(shard, spare);
        if (to === undefined) break;
        this.holdings.put(shard, to);
        (spare[to] as number)--;
      }
    }
    this.updateLacking();
  }

  /** Returns the eligible node with the lowest load for its share. */
  private emptiest(shard: number, spare: Int32Array): number | undefined {
    let best: number | undefined;
    const consider = (node: number): void => {
      if (best !== undefined && this.holdings.share(node) >= this.holdings.share(best)) return;
      if (this.holdings.fits(shard, node, none)) best = node;
    };
    const allowed = this.problem.allowed?.[shard];
    for (const node of allowed ?? []) if ((spare[node] as number) > 0) consider(node);
    if (allowed !== undefined) return best;
    this.spare.drain((zone) => {
      if (!this.holdings.mayEnter(shard, zone, none)) return undefined;
      return (node) => {
        if ((spare[node] as number) <= 0) return true;
        consider(node);
        return false;
      };
    });
    return best;
  }

  /**
   * Moves replicas off one node. Used when each shard has few allowed nodes, so that trying those is faster than trying
   * all overloaded nodes.
   */
  private giveFrom(from: number, { high, low }: Kind): void {
    let at = this.holdings.firstOf(from);
    while (at !== none && this.loadOf(from) > (high[from] as number)) {
      const holding = at;
      const shard = this.holdings.shardOf(holding);
      at = this.holdings.following(at);
      let best: number | undefined;
      for (const to of this.problem.allowed?.[shard] ?? []) {
        if (this.loadOf(to) >= (low[to] as number) || !this.isStraight(holding, from, to)) continue;
        if (best === undefined || this.holdings.share(to) < this.holdings.share(best)) best = to;
      }
      if (best !== undefined) this.handOver(shard, from, best);
    }
  }

  private handOver(shard: number, from: number, to: number): void {
    this.holdings.take(shard, from);
    this.holdings.put(shard, to);
  }

  /** Moves replicas to one node from the overloaded nodes (`givers`), fullest first. */
  private drawTo(to: number, givers: readonly number[], { high, low }: Kind): void {
    let open = givers.filter((node) => node !== to);
    // While only `to` gains replicas, a shard that did not fit will not fit later, so each giver's list is traversed
    // once.
    const reached = new Map(open.map((node) => [node, this.holdings.firstOf(node)]));
    while (this.loadOf(to) < (low[to] as number)) {
      open = open.filter((node) => this.loadOf(node) > (high[node] as number));
      const from = open.reduce<number | undefined>((fullest, node) => {
        return fullest === undefined || this.holdings.share(node) > this.holdings.share(fullest) ? node : fullest;
      }, undefined);
      if (from === undefined) return;
      let at = reached.get(from) as number;
      while (at !== none && !this.isStraight(at, from, to)) at = this.holdings.following(at);
      if (at === none) {
        open = open.filter((node) => node !== from);
        continue;
      }
      reached.set(from, this.holdings.following(at));
      this.handOver(this.holdings.shardOf(at), from, to);
    }
  }

  /** Whether this replica can move directly to `to` at cost 1. */
  private isStraight(holding: number, from: number, to: number): boolean {
    const shard = this.holdings.shardOf(holding);
    if (this.holdings.costOf(holding) === 1 || this.holdings.cost(shard, to) === 0) return false;
    const allowed = this.problem.allowed?.[shard];
    return (allowed === undefined || allowed.includes(to)) && this.holdings.fits(shard, to, from);
  }

  /** Places the replicas that fit within no limit, ignoring the load limits. */
  private placeAnyhow(): void {
    if (this.lacking.length === 0) return;
    this.placeLacking(new Int32Array(this.holdings.nodeCount).fill(unreachable));
  }

  /**
   * If the limits cannot be met, brings the loads as close to them as possible, worst node first. Nodes reached by a
   * failed search cannot give anything away, so each takes part in at most one failed search.
   */
  private evenOut(): void {
    if (this.nodesWhere((node) => this.excess(node) !== 0).length === 0) return;
    const handOvers = new AugmentingPaths(this.holdings, true);
    const anywhere: Survey = { cost: 0, distances: new Int32Array(this.holdings.nodeCount) };
    let open = this.nodesWhere(() => true);
    while (open.length > 0) {
      const from = open.reduce((worst, node) => (this.relief(node) > this.relief(worst) ? node : worst));
      const relief = this.relief(from);
      if (handOvers.follow({ node: from }, (node) => this.burden(node) < relief, anywhere)) continue;
      open = open.filter((node) => !handOvers.isInVain(node));
    }
  }

  /** The number of replicas above the node's limits. It is negative below them, and 0 within. */
  private excess(node: number): number {
    const load = this.loadOf(node);
    return Math.max(0, load - (this.most[node] as number)) + Math.min(0, load - (this.least[node] as number));
  }

  /** The gain from removing one replica, measured by the squared excess. `burden` is the cost of adding one. */
  private relief(node: number): number {
    if (this.loadOf(node) <= (this.least[node] as number)) return 2 * this.excess(node) - 1;
    return Math.max(0, 2 * this.excess(node) - 1);
  }

  private burden(node: number): number {
    if (this.loadOf(node) >= (this.most[node] as number)) return 2 * this.excess(node) + 1;
    return Math.min(0, 2 * this.excess(node) + 1);
  }
}

/** Returns the nodes of every shard. */
export const assign = (problem: AssignmentProblem): readonly (readonly number[])[] => new Assignment(problem).solve();
