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
import { assignShards } from './assignment.js';
import type { AssignmentProblem } from './assignment-table.js';
import type { PlacementNode } from './domains.js';
import { type FreeSpace, FreeSpaceBudget, unlimitedSpace, type WithheldReplica } from './free-space.js';
import { arcMidpoint, firstNodeOnRingWalk, maxLoadFactor, type VirtualPoint, virtualPoints } from './placement.js';
import { ceilShare, fairShares, floorShare } from './shares.js';
import { DomainSpread } from './spread.js';

/** A shard with its current nodes. The first replica is its preferred leader. */
export type PlacedShard = ShardArc & { readonly replicas: readonly NodeId[] };

/** A null `from` adds a replica, and a null `to` drops one. */
type Move = { readonly shardId: ShardId; readonly from: NodeId | null; readonly to: NodeId | null };

type PlannedNodeLoad = {
  readonly id: NodeId;
  /** The node's replica count before and after the moves. */
  readonly before: number;
  readonly after: number;
  /** The node's fair replica count by weight, and its bounds. All are 0 for a node that leaves. */
  readonly fair: number;
  readonly minReplicas: number;
  readonly maxReplicas: number;
};

export type PlacementPlan = {
  /** Sorted by shard. */
  readonly moves: readonly Move[];
  /** The shards with their nodes after the moves. */
  readonly target: readonly PlacedShard[];
  /** The nodes that stay or join, sorted by id, then those that leave. */
  readonly replicasPerNode: readonly PlannedNodeLoad[];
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

const minLoadFactor = 2 - maxLoadFactor;

const byId = (a: { readonly id: NodeId }, b: { readonly id: NodeId }): number => (a.id < b.id ? -1 : 1);

/** Computes the node's load limits. A node holds at most one replica per shard. */
function loadLimitsOf(
  id: NodeId,
  currentCount: number,
  fair: number,
  shardCount: number,
): Omit<PlannedNodeLoad, 'after'> {
  const maxReplicas = Math.min(shardCount, ceilShare(maxLoadFactor * fair));
  // Never empty a node that should hold a replica. The next plan would take it for a new node and give it its whole
  // share.
  const minRetained = Math.max(Math.min(1, floorShare(fair)), floorShare(minLoadFactor * fair));
  const minReplicas = Math.min(shardCount, currentCount === 0 ? floorShare(fair) : minRetained);
  return { id, before: currentCount, fair, minReplicas, maxReplicas };
}

const maxRingWalkSteps = 32;

/** Returns the `findOnRingWalk` function for the assignment: a shard's ring walk, limited to `maxRingWalkSteps` points. */
function ringWalkOf(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
): NonNullable<AssignmentProblem['findOnRingWalk']> {
  let points: readonly VirtualPoint[] | undefined;
  const indexByNode = new Map(nodes.map((node, index) => [node, index]));
  return (shard, accept) => {
    points ??= virtualPoints(nodes);
    const isEligible = (node: PlacementNode): boolean => accept(indexByNode.get(node) as number);
    const walkedNode = firstNodeOnRingWalk(
      points,
      arcMidpoint(shards[shard] as PlacedShard),
      isEligible,
      maxRingWalkSteps,
    );
    return walkedNode && indexByNode.get(walkedNode);
  };
}

/** Maps node ids to their indexes, and skips unknown ones. */
export const nodeIndexesOf = (ids: readonly NodeId[], indexByNode: ReadonlyMap<NodeId, number>): readonly number[] =>
  ids.flatMap((id) => indexByNode.get(id) ?? []);

/** Pairs a shard's old and new nodes into moves, within the same zone where possible. */
function movesOf(
  shardId: ShardId,
  leavingNodes: readonly NodeId[],
  joiningNodes: readonly NodeId[],
  zoneOf: ReadonlyMap<NodeId, string>,
): readonly Move[] {
  const unpairedNodes = [...joiningNodes];
  const takeUnpaired = (index: number): NodeId | null =>
    index < 0 ? null : (unpairedNodes.splice(index, 1)[0] as NodeId);
  const targetBySource = new Map<NodeId, NodeId | null>();
  const sameZoneIndex = (id: NodeId): number => unpairedNodes.findIndex((to) => zoneOf.get(to) === zoneOf.get(id));
  for (const id of leavingNodes) targetBySource.set(id, takeUnpaired(sameZoneIndex(id)));
  for (const id of leavingNodes)
    if (targetBySource.get(id) === null) targetBySource.set(id, takeUnpaired(unpairedNodes.length === 0 ? -1 : 0));
  return [
    ...leavingNodes.map((from): Move => ({ shardId, from, to: targetBySource.get(from) ?? null })),
    ...unpairedNodes.map((to): Move => ({ shardId, from: null, to })),
  ];
}

/**
 * Puts each new replica at the position of the one it replaces, so that the preferred leader changes only if its
 * replica moves.
 */
function applyMoves(shard: PlacedShard, moves: readonly Move[]): PlacedShard {
  const updatedReplicas = shard.replicas.flatMap((id) => {
    const move = moves.find(({ from }) => from === id);
    if (move === undefined) return [id];
    return move.to === null ? [] : [move.to];
  });
  return {
    ...shard,
    replicas: [...updatedReplicas, ...moves.flatMap(({ from, to }) => (from === null && to !== null ? [to] : []))],
  };
}

export type PlanOptions = {
  /**
   * Shards that must stay as they are even if misplaced, for example because they are being moved. They count as load.
   */
  readonly pinnedShards?: ReadonlySet<ShardId>;
  readonly freeSpace?: FreeSpace;
};

const countReplicasByNode = (shards: readonly PlacedShard[]): ReadonlyMap<NodeId, number> => {
  const counts = new Map<NodeId, number>();
  for (const { replicas } of shards) for (const id of replicas) counts.set(id, (counts.get(id) ?? 0) + 1);
  return counts;
};

/** Returns the target node indexes, ascending, of each shard that may move. */
function assignNodes(
  shards: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  replication: number,
  limits: AssignmentProblem['limits'],
): readonly (readonly number[])[] {
  const indexByNode = new Map(nodes.map(({ id }, index) => [id, index]));
  const assignment = assignShards({
    shardCount: shards.length,
    spread: new DomainSpread(nodes, replication),
    limits,
    replication,
    currentNodes: shards.map(({ replicas }) => nodeIndexesOf(replicas, indexByNode)),
    findOnRingWalk: ringWalkOf(shards, nodes),
  });
  return assignment.map((nodeIndexes) => [...nodeIndexes].sort((a, b) => a - b));
}

/**
 * Plans `replication` replicas of each shard on `nodes`, from where they are now (nodes that are not among `nodes` leave).
 * Throws when there are fewer nodes than replicas.
 */
export function planPlacement(
  current: readonly PlacedShard[],
  nodes: readonly PlacementNode[],
  replication: number,
  { pinnedShards = new Set(), freeSpace = unlimitedSpace }: PlanOptions = {},
): PlacementPlan {
  assert(
    nodes.length >= replication,
    () => `replication factor ${replication} exceeds the number of nodes, ${nodes.length}`,
  );
  const sortedNodes = [...nodes].sort(byId);
  const zoneOf = new Map(sortedNodes.map(({ id, zone }) => [id, zone]));
  assert(zoneOf.size === nodes.length, 'a node is given twice');
  const shards = [...current].sort((a, b) => a.shardId - b.shardId);
  const movableShards = shards.filter(({ shardId }) => !pinnedShards.has(shardId));
  const currentCounts = countReplicasByNode(shards);
  const pinnedCounts = countReplicasByNode(shards.filter(({ shardId }) => pinnedShards.has(shardId)));
  const fairLoads = fairShares(sortedNodes, shards.length, replication);
  const limits = sortedNodes.map(({ id }, index) =>
    loadLimitsOf(id, currentCounts.get(id) ?? 0, fairLoads[index] as number, shards.length),
  );
  const nodesByShard = assignNodes(
    movableShards,
    sortedNodes,
    replication,
    limits.map((load) => ({ ...load, fixedReplicas: pinnedCounts.get(load.id) ?? 0 })),
  );

  const desiredShards = movableShards.map((shard, index) => ({
    ...shard,
    replicas: (nodesByShard[index] as readonly number[]).map((node) => (sortedNodes[node] as PlacementNode).id),
    current: shard.replicas,
    staying: shard.replicas.filter((id) => zoneOf.has(id)).length,
  }));
  const spaceBudget = new FreeSpaceBudget(sortedNodes, replication, freeSpace, countReplicasByNode(desiredShards));
  const movesByShard = new Map<ShardId, readonly Move[]>();
  // The shards with the fewest replicas have the first claim to free space.
  for (const { shardId, current: replicas, replicas: desiredNodes } of desiredShards.sort(
    (a, b) => a.staying - b.staying,
  )) {
    const fittedNodes = spaceBudget.fitToSpace(shardId, replicas, desiredNodes);
    const leavingNodes = replicas.filter((id) => !fittedNodes.includes(id));
    const joiningNodes = fittedNodes.filter((id) => !replicas.includes(id));
    if (leavingNodes.length + joiningNodes.length > 0)
      movesByShard.set(shardId, movesOf(shardId, leavingNodes, joiningNodes, zoneOf));
  }
  const target = shards.map((shard) => {
    const shardMoves = movesByShard.get(shard.shardId);
    return shardMoves === undefined ? shard : applyMoves(shard, shardMoves);
  });
  const moves = shards.flatMap(({ shardId }) => movesByShard.get(shardId) ?? []);
  const countsAfter = countReplicasByNode(target);
  const departedNodes = [...currentCounts].filter(([id]) => !zoneOf.has(id)).map(([id, before]) => ({ id, before }));
  const totalReplicas = shards.length * replication;
  const joiningShare = limits.reduce((sum, load) => sum + (load.before === 0 ? load.fair : 0), 0);
  const unplacedReplicas = movableShards.reduce(
    (sum, { replicas }) => sum + Math.max(0, replication - replicas.filter((id) => zoneOf.has(id)).length),
    0,
  );
  const idealMoves = Math.max(joiningShare, unplacedReplicas);
  return {
    moves,
    target,
    replicasPerNode: [
      ...limits.map((load) => ({ ...load, after: countsAfter.get(load.id) ?? 0 })),
      ...departedNodes
        .sort(byId)
        .map((node) => ({ ...node, after: countsAfter.get(node.id) ?? 0, fair: 0, minReplicas: 0, maxReplicas: 0 })),
    ],
    idealMoves,
    movedShare: totalReplicas === 0 ? 0 : moves.filter(({ to }) => to !== null).length / totalReplicas,
    idealShare: totalReplicas === 0 ? 0 : idealMoves / totalReplicas,
    withheld: spaceBudget.withheldReplicas,
    unplaced: spaceBudget.unplacedShards,
  };
}
