/**
 * The working assignment of shards to nodes while a plan is computed. A holding is one replica on one node. It uses
 * plain mutable typed arrays: a plan of 100,000 shards accesses them hundreds of millions of times, and a shard-by-node
 * table would take hundreds of megabytes.
 *
 * Invariants:
 * 1. A shard is held by at most `copies` nodes, all distinct.
 * 2. The nodes that hold a shard are within the bounds of their domains, or can be completed to be (`Spread`).
 * 3. Every holding is in its node's linked list, so a node's shards are found without scanning all shards.
 */
import { assert } from '../../base/index.js';
import type { Spread } from './spread.js';

export type NodeLimits = {
  readonly least: number;
  readonly most: number;
  readonly fair: number;
  /** Additional replicas on the node that count as load but never move. */
  readonly fixed: number;
};

/** Shards and nodes are numbered from 0. */
export type AssignmentProblem = {
  readonly shardCount: number;
  /** The failure domain bounds of the nodes, for `copies` replicas. */
  readonly spread: Spread;
  readonly limits: readonly NodeLimits[];
  /** The number of replicas of each shard. */
  readonly copies: number;
  /** The current nodes of each shard. The first is kept if possible. */
  readonly present: readonly (readonly number[])[];
  /** The nodes allowed for each shard. If absent, all are. */
  readonly allowed?: readonly (readonly number[])[];
  /** Returns the first node early in the shard's ring walk that `accept` accepts. If absent, no node is preferred. */
  readonly walk?: (shard: number, accept: (node: number) => boolean) => number | undefined;
};

/** No node, or no holding. */
export const none = -1;

export class Holdings {
  readonly nodeCount: number;
  readonly load: Int32Array;
  readonly copies: number;
  readonly zoneOf: Int32Array;
  /** Caches what the problem's `spread` currently holds: the nodes of `spreadShard`, except `spreadExcept`. */
  private spreadShard = none;
  private spreadExcept = none;
  private readonly copiesOf: Uint8Array;
  /** The node of holding `shard * copies + slot`, and the holding's neighbours in the list of that node. */
  private readonly nodeOf: Int32Array;
  private readonly next: Int32Array;
  private readonly previous: Int32Array;
  private readonly head: Int32Array;
  /** 1 for a holding that is not in the current placement. */
  private readonly isNew: Uint8Array;

  constructor(readonly problem: AssignmentProblem) {
    const { shardCount, spread, copies, limits, present } = problem;
    this.nodeCount = limits.length;
    this.copies = copies;
    this.zoneOf = spread.zoneOf;
    this.load = Int32Array.from(limits, ({ fixed }) => fixed);
    this.copiesOf = new Uint8Array(shardCount);
    this.nodeOf = new Int32Array(shardCount * copies).fill(none);
    this.next = new Int32Array(shardCount * copies).fill(none);
    this.previous = new Int32Array(shardCount * copies).fill(none);
    this.head = new Int32Array(this.nodeCount).fill(none);
    this.isNew = new Uint8Array(shardCount * copies);
    const isChoice = present.map((nodes) => nodes.length > copies);
    // The shards are added in reverse order, because each node's linked list grows at its head.
    for (let shard = shardCount - 1; shard >= 0; shard--) if (!isChoice[shard]) this.keep(shard);
    for (let shard = shardCount - 1; shard >= 0; shard--) if (isChoice[shard]) this.keep(shard);
  }

  /** Keeps the replicas that may stay: the first one, then those on the nodes with the lowest load for their share. */
  private keep(shard: number): void {
    const nodes = this.problem.present[shard] as readonly number[];
    const [first = none] = nodes;
    const ordered = nodes.length <= this.copies ? nodes : [first, ...this.byShare(nodes.slice(1))];
    for (const node of ordered) {
      if (this.lacks(shard) > 0 && this.fits(shard, node, none)) this.put(shard, node);
    }
  }

  /** The node's load relative to its fair load. */
  share(node: number): number {
    return (this.load[node] as number) / Math.max((this.problem.limits[node] as NodeLimits).fair, 1e-3);
  }

  private byShare(nodes: readonly number[]): readonly number[] {
    return [...nodes].sort((a, b) => this.share(a) - this.share(b) || a - b);
  }

  /** The number of replicas that the shard still lacks. */
  lacks(shard: number): number {
    return this.copies - (this.copiesOf[shard] as number);
  }

  /** Whether the shard may be placed on `to` after leaving `from`, which may be `none`. */
  fits(shard: number, to: number, from: number): boolean {
    return to !== from && this.spreadOf(shard, from).admits(to);
  }

  /** Returns false if the shard fits on no node of the zone, even after leaving `from`. */
  mayEnter(shard: number, zone: number, from: number): boolean {
    return this.spreadOf(shard, from).mayAdmitIn(zone);
  }

  private spreadOf(shard: number, except: number): Spread {
    const { spread } = this.problem;
    if (shard === this.spreadShard && except === this.spreadExcept) return spread;
    this.spreadShard = shard;
    this.spreadExcept = except;
    spread.clear();
    const first = shard * this.copies;
    for (let at = first; at < first + this.copies; at++) {
      const node = this.nodeOf[at] as number;
      if (node !== none && node !== except) spread.add(node);
    }
    return spread;
  }

  /** Whether the shard satisfies invariant 2. */
  isSpread(shard: number): boolean {
    const { spread } = this.problem;
    const nodes = this.nodesOf(shard);
    this.spreadShard = none;
    spread.clear();
    return spread.addSome(nodes).length === nodes.length;
  }

  nodesOf(shard: number): readonly number[] {
    const first = shard * this.copies;
    const nodes: number[] = [];
    for (let at = first; at < first + this.copies; at++) {
      if (this.nodeOf[at] !== none) nodes.push(this.nodeOf[at] as number);
    }
    return nodes;
  }

  private holding(shard: number, node: number): number {
    const first = shard * this.copies;
    for (let at = first; at < first + this.copies; at++) if (this.nodeOf[at] === node) return at;
    return none;
  }

  /**
   * 0 if the node holds the shard in the current placement, otherwise 1. A plan's cost is the number of replicas that
   * move.
   */
  cost(shard: number, node: number): number {
    return (this.problem.present[shard] as readonly number[]).includes(node) ? 0 : 1;
  }

  put(shard: number, node: number): void {
    const at = this.holding(shard, none);
    assert(at !== none, () => `the shard at ${shard} already has all its replicas`);
    const next = this.head[node] as number;
    this.nodeOf[at] = node;
    this.isNew[at] = this.cost(shard, node);
    this.next[at] = next;
    this.previous[at] = none;
    if (next !== none) this.previous[next] = at;
    this.head[node] = at;
    this.spreadShard = none;
    (this.copiesOf[shard] as number)++;
    (this.load[node] as number)++;
  }

  take(shard: number, node: number): void {
    const at = this.holding(shard, node);
    assert(at !== none, () => `the shard at ${shard} is not on the node at ${node}`);
    const [next, previous] = [this.next[at] as number, this.previous[at] as number];
    if (previous === none) this.head[node] = next;
    else this.next[previous] = next;
    if (next !== none) this.previous[next] = previous;
    this.nodeOf[at] = none;
    this.spreadShard = none;
    (this.copiesOf[shard] as number)--;
    (this.load[node] as number)--;
  }

  /** `firstOf` and `following` iterate over a node's holdings, and return `none` at the end. */
  firstOf(node: number): number {
    return this.head[node] as number;
  }

  following(holding: number): number {
    return this.next[holding] as number;
  }

  /** `cost` of the holding's shard on its node. */
  costOf(holding: number): number {
    return this.isNew[holding] as number;
  }

  shardOf(holding: number): number {
    return Math.floor(holding / this.copies);
  }
}
