/**
 * The initial placement of shards on nodes in a new cluster. Later changes are planned in `plan.ts`. The same input
 * must give the same placement on every machine and in every version, because each founding node computes on its own
 * which replicas to create.
 *
 * 1. Each node has virtual points on the ring in proportion to its weight. A shard walks clockwise from the middle of
 *    its arc over distinct nodes (its preference list).
 * 2. A shard's replicas are on distinct nodes, and in distinct zones if there are enough. If hosts or regions affect
 *    placement, the replicas are within the bounds of `domains.ts`.
 * 3. No node holds more than ceil(1.1 * its fair share) replicas ("consistent hashing with bounded loads"), unless rule
 *    2 leaves no other choice.
 */
import { assert, lowerBound, type NodeId } from '../../base/index.js';
import type { ShardArc } from './arcs.js';
import { type PlacementNode, usesHostsOrRegions } from './domains.js';
import { ringHash, ringSize } from './hash.js';
import { ceilShare, fairShares } from './shares.js';
import { DomainSpread } from './spread.js';

/** `replicas[i]` are the nodes of `arcs[i]`; the first is the preferred leader. */
export type InitialPlacement = { readonly replicas: readonly (readonly NodeId[])[] };

const pointsPerWeight = 64;
/** A node's maximum load as a multiple of its fair share. */
export const maxLoadFactor = 1.1;

/** How many virtual points a node of that weight has. */
export const virtualPointCount = (weight: number): number => Math.max(1, Math.round(weight * pointsPerWeight));

export type VirtualPoint = { readonly position: number; readonly node: PlacementNode };

/** The virtual points of all nodes, clockwise. */
export function virtualPoints(nodes: readonly PlacementNode[]): readonly VirtualPoint[] {
  const points: VirtualPoint[] = [];
  for (const node of nodes) {
    const count = virtualPointCount(node.weight);
    for (let pointIndex = 0; pointIndex < count; pointIndex++)
      points.push({ position: ringHash(Buffer.from(`${node.id}#${pointIndex}`)), node });
  }
  return points.sort((a, b) => a.position - b.position || (a.node.id < b.node.id ? -1 : 1));
}

/** Where a shard begins its walk. */
export const arcMidpoint = ({ start, end }: Pick<ShardArc, 'start' | 'end'>): number =>
  Math.floor((start + end) / 2) % ringSize;

/** The index of the point at which a walk from `position` begins. */
function startIndexAt(points: readonly VirtualPoint[], position: number): number {
  const pointIndex = lowerBound(points, (point) => point.position < position);
  return pointIndex === points.length ? 0 : pointIndex;
}

/** Returns the first accepted node on the walk from `position`, examining at most `maxPoints` points. */
export function firstNodeOnRingWalk(
  points: readonly VirtualPoint[],
  position: number,
  accept: (node: PlacementNode) => boolean,
  maxPoints = points.length,
): PlacementNode | undefined {
  const start = startIndexAt(points, position);
  for (let step = 0; step < Math.min(maxPoints, points.length); step++) {
    const { node } = points[(start + step) % points.length] as VirtualPoint;
    if (accept(node)) return node;
  }
  return undefined;
}

/** Counts the replicas and preferred leaders of each node, and tracks which zones have spare capacity. */
class LoadTracker {
  private readonly maxLoad: ReadonlyMap<PlacementNode, number>;
  private readonly load: Map<PlacementNode, number>;
  private readonly leaderCounts: Map<PlacementNode, number>;
  readonly zoneCount: number;
  /** The number of nodes with spare capacity in each zone. Zones without any are omitted. */
  readonly spareNodeCountByZone = new Map<string, number>();

  constructor(nodes: readonly PlacementNode[], replicas: number) {
    const totalWeight = nodes.reduce((sum, node) => sum + node.weight, 0);
    this.maxLoad = new Map(
      nodes.map((node) => [node, Math.ceil((maxLoadFactor * replicas * node.weight) / totalWeight)]),
    );
    this.load = new Map(nodes.map((node) => [node, 0]));
    this.leaderCounts = new Map(nodes.map((node) => [node, 0]));
    this.zoneCount = new Set(nodes.map(({ zone }) => zone)).size;
    for (const { zone } of nodes) this.spareNodeCountByZone.set(zone, (this.spareNodeCountByZone.get(zone) ?? 0) + 1);
  }

  hasCapacity(node: PlacementNode): boolean {
    return (this.load.get(node) as number) < (this.maxLoad.get(node) as number);
  }

  add(node: PlacementNode): void {
    const hadCapacity = this.hasCapacity(node);
    this.load.set(node, (this.load.get(node) as number) + 1);
    if (!hadCapacity || this.hasCapacity(node)) return;
    const openNodeCount = (this.spareNodeCountByZone.get(node.zone) as number) - 1;
    if (openNodeCount > 0) this.spareNodeCountByZone.set(node.zone, openNodeCount);
    else this.spareNodeCountByZone.delete(node.zone);
  }

  /** Picks as leader the replica whose node leads the fewest shards for its weight. */
  addLeader(replicas: readonly PlacementNode[]): PlacementNode {
    const leaderCountOf = (node: PlacementNode): number => this.leaderCounts.get(node) as number;
    const leader = replicas.reduce((best, node) =>
      leaderCountOf(node) / node.weight < leaderCountOf(best) / best.weight ? node : best,
    );
    this.leaderCounts.set(leader, leaderCountOf(leader) + 1);
    return leader;
  }
}

/** Chooses the nodes of the shard whose walk begins at `position`. */
function chooseNodes(
  points: readonly VirtualPoint[],
  position: number,
  replication: number,
  loadTracker: LoadTracker,
): PlacementNode[] {
  const chosenNodes: PlacementNode[] = [];
  const zones = new Set<string>();
  // Check first that a suitable node exists, because a failed walk goes around the whole ring.
  const chooseWhile = (hasCandidate: () => boolean, accept: (node: PlacementNode) => boolean): void => {
    while (chosenNodes.length < replication && hasCandidate()) {
      const node = firstNodeOnRingWalk(
        points,
        position,
        (candidate) => !chosenNodes.includes(candidate) && accept(candidate),
      ) as PlacementNode;
      chosenNodes.push(node);
      zones.add(node.zone);
    }
  };
  const hasCapacity = (node: PlacementNode): boolean => loadTracker.hasCapacity(node);
  chooseWhile(
    () => [...loadTracker.spareNodeCountByZone.keys()].some((zone) => !zones.has(zone)),
    (node) => !zones.has(node.zone) && hasCapacity(node),
  );
  chooseWhile(
    () => zones.size < loadTracker.zoneCount,
    (node) => !zones.has(node.zone),
  );
  chooseWhile(
    () =>
      [...loadTracker.spareNodeCountByZone.values()].reduce((sum, count) => sum + count, 0) >
      chosenNodes.filter(hasCapacity).length,
    hasCapacity,
  );
  chooseWhile(
    () => true,
    () => true,
  );
  return chosenNodes;
}

/** The maximum number of points that a shard examines for a node with spare capacity. */
const maxWalkSteps = 256;

/** Returns a function that chooses the nodes of one shard per call. Used if hosts or regions affect placement. */
function domainAwareNodeChooser(
  points: readonly VirtualPoint[],
  unsortedNodes: readonly PlacementNode[],
  shardCount: number,
  replication: number,
): (position: number) => PlacementNode[] {
  const nodes = [...unsortedNodes].sort((a, b) => (a.id < b.id ? -1 : 1));
  const indexByNode = new Map(nodes.map((node, nodeIndex) => [node, nodeIndex]));
  const spread = new DomainSpread(nodes, replication);
  const fairLoads = fairShares(nodes, shardCount, replication);
  const load = nodes.map(() => 0);
  const loadRatio = (nodeIndex: number): number => ((load[nodeIndex] as number) + 1) / (fairLoads[nodeIndex] as number);
  const isEligible = (nodeIndex: number): boolean =>
    (load[nodeIndex] as number) < ceilShare(fairLoads[nodeIndex] as number) && spread.admits(nodeIndex);
  const chooseNext = (position: number): number => {
    const walkedNode = firstNodeOnRingWalk(
      points,
      position,
      (node) => isEligible(indexByNode.get(node) as number),
      maxWalkSteps,
    );
    if (walkedNode !== undefined) return indexByNode.get(walkedNode) as number;
    const admittedNodes = [...nodes.keys()].filter((nodeIndex) => spread.admits(nodeIndex));
    return admittedNodes.reduce((leastLoaded, nodeIndex) =>
      loadRatio(nodeIndex) < loadRatio(leastLoaded) ? nodeIndex : leastLoaded,
    );
  };
  return (position) => {
    spread.clear();
    return Array.from({ length: replication }, () => {
      const nodeIndex = chooseNext(position);
      spread.add(nodeIndex);
      (load[nodeIndex] as number)++;
      return nodes[nodeIndex] as PlacementNode;
    });
  };
}

/** Places `replication` replicas of each arc. Throws when there are fewer nodes than that. */
export function placeShards(
  arcs: readonly ShardArc[],
  nodes: readonly PlacementNode[],
  replication: number,
): InitialPlacement {
  assert(
    nodes.length >= replication,
    () => `replication factor ${replication} exceeds the number of nodes, ${nodes.length}`,
  );
  const points = virtualPoints(nodes);
  const loadTracker = new LoadTracker(nodes, arcs.length * replication);
  const chooseAt = usesHostsOrRegions(nodes)
    ? domainAwareNodeChooser(points, nodes, arcs.length, replication)
    : (position: number) => chooseNodes(points, position, replication, loadTracker);
  const replicas = arcs.map((arc) => {
    const chosenNodes = chooseAt(arcMidpoint(arc));
    for (const node of chosenNodes) loadTracker.add(node);
    const leader = loadTracker.addLeader(chosenNodes);
    return [leader, ...chosenNodes.filter((node) => node !== leader)].map(({ id }) => id);
  });
  return { replicas };
}
