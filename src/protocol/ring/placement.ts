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
import { isBeyondZones, type PlacementNode } from './domains.js';
import { ringHash, ringSize } from './hash.js';
import { fairShares, wholeUp } from './shares.js';
import { Spread } from './spread.js';

/** `replicas[i]` are the nodes of `arcs[i]`; the first is the preferred leader. */
export type Placement = { readonly replicas: readonly (readonly NodeId[])[] };

const pointsPerWeight = 64;
/** A node's maximum load as a multiple of its fair share. */
export const loadFactor = 1.1;

/** How many virtual points a node of that weight has. */
export const pointCount = (weight: number): number => Math.max(1, Math.round(weight * pointsPerWeight));

export type Point = { readonly position: number; readonly node: PlacementNode };

/** The virtual points of all nodes, clockwise. */
export function virtualPoints(nodes: readonly PlacementNode[]): readonly Point[] {
  const points: Point[] = [];
  for (const node of nodes) {
    const count = pointCount(node.weight);
    for (let at = 0; at < count; at++) points.push({ position: ringHash(Buffer.from(`${node.id}#${at}`)), node });
  }
  return points.sort((a, b) => a.position - b.position || (a.node.id < b.node.id ? -1 : 1));
}

/** Where a shard begins its walk. */
export const middleOf = ({ start, end }: Pick<ShardArc, 'start' | 'end'>): number =>
  Math.floor((start + end) / 2) % ringSize;

/** The index of the point at which a walk from `position` begins. */
function startAt(points: readonly Point[], position: number): number {
  const at = lowerBound(points, (point) => point.position < position);
  return at === points.length ? 0 : at;
}

/** Returns the first accepted node on the walk from `position`, examining at most `most` points. */
export function firstOnWalk(
  points: readonly Point[],
  position: number,
  accept: (node: PlacementNode) => boolean,
  most = points.length,
): PlacementNode | undefined {
  const start = startAt(points, position);
  for (let step = 0; step < Math.min(most, points.length); step++) {
    const { node } = points[(start + step) % points.length] as Point;
    if (accept(node)) return node;
  }
  return undefined;
}

/** Counts the replicas and preferred leaders of each node, and tracks which zones have spare capacity. */
class Loads {
  private readonly bound: ReadonlyMap<PlacementNode, number>;
  private readonly load: Map<PlacementNode, number>;
  private readonly leaders: Map<PlacementNode, number>;
  readonly zoneCount: number;
  /** The number of nodes with spare capacity in each zone. Zones without any are omitted. */
  readonly roomy = new Map<string, number>();

  constructor(nodes: readonly PlacementNode[], replicas: number) {
    const totalWeight = nodes.reduce((sum, node) => sum + node.weight, 0);
    this.bound = new Map(nodes.map((node) => [node, Math.ceil((loadFactor * replicas * node.weight) / totalWeight)]));
    this.load = new Map(nodes.map((node) => [node, 0]));
    this.leaders = new Map(nodes.map((node) => [node, 0]));
    this.zoneCount = new Set(nodes.map(({ zone }) => zone)).size;
    for (const { zone } of nodes) this.roomy.set(zone, (this.roomy.get(zone) ?? 0) + 1);
  }

  hasCapacity(node: PlacementNode): boolean {
    return (this.load.get(node) as number) < (this.bound.get(node) as number);
  }

  add(node: PlacementNode): void {
    const hadCapacity = this.hasCapacity(node);
    this.load.set(node, (this.load.get(node) as number) + 1);
    if (!hadCapacity || this.hasCapacity(node)) return;
    const left = (this.roomy.get(node.zone) as number) - 1;
    if (left > 0) this.roomy.set(node.zone, left);
    else this.roomy.delete(node.zone);
  }

  /** Picks as leader the replica whose node leads the fewest shards for its weight. */
  addLeader(replicas: readonly PlacementNode[]): PlacementNode {
    const led = (node: PlacementNode): number => this.leaders.get(node) as number;
    const leader = replicas.reduce((best, node) => (led(node) / node.weight < led(best) / best.weight ? node : best));
    this.leaders.set(leader, led(leader) + 1);
    return leader;
  }
}

/** Chooses the nodes of the shard whose walk begins at `position`. */
function choose(points: readonly Point[], position: number, replication: number, loads: Loads): PlacementNode[] {
  const chosen: PlacementNode[] = [];
  const zones = new Set<string>();
  // Check first that a suitable node exists, because a failed walk goes around the whole ring.
  const take = (isThereOne: () => boolean, accept: (node: PlacementNode) => boolean): void => {
    while (chosen.length < replication && isThereOne()) {
      const node = firstOnWalk(points, position, (each) => !chosen.includes(each) && accept(each)) as PlacementNode;
      chosen.push(node);
      zones.add(node.zone);
    }
  };
  const hasCapacity = (node: PlacementNode): boolean => loads.hasCapacity(node);
  take(
    () => [...loads.roomy.keys()].some((zone) => !zones.has(zone)),
    (node) => !zones.has(node.zone) && hasCapacity(node),
  );
  take(
    () => zones.size < loads.zoneCount,
    (node) => !zones.has(node.zone),
  );
  take(
    () => [...loads.roomy.values()].reduce((sum, count) => sum + count, 0) > chosen.filter(hasCapacity).length,
    hasCapacity,
  );
  take(
    () => true,
    () => true,
  );
  return chosen;
}

/** The maximum number of points that a shard examines for a node with spare capacity. */
const maxSteps = 256;

/** Returns a function that chooses the nodes of one shard per call. Used if hosts or regions affect placement. */
function spreadChooser(
  points: readonly Point[],
  given: readonly PlacementNode[],
  shardCount: number,
  replication: number,
): (position: number) => PlacementNode[] {
  const nodes = [...given].sort((a, b) => (a.id < b.id ? -1 : 1));
  const numbers = new Map(nodes.map((node, at) => [node, at]));
  const spread = new Spread(nodes, replication);
  const fair = fairShares(nodes, shardCount, replication);
  const load = nodes.map(() => 0);
  const fullness = (at: number): number => ((load[at] as number) + 1) / (fair[at] as number);
  const isOpen = (at: number): boolean => (load[at] as number) < wholeUp(fair[at] as number) && spread.admits(at);
  const next = (position: number): number => {
    const met = firstOnWalk(points, position, (node) => isOpen(numbers.get(node) as number), maxSteps);
    if (met !== undefined) return numbers.get(met) as number;
    const admitted = [...nodes.keys()].filter((at) => spread.admits(at));
    return admitted.reduce((emptiest, at) => (fullness(at) < fullness(emptiest) ? at : emptiest));
  };
  return (position) => {
    spread.clear();
    return Array.from({ length: replication }, () => {
      const at = next(position);
      spread.add(at);
      (load[at] as number)++;
      return nodes[at] as PlacementNode;
    });
  };
}

/** Places `replication` replicas of each arc. Throws when there are fewer nodes than that. */
export function place(arcs: readonly ShardArc[], nodes: readonly PlacementNode[], replication: number): Placement {
  assert(
    nodes.length >= replication,
    () => `replication factor ${replication} exceeds the number of nodes, ${nodes.length}`,
  );
  const points = virtualPoints(nodes);
  const loads = new Loads(nodes, arcs.length * replication);
  const chooseAt = isBeyondZones(nodes)
    ? spreadChooser(points, nodes, arcs.length, replication)
    : (position: number) => choose(points, position, replication, loads);
  const replicas = arcs.map((arc) => {
    const chosen = chooseAt(middleOf(arc));
    for (const node of chosen) loads.add(node);
    const leader = loads.addLeader(chosen);
    return [leader, ...chosen.filter((node) => node !== leader)].map(({ id }) => id);
  });
  return { replicas };
}
