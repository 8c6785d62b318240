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
import { Spread } from './spread.js';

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
const balancingFactor = 2;

export class SpaceBudget {
  readonly withheld: WithheldReplica[] = [];
  /** The shards that need a new replica for which no node has space. */
  readonly unplaced: ShardId[] = [];
  private readonly spareBytes: Map<NodeId, number>;
  private readonly replicaCounts: Map<NodeId, number>;
  private readonly indexOf: ReadonlyMap<NodeId, number>;
  private readonly spread: Spread;

  /** `plannedCounts` has the number of replicas that the plan gives each node. */
  constructor(
    private readonly nodes: readonly PlacementNode[],
    private readonly replication: number,
    private readonly space: FreeSpace,
    plannedCounts: ReadonlyMap<NodeId, number> = new Map(),
  ) {
    this.spareBytes = new Map(nodes.map(({ id }) => [id, space.spareBytes(id)]));
    this.replicaCounts = new Map(plannedCounts);
    this.indexOf = new Map(nodes.map(({ id }, at) => [id, at]));
    this.spread = new Spread(nodes, replication);
  }

  /** Returns the nodes that the shard gets in place of `planned`, and deducts the space that it takes on them. */
  fit(shardId: ShardId, current: readonly NodeId[], planned: readonly NodeId[]): readonly NodeId[] {
    const bytes = this.space.shardBytes(shardId);
    const staying = current.filter((node) => this.indexOf.has(node));
    const neededBytes = staying.length < this.replication ? bytes : balancingFactor * bytes;
    const hasSpace = (node: NodeId): boolean =>
      current.includes(node) || neededBytes < (this.spareBytes.get(node) ?? 0);
    let homes = planned;
    if (!planned.every(hasSpace)) {
      for (const node of planned) if (!hasSpace(node)) this.withheld.push({ shardId, node, neededBytes });
      const completed = this.complete(planned.filter(hasSpace), staying, hasSpace);
      const isBound = staying.length < this.replication && this.space.ignoresDomains !== true;
      const isPlaced = completed !== undefined && !(isBound && this.countSpread(completed) < this.countSpread(planned));
      if (!isPlaced) this.unplaced.push(shardId);
      homes = isPlaced ? completed : current;
      for (const node of planned) addTo(this.replicaCounts, node, -1);
      for (const node of homes) addTo(this.replicaCounts, node, 1);
    }
    for (const node of homes) if (!current.includes(node)) addTo(this.spareBytes, node, -bytes);
    return homes;
  }

  /** Fills the places that are left, first with the replicas that were to leave. */
  private complete(
    kept: readonly NodeId[],
    staying: readonly NodeId[],
    hasSpace: (node: NodeId) => boolean,
  ): readonly NodeId[] | undefined {
    const homes = [...kept];
    const isFree = (node: NodeId): boolean => !homes.includes(node) && hasSpace(node);
    while (homes.length < this.replication) {
      const candidates = staying.some(isFree) ? staying : this.nodes.map(({ id }) => id);
      const next = this.best(candidates.filter(isFree), homes);
      if (next === undefined) return undefined;
      homes.push(next);
    }
    const isWorse = staying.length === this.replication && this.countSpread(homes) < this.countSpread(staying);
    return isWorse ? staying : homes;
  }

  private best(candidates: readonly NodeId[], homes: readonly NodeId[]): NodeId | undefined {
    const hosts = new Set(homes.map((id) => hostOf(this.nodeOf(id))));
    const ranked = candidates.map((id) => ({
      id,
      spread: this.countSpread([...homes, id]),
      sharesHost: Number(hosts.has(hostOf(this.nodeOf(id)))),
      load: (this.replicaCounts.get(id) ?? 0) / this.nodeOf(id).weight,
    }));
    return ranked.sort((a, b) => b.spread - a.spread || a.sharesHost - b.sharesHost || a.load - b.load)[0]?.id;
  }

  /** The number of these replicas that are within the bounds of their failure domains. */
  private countSpread(homes: readonly NodeId[]): number {
    this.spread.clear();
    return this.spread.addSome(homes.map((id) => this.indexOf.get(id) as number)).length;
  }

  private nodeOf(id: NodeId): PlacementNode {
    return this.nodes[this.indexOf.get(id) as number] as PlacementNode;
  }
}

function addTo(sums: Map<NodeId, number>, node: NodeId, amount: number): void {
  sums.set(node, (sums.get(node) ?? 0) + amount);
}
