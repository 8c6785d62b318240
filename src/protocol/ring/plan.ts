/**
 * Plans a rebalancing from the current placement to a balanced one, with as few moves as possible. The same input gives
 * the same plan on every machine, in whatever order nodes and shards are given. Requires that `initHash()` has
 * completed.
 *
 * 1. A shard's replicas are on distinct nodes, and spread over hosts, regions and zones (`domains.ts`).
 * 2. Every node holds at most 1.1 times its fair share, rounded up, and at least 0.9 times, rounded down. A node that
 *    holds nothing yet gets its whole share. Shares follow the weights as far as rule 1 allows (`fairShares`), so these
 *    bounds can always be met.
 * 3. Subject to that, no plan moves fewer replicas. A placement within its bounds therefore stays as it is, and
 *    planning again from the target moves nothing.
 * 4. A replica that moves goes to a node below its fair load early in the shard's ring walk, or else to the node with
 *    the lowest load for its share.
 * 5. Free space overrides these rules (`free-space.ts`).
 */
import { assert, type NodeId, type ShardId } from '../../base/index.js';
import type { ShardArc } from './arcs.js';
import { assign } from './assignment.js';
import type { PlacementNode } from './domains.js';
import { type FreeSpace, SpaceBudget, unlimitedSpace, type WithheldReplica } from './free-space.js';
import type { AssignmentProblem } from './holdings.js';
import { firstOnWalk, loadFactor, middleOf, type Point, virtualPoints } from './placement.js';
import { fairShares, wholeDown, wholeUp } from './shares.js';
import { Spread } from './spread.js';

/** A shard with its current nodes. The first replica is its preferred leader. */
export type PlacedShard = ShardArc & { readonly replicas: readonly NodeId[] };

/** A null `from` adds a replica, and a null `to` drops one. */
export type Move = { readonly shardId: ShardId; readonly from: NodeId | null; readonly to: NodeId | null };

export type NodeLoad = {
  readonly id: NodeId;
  /** The node's replica count before and after the moves. */
  readonly before: number;
  readonly after: number;
  /** The node's fair replica count by weight, and its bounds. All are 0 for a node that leaves. */
  readonly fair: number;
  readonly least: number;
  readonly most: number;
};

export type PlacementPlan = {
  /** Sorted by shard. */
  readonly moves: readonly Move[];
  /** The shards with their nodes after the moves. */
  readonly target: readonly PlacedShard[];
  /** The nodes that stay or join, sorted by id, then those that leave. */
  readonly replicasPerNode: readonly NodeLoad[];
  /**
   * The number of replicas that any plan must move: the fair shares of the joining nodes or the replicas left without a
   * node, whichever is more.
   */
  readonly idealMoves: number;
  /**
   * The moved and the ideal moves as fractions of all replicas. A replica that is only dropped does not count as moved.
   */
  readonly movedShare: number;
  readonly idealShare: number;
  readonly withheld: readonly WithheldReplica[];
  /** The shards that stay as they are, because no node has space for the replica that they need. */
  readonly unplaced: readonly ShardId[];
};

const minFactor = 2 - loadFactor;

const byId = (a: { readonly id: NodeId }, b: { readonly id: NodeId }): number => (a.id < b.id ? -1 : 1);

/** Computes the node's load limits. A node holds at most one replica per shard. */
function loadOf(id: NodeId, before: number, fair: number, shardCount: number): Omit<NodeLoad, 'after'> {
  const most = Math.min(shardCount, wholeUp(loadFactor * fair));
  // Never empty a node that should hold a replica. The next plan would take it for a new node and give it its whole
  // share.
  const kept = Math.max(Math.min(1, wholeDown(fair)), wholeDown(minFactor * fair));
  const least = Math.min(shardCount, before === 0 ? wholeDown(fair) : kept);
  return { id, before, fair, least, most };
}

const walkSteps = 32;

/** Returns the `walk` function for the assignment: a shard's ring walk, limited to `walkSteps` points. */
function walkOf(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
): NonNullable<AssignmentProblem['walk']> {
  let points: readonly Point[] | undefined;
  const indexOf = new Map(nodes.map((node, at) => [node, at]));
  return (shard, accept) => {
    points ??= virtualPoints(nodes);
    const isOpen = (node: PlacementNode): boolean => accept(indexOf.get(node) as number);
    const found = firstOnWalk(points, middleOf(shards[shard] as PlacedShard), isOpen, walkSteps);
    return found && indexOf.get(found);
  };
}

/** Maps node ids to their indexes, and skips unknown ones. */
export const numbersOf = (ids: readonly NodeId[], indexOf: ReadonlyMap<NodeId, number>): readonly number[] =>
  ids.flatMap((id) => indexOf.get(id) ?? []);

/** Pairs a shard's old and new nodes into moves, within the same zone where possible. */
function movesOf(
  shardId: ShardId,
  left: readonly NodeId[],
  joined: readonly NodeId[],
  zoneOf: ReadonlyMap<NodeId, string>,
): readonly Move[] {
  const waiting = [...joined];
  const takeFrom = (at: number): NodeId | null => (at < 0 ? null : (waiting.splice(at, 1)[0] as NodeId));
  const paired = new Map<NodeId, NodeId | null>();
  const sameZone = (id: NodeId): number => waiting.findIndex((to) => zoneOf.get(to) === zoneOf.get(id));
  for (const id of left) paired.set(id, takeFrom(sameZone(id)));
  for (const id of left) if (paired.get(id) === null) paired.set(id, takeFrom(waiting.length === 0 ? -1 : 0));
  return [
    ...left.map((from): Move => ({ shardId, from, to: paired.get(from) ?? null })),
    ...waiting.map((to): Move => ({ shardId, from: null, to })),
  ];
}

/**
 * Puts each new replica at the position of the one it replaces, so that the preferred leader changes only if its
 * replica moves.
 */
function applyMoves(shard: PlacedShard, moves: readonly Move[]): PlacedShard {
  const kept = shard.replicas.flatMap((id) => {
    const move = moves.find(({ from }) => from === id);
    if (move === undefined) return [id];
    return move.to === null ? [] : [move.to];
  });
  return {
    ...shard,
    replicas: [...kept, ...moves.flatMap(({ from, to }) => (from === null && to !== null ? [to] : []))],
  };
}

export type PlanOptions = {
  /**
   * Shards that must stay as they are even if misplaced, for example because they are being moved. They count as load.
   */
  readonly pinned?: ReadonlySet<ShardId>;
  readonly space?: FreeSpace;
};

const countById = (shards: readonly PlacedShard[]): ReadonlyMap<NodeId, number> => {
  const counts = new Map<NodeId, number>();
  for (const { replicas } of shards) for (const id of replicas) counts.set(id, (counts.get(id) ?? 0) + 1);
  return counts;
};

/** Returns the target node indexes, ascending, of each shard that may move. */
function assigned(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  replication: number,
  limits: AssignmentProblem['limits'],
): readonly (readonly number[])[] {
  const indexOf = new Map(nodes.map(({ id }, at) => [id, at]));
  const chosen = assign({
    shardCount: shards.length,
    spread: new Spread(nodes, replication),
    limits,
    copies: replication,
    present: shards.map(({ replicas }) => numbersOf(replicas, indexOf)),
    walk: walkOf(shards, nodes),
  });
  return chosen.map((numbers) => [...numbers].sort((a, b) => a - b));
}

/**
 * Plans `replication` replicas of each shard on `nodes`, from where they are now (nodes that are not among `nodes` leave).
 * Throws when there are fewer nodes than replicas.
 */
export function planPlacement(
  current: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  replication: number,
  { pinned = new Set(), space = unlimitedSpace }: PlanOptions = {},
): PlacementPlan {
  assert(
    nodes.length >= replication,
    () => `replication factor ${replication} exceeds the number of nodes, ${nodes.length}`,
  );
  const sorted = [...nodes].sort(byId);
  const zoneOf = new Map(sorted.map(({ id, zone }) => [id, zone]));
  assert(zoneOf.size === nodes.length, 'a node is given twice');
  const shards = [...current].sort((a, b) => a.shardId - b.shardId);
  const free = shards.filter(({ shardId }) => !pinned.has(shardId));
  const held = countById(shards);
  const fixed = countById(shards.filter(({ shardId }) => pinned.has(shardId)));
  const fair = fairShares(sorted, shards.length, replication);
  const limits = sorted.map(({ id }, at) => loadOf(id, held.get(id) ?? 0, fair[at] as number, shards.length));
  const nodesOf = assigned(
    free,
    sorted,
    replication,
    limits.map((load) => ({ ...load, fixed: fixed.get(load.id) ?? 0 })),
  );

  const wanted = free.map((shard, at) => ({
    ...shard,
    replicas: (nodesOf[at] as readonly number[]).map((node) => (sorted[node] as PlacementNode).id),
    current: shard.replicas,
    staying: shard.replicas.filter((id) => zoneOf.has(id)).length,
  }));
  const budget = new SpaceBudget(sorted, replication, space, countById(wanted));
  const planned = new Map<ShardId, readonly Move[]>();
  // The shards with the fewest replicas have the first claim to free space.
  for (const { shardId, current: replicas, replicas: homes } of wanted.sort((a, b) => a.staying - b.staying)) {
    const then = budget.fit(shardId, replicas, homes);
    const left = replicas.filter((id) => !then.includes(id));
    const joined = then.filter((id) => !replicas.includes(id));
    if (left.length + joined.length > 0) planned.set(shardId, movesOf(shardId, left, joined, zoneOf));
  }
  const target = shards.map((shard) => {
    const own = planned.get(shard.shardId);
    return own === undefined ? shard : applyMoves(shard, own);
  });
  const moves = shards.flatMap(({ shardId }) => planned.get(shardId) ?? []);
  const after = countById(target);
  const gone = [...held].filter(([id]) => !zoneOf.has(id)).map(([id, before]) => ({ id, before }));
  const total = shards.length * replication;
  const comes = limits.reduce((sum, load) => sum + (load.before === 0 ? load.fair : 0), 0);
  const homeless = free.reduce(
    (sum, { replicas }) => sum + Math.max(0, replication - replicas.filter((id) => zoneOf.has(id)).length),
    0,
  );
  const idealMoves = Math.max(comes, homeless);
  return {
    moves,
    target,
    replicasPerNode: [
      ...limits.map((load) => ({ ...load, after: after.get(load.id) ?? 0 })),
      ...gone.sort(byId).map((node) => ({ ...node, after: after.get(node.id) ?? 0, fair: 0, least: 0, most: 0 })),
    ],
    idealMoves,
    movedShare: total === 0 ? 0 : moves.filter(({ to }) => to !== null).length / total,
    idealShare: total === 0 ? 0 : idealMoves / total,
    withheld: budget.withheld,
    unplaced: budget.unplaced,
  };
}
