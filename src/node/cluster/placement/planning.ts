/**
 * Rebalancing: plans the steps from the current cluster map to the desired one. Pure.
 *
 * A step never removes a replica directly. It names the target nodes, and the old nodes stay listed as leaving until
 * the shard's leader reports that the new replicas are in place.
 */
import { type NodeId, type ShardId, systemShardId } from '../../../base/index.js';
import {
  DomainSpread,
  type FreeSpace,
  FreeSpaceBudget,
  type PlacedShard,
  type PlacementPlan,
  planPlacement,
  spreadLeaders,
  unlimitedSpace,
  usesHostsOrRegions,
} from '../../../protocol/ring/index.js';
import {
  allShards,
  type ClusterMap,
  isMoving,
  type MapNode,
  type MapShard,
  pendingMoveCount,
} from '../../../protocol/wire/index.js';

/** A shard and the nodes that should hold its replicas. */
export type PlannedShard = {
  readonly shardId: ShardId;
  readonly replicaNodes: readonly NodeId[];
  /** If this replaces a stuck move, the epoch of that move. */
  readonly withdrawnEpoch?: number;
};

export type MovePlan = Pick<PlacementPlan, 'withheld' | 'unplaced'> & { readonly planned: readonly PlannedShard[] };

export type PlanningLimits = {
  readonly space: FreeSpace;
  /** More space, for the shards that need a replica and find none in `space`. */
  readonly lastResortSpace: FreeSpace;
  /** The nodes whose replicas are lost. A replica in the wrong failure domain is better than none. */
  readonly lostNodes: readonly NodeId[];
  /** The shards whose stuck moves should be withdrawn, each with the nodes that it would then be on. */
  readonly fallbacks: ReadonlyMap<ShardId, readonly NodeId[]>;
};

export const replicaNodesOf = (shard: MapShard): readonly NodeId[] => shard.replicas.map(({ nodeId }) => nodeId);

/** Nodes that may hold replicas. */
export const upNodesOf = (map: ClusterMap): readonly MapNode[] =>
  map.nodes.filter(({ condition }) => condition === 'up');

/** Whether the shard has a replica on a node that is not up. */
export const hasReplicaOnNonUpNode = (shard: MapShard, upNodes: ReadonlySet<NodeId>): boolean =>
  shard.replicas.some(({ nodeId }) => !upNodes.has(nodeId));

const toPlacedShard = (shard: MapShard): PlacedShard => ({
  shardId: shard.id,
  start: shard.arcStart,
  end: shard.arcEnd,
  replicas: replicaNodesOf(shard),
});

/** Plans as if the stuck moves had never begun. One that has no alternative stays, and goes on when it can. */
export function planMoves(map: ClusterMap, { space, lastResortSpace, lostNodes, fallbacks }: PlanningLimits): MovePlan {
  const withoutStuckMove = (shard: MapShard): MapShard => {
    const fallback = fallbacks.get(shard.id);
    return fallback === undefined ? shard : withMoveFinished(withTargetNodes(shard, fallback));
  };
  const assumedMap = { ...map, system: withoutStuckMove(map.system), shards: map.shards.map(withoutStuckMove) };
  const plan = planMovesWithinSpace(assumedMap, space);
  let { planned } = plan;
  const unplaced = new Set(plan.unplaced);
  const retry = (widerSpace: FreeSpace, isEligible: (shard: MapShard) => boolean): void => {
    const ids = new Set(
      allShards(assumedMap).flatMap((shard) => (unplaced.has(shard.id) && isEligible(shard) ? [shard.id] : [])),
    );
    if (ids.size === 0) return;
    planned = [
      ...planMovesWithinSpace(assumedMap, widerSpace).planned.filter(({ shardId }) => ids.has(shardId)),
      ...planned,
    ];
    for (const { shardId } of planned) unplaced.delete(shardId);
  };
  // A withdrawn move has no last resort, or it would go back and forth between failing targets.
  retry(lastResortSpace, ({ id }) => !fallbacks.has(id));
  retry({ ...space, ignoresDomains: true }, (shard) => replicaNodesOf(shard).some((node) => lostNodes.includes(node)));
  const upNodes = new Set(upNodesOf(map).map(({ id }) => id));
  const withdrawnMoves = allShards(map).flatMap(({ id, epoch }) => {
    const fallback = fallbacks.get(id);
    if (fallback === undefined) return [];
    const replicaNodes = planned.find(({ shardId }) => shardId === id)?.replicaNodes ?? fallback;
    const isComplete = replicaNodes.length === map.replication && replicaNodes.every((node) => upNodes.has(node));
    return isComplete ? [{ shardId: id, replicaNodes, withdrawnEpoch: epoch }] : [];
  });
  return {
    planned: [...withdrawnMoves, ...planned.filter(({ shardId }) => !fallbacks.has(shardId))],
    withheld: plan.withheld,
    unplaced: [...unplaced],
  };
}

/** The moves that the map calls for if every node has space. */
export const planMovesIgnoringSpace = (map: ClusterMap): readonly PlannedShard[] =>
  planMovesWithinSpace(map, unlimitedSpace).planned;

/**
 * Returns every shard whose replicas should move, most urgent first: those on nodes that are down, then those on
 * draining nodes, or with too few replicas, then those that even out the load. Returns nothing if there are too few
 * nodes. Shards that are already moving are skipped, unless a target node is no longer up.
 */
function planMovesWithinSpace(map: ClusterMap, freeSpace: FreeSpace): MovePlan {
  const upNodes = upNodesOf(map);
  if (upNodes.length < map.replication) return { planned: [], withheld: [], unplaced: [] };
  const upIds = new Set(upNodes.map(({ id }) => id));
  const shardById = new Map(map.shards.map((shard) => [shard.id, shard]));
  const conditionOf = new Map(map.nodes.map(({ id, condition }) => [id, condition]));
  const isFixed = (shard: MapShard): boolean =>
    shard.isLost === true || (isMoving(shard) && !hasReplicaOnNonUpNode(shard, upIds));
  const pinnedShards = new Set(map.shards.filter(isFixed).map(({ id }) => id));
  const { target, withheld, unplaced } = planPlacement(map.shards.map(toPlacedShard), upNodes, map.replication, {
    pinnedShards,
    freeSpace,
  });
  const mayMove = (shard: MapShard): boolean =>
    map.settings.rebalance || shard.replicas.length !== map.replication || hasReplicaOnNonUpNode(shard, upIds);
  const planned: (PlannedShard & { readonly urgency: number })[] = [];
  for (const { shardId, replicas } of target) {
    const shard = shardById.get(shardId) as MapShard;
    const currentNodes = replicaNodesOf(shard);
    const isResized = replicas.length !== currentNodes.length;
    if (pinnedShards.has(shardId) || (!isResized && replicas.every((node) => currentNodes.includes(node)))) continue;
    const leavingNodes = currentNodes.filter((node) => !replicas.includes(node));
    if (!mayMove(shard)) continue;
    const downCount = leavingNodes.filter((node) => conditionOf.get(node) === 'down').length;
    const unavailableCount = leavingNodes.filter((node) => !upIds.has(node)).length;
    planned.push({
      shardId,
      replicaNodes: replicas,
      urgency: 100 * downCount + unavailableCount + Math.max(0, replicas.length - currentNodes.length),
    });
  }
  const budget = new FreeSpaceBudget(upNodes, map.replication, freeSpace);
  const currentSystemNodes = replicaNodesOf(map.system);
  const system = budget.fitToSpace(
    systemShardId,
    currentSystemNodes,
    planSystemShard(map, upNodes) ?? currentSystemNodes,
  );
  if (system.length !== currentSystemNodes.length || system.some((node) => !currentSystemNodes.includes(node)))
    planned.push({ shardId: systemShardId, replicaNodes: system, urgency: 1000 });
  return {
    planned: planned.sort((a, b) => b.urgency - a.urgency || a.shardId - b.shardId),
    withheld: [
      ...budget.withheldReplicas,
      ...withheld.filter(({ shardId }) => mayMove(shardById.get(shardId) as MapShard)),
    ],
    unplaced: [...budget.unplacedShards, ...unplaced],
  };
}

/**
 * Returns the target nodes of the system shard, or undefined if it stays. It moves only when necessary: a node is
 * leaving, the replica count changes, or one host or region holds too many of its replicas.
 */
function planSystemShard(
  { system, replication, shards, settings }: ClusterMap,
  upNodes: readonly MapNode[],
): readonly NodeId[] | undefined {
  const indexByNode = new Map(upNodes.map(({ id }, index) => [id, index]));
  const isSystemStranded = hasReplicaOnNonUpNode(system, new Set(indexByNode.keys()));
  const isResized = system.replicas.length !== replication;
  if (!isSystemStranded && (isMoving(system) || !(isResized || settings.rebalance))) return undefined;
  const spread = new DomainSpread(upNodes, replication);
  const currentIndexes = replicaNodesOf(system).flatMap((id) => indexByNode.get(id) ?? []);
  // Zone spread alone does not justify moving the system shard.
  const mustSpread = usesHostsOrRegions(upNodes) || currentIndexes.length > replication;
  const replicaNodes = (mustSpread ? spread.addAdmissible(currentIndexes) : currentIndexes).map(
    (index) => upNodes[index] as MapNode,
  );
  if (!isSystemStranded && !isResized && replicaNodes.length === replication) return undefined;
  const replicaCounts = new Map<NodeId, number>();
  for (const shard of shards)
    for (const id of replicaNodesOf(shard)) replicaCounts.set(id, (replicaCounts.get(id) ?? 0) + 1);
  while (replicaNodes.length < replication) {
    const zones = new Set(replicaNodes.map(({ zone }) => zone));
    const [nextNode] = upNodes
      .filter((node, index) => (mustSpread ? spread.admits(index) : !replicaNodes.includes(node)))
      .sort(
        (a, b) =>
          Number(zones.has(a.zone)) - Number(zones.has(b.zone)) ||
          (replicaCounts.get(a.id) ?? 0) / a.weight - (replicaCounts.get(b.id) ?? 0) / b.weight ||
          (a.id < b.id ? -1 : 1),
      );
    if (nextNode === undefined) return undefined;
    replicaNodes.push(nextNode);
    spread.add(indexByNode.get(nextNode.id) as number);
  }
  return replicaNodes.map(({ id }) => id);
}

/** Returns the shard's map entry with new target nodes. The old nodes are listed as leaving until the move is done. */
export function withTargetNodes(shard: MapShard, replicaNodes: readonly NodeId[]): MapShard {
  const previousNodes = [...replicaNodesOf(shard), ...shard.leaving];
  const adding = replicaNodes.length - (shard.replicas.length - (shard.adding ?? 0));
  return {
    ...withMoveFinished(shard),
    replicas: replicaNodes.map((nodeId) => ({ nodeId })),
    leaving: previousNodes.filter((node) => !replicaNodes.includes(node)),
    ...(adding > 0 ? { adding } : {}),
  };
}

/** Returns the shard's map entry once its move is done. */
export function withMoveFinished({ adding: _, ...shard }: MapShard): MapShard {
  if (shard.forced?.isEmpty !== true) return { ...shard, leaving: [] };
  const { isEmpty: _isEmpty, ...forced } = shard.forced;
  return { ...shard, leaving: [], forced };
}

export const hasLeaderlessBuckets = ({ buckets }: ClusterMap): boolean =>
  buckets.some(({ merging, isRemoved }) => merging !== undefined && !isRemoved);

/**
 * Returns the shard's entry for the map after `map`, with its former replicas if its nodes change. They stay the same
 * until the handoff is done (`handoffs.ts`), however often the shard moves meanwhile.
 */
export function withFormerReplicas(map: ClusterMap, shard: MapShard): MapShard {
  if (!hasLeaderlessBuckets(map)) return shard;
  const previousShard = map.shards.find(({ id }) => id === shard.id);
  if (previousShard === undefined) return shard;
  const [previousNodes, nodes] = [replicaNodesOf(previousShard), replicaNodesOf(shard)];
  if (nodes.length === previousNodes.length && nodes.every((node) => previousNodes.includes(node))) return shard;
  return { ...shard, formerReplicas: previousShard.formerReplicas ?? previousNodes, movedEpoch: map.epoch + 1 };
}

/** The number of replicas being moved, over all shards. */
export const movesInFlight = (map: ClusterMap): number =>
  allShards(map).reduce((sum, shard) => sum + pendingMoveCount(shard), 0);

/** Returns updated entries for the shards whose preferred leader should change. Requires that no shard is moving. */
export function shardsWithNewLeaders(map: ClusterMap): readonly MapShard[] {
  const upNodes = upNodesOf(map);
  const upIds = new Set(upNodes.map(({ id }) => id));
  const leadableShards = map.shards.filter((shard) => replicaNodesOf(shard).some((id) => upIds.has(id)));
  if (leadableShards.length === 0) return [];
  const leaders = spreadLeaders(leadableShards.map(toPlacedShard), upNodes, map.settings);
  return leadableShards.flatMap((shard) => {
    const leader = leaders.get(shard.id) as NodeId;
    if (shard.replicas[0]?.nodeId === leader) return [];
    const otherReplicas = shard.replicas.filter(({ nodeId }) => nodeId !== leader);
    return [{ ...shard, replicas: [{ nodeId: leader }, ...otherReplicas] }];
  });
}

/** Whether the node may have leaderless writes that the replicas of a moved shard still lack. */
export const isFormerReplica = ({ shards }: ClusterMap, node: NodeId): boolean =>
  shards.some(({ formerReplicas }) => formerReplicas?.includes(node));

/** Whether the map neither places a replica on the node nor waits for one to be removed from it. */
export const holdsNoReplicas = (map: ClusterMap, node: NodeId): boolean =>
  allShards(map).every((shard) => !replicaNodesOf(shard).includes(node) && !shard.leaving.includes(node));
