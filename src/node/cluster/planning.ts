/**
 * Rebalancing: plans the steps from the current cluster map to the desired one. Pure.
 *
 * A step never removes a replica directly. It names the target nodes, and the old nodes stay listed as leaving until
 * the shard's leader reports that the new replicas are in place.
 */
import { type NodeId, type ShardId, systemShardId } from '../../base/index.js';
import {
  type FreeSpace,
  isBeyondZones,
  type PlacedShard,
  type PlacementPlan,
  planPlacement,
  SpaceBudget,
  Spread,
  spreadLeaders,
  unlimitedSpace,
} from '../../protocol/ring/index.js';
import {
  allShards,
  type ClusterMap,
  isMoving,
  type MapNode,
  type MapShard,
  movesOfShard,
} from '../../protocol/wire/index.js';

export { isMoving };

/** A shard and the nodes that should hold its replicas. */
export type PlannedShard = {
  readonly shardId: ShardId;
  readonly homes: readonly NodeId[];
  /** If this replaces a stuck move, the epoch of that move. */
  readonly withdrawnEpoch?: number;
};

export type MovePlan = Pick<PlacementPlan, 'withheld' | 'unplaced'> & { readonly planned: readonly PlannedShard[] };

export type PlanningLimits = {
  readonly space: FreeSpace;
  /** More space, for the shards that need a replica and find none in `space`. */
  readonly lastResort: FreeSpace;
  /** The nodes whose replicas are lost. A replica in the wrong failure domain is better than none. */
  readonly lost: readonly NodeId[];
  /** The shards whose stuck moves should be withdrawn, each with the nodes that it would then be on. */
  readonly fallbacks: ReadonlyMap<ShardId, readonly NodeId[]>;
};

export const replicaNodesOf = (shard: MapShard): readonly NodeId[] => shard.replicas.map(({ nodeId }) => nodeId);

/** Nodes that may hold replicas. */
export const receivers = (map: ClusterMap): readonly MapNode[] =>
  map.nodes.filter(({ condition }) => condition === 'up');

/** Whether the shard has a replica on a node that is not up. */
export const isStranded = (shard: MapShard, up: ReadonlySet<NodeId>): boolean =>
  shard.replicas.some(({ nodeId }) => !up.has(nodeId));

const placed = (shard: MapShard): PlacedShard => ({
  shardId: shard.id,
  start: shard.arcStart,
  end: shard.arcEnd,
  replicas: replicaNodesOf(shard),
});

/** Plans as if the stuck moves had never begun. One that has no alternative stays, and goes on when it can. */
export function planMoves(map: ClusterMap, { space, lastResort, lost, fallbacks }: PlanningLimits): MovePlan {
  const undone = (shard: MapShard): MapShard => {
    const fallback = fallbacks.get(shard.id);
    return fallback === undefined ? shard : inPlace(redirected(shard, fallback));
  };
  const assumed = { ...map, system: undone(map.system), shards: map.shards.map(undone) };
  const plan = planWithin(assumed, space);
  let { planned } = plan;
  const unplaced = new Set(plan.unplaced);
  const retry = (wider: FreeSpace, isEligible: (shard: MapShard) => boolean): void => {
    const ids = new Set(
      allShards(assumed).flatMap((shard) => (unplaced.has(shard.id) && isEligible(shard) ? [shard.id] : [])),
    );
    if (ids.size === 0) return;
    planned = [...planWithin(assumed, wider).planned.filter(({ shardId }) => ids.has(shardId)), ...planned];
    for (const { shardId } of planned) unplaced.delete(shardId);
  };
  // A withdrawn move has no last resort, or it would go back and forth between failing targets.
  retry(lastResort, ({ id }) => !fallbacks.has(id));
  retry({ ...space, ignoresDomains: true }, (shard) => replicaNodesOf(shard).some((node) => lost.includes(node)));
  const up = new Set(receivers(map).map(({ id }) => id));
  const withdrawn = allShards(map).flatMap(({ id, epoch }) => {
    const fallback = fallbacks.get(id);
    if (fallback === undefined) return [];
    const homes = planned.find(({ shardId }) => shardId === id)?.homes ?? fallback;
    const isComplete = homes.length === map.replication && homes.every((node) => up.has(node));
    return isComplete ? [{ shardId: id, homes, withdrawnEpoch: epoch }] : [];
  });
  return {
    planned: [...withdrawn, ...planned.filter(({ shardId }) => !fallbacks.has(shardId))],
    withheld: plan.withheld,
    unplaced: [...unplaced],
  };
}

/** The moves that the map calls for if every node has space. */
export const plannedShards = (map: ClusterMap): readonly PlannedShard[] => planWithin(map, unlimitedSpace).planned;

/**
 * Returns every shard whose replicas should move, most urgent first: those on nodes that are down, then those on
 * draining nodes, or with too few replicas, then those that even out the load. Returns nothing if there are too few
 * nodes. Shards that are already moving are skipped, unless a target node is no longer up.
 */
function planWithin(map: ClusterMap, space: FreeSpace): MovePlan {
  const up = receivers(map);
  if (up.length < map.replication) return { planned: [], withheld: [], unplaced: [] };
  const upIds = new Set(up.map(({ id }) => id));
  const byShard = new Map(map.shards.map((shard) => [shard.id, shard]));
  const conditionOf = new Map(map.nodes.map(({ id, condition }) => [id, condition]));
  const isFixed = (shard: MapShard): boolean => shard.isLost === true || (isMoving(shard) && !isStranded(shard, upIds));
  const pinned = new Set(map.shards.filter(isFixed).map(({ id }) => id));
  const { target, withheld, unplaced } = planPlacement(map.shards.map(placed), up, map.replication, { pinned, space });
  const mayMove = (shard: MapShard): boolean =>
    map.settings.rebalance || shard.replicas.length !== map.replication || isStranded(shard, upIds);
  const planned: (PlannedShard & { readonly urgency: number })[] = [];
  for (const { shardId, replicas } of target) {
    const shard = byShard.get(shardId) as MapShard;
    const now = replicaNodesOf(shard);
    const isResized = replicas.length !== now.length;
    if (pinned.has(shardId) || (!isResized && replicas.every((node) => now.includes(node)))) continue;
    const leavers = now.filter((node) => !replicas.includes(node));
    if (!mayMove(shard)) continue;
    const down = leavers.filter((node) => conditionOf.get(node) === 'down').length;
    const going = leavers.filter((node) => !upIds.has(node)).length;
    planned.push({ shardId, homes: replicas, urgency: 100 * down + going + Math.max(0, replicas.length - now.length) });
  }
  const budget = new SpaceBudget(up, map.replication, space);
  const systemNow = replicaNodesOf(map.system);
  const system = budget.fit(systemShardId, systemNow, plannedSystem(map, up) ?? systemNow);
  if (system.length !== systemNow.length || system.some((node) => !systemNow.includes(node)))
    planned.push({ shardId: systemShardId, homes: system, urgency: 1000 });
  return {
    planned: planned.sort((a, b) => b.urgency - a.urgency || a.shardId - b.shardId),
    withheld: [...budget.withheld, ...withheld.filter(({ shardId }) => mayMove(byShard.get(shardId) as MapShard))],
    unplaced: [...budget.unplaced, ...unplaced],
  };
}

/**
 * Returns the target nodes of the system shard, or undefined if it stays. It moves only when necessary: a node is
 * leaving, the replica count changes, or one host or region holds too many of its replicas.
 */
function plannedSystem(
  { system, replication, shards, settings }: ClusterMap,
  up: readonly MapNode[],
): readonly NodeId[] | undefined {
  const numbers = new Map(up.map(({ id }, at) => [id, at]));
  const isLeft = isStranded(system, new Set(numbers.keys()));
  const isResized = system.replicas.length !== replication;
  if (!isLeft && (isMoving(system) || !(isResized || settings.rebalance))) return undefined;
  const spread = new Spread(up, replication);
  const present = replicaNodesOf(system).flatMap((id) => numbers.get(id) ?? []);
  // Zone spread alone does not justify moving the system shard.
  const isBound = isBeyondZones(up) || present.length > replication;
  const homes = (isBound ? spread.addSome(present) : present).map((at) => up[at] as MapNode);
  if (!isLeft && !isResized && homes.length === replication) return undefined;
  const load = new Map<NodeId, number>();
  for (const shard of shards) for (const id of replicaNodesOf(shard)) load.set(id, (load.get(id) ?? 0) + 1);
  while (homes.length < replication) {
    const zones = new Set(homes.map(({ zone }) => zone));
    const [next] = up
      .filter((node, at) => (isBound ? spread.admits(at) : !homes.includes(node)))
      .sort(
        (a, b) =>
          Number(zones.has(a.zone)) - Number(zones.has(b.zone)) ||
          (load.get(a.id) ?? 0) / a.weight - (load.get(b.id) ?? 0) / b.weight ||
          (a.id < b.id ? -1 : 1),
      );
    if (next === undefined) return undefined;
    homes.push(next);
    spread.add(numbers.get(next.id) as number);
  }
  return homes.map(({ id }) => id);
}

/** Returns the shard's map entry with new target nodes. The old nodes are listed as leaving until the move is done. */
export function redirected(shard: MapShard, homes: readonly NodeId[]): MapShard {
  const before = [...replicaNodesOf(shard), ...shard.leaving];
  const adding = homes.length - (shard.replicas.length - (shard.adding ?? 0));
  return {
    ...inPlace(shard),
    replicas: homes.map((nodeId) => ({ nodeId })),
    leaving: before.filter((node) => !homes.includes(node)),
    ...(adding > 0 ? { adding } : {}),
  };
}

/** Returns the shard's map entry once its move is done. */
export function inPlace({ adding: _, ...shard }: MapShard): MapShard {
  if (shard.forced?.isEmpty !== true) return { ...shard, leaving: [] };
  const { isEmpty: _isEmpty, ...forced } = shard.forced;
  return { ...shard, leaving: [], forced };
}

/** The number of replicas being moved, over all shards. */
export const movesInFlight = (map: ClusterMap): number =>
  allShards(map).reduce((sum, shard) => sum + movesOfShard(shard), 0);

/** Returns updated entries for the shards whose preferred leader should change. Requires that no shard is moving. */
export function leadersToSpread(map: ClusterMap): readonly MapShard[] {
  const up = receivers(map);
  const upIds = new Set(up.map(({ id }) => id));
  const led = map.shards.filter((shard) => replicaNodesOf(shard).some((id) => upIds.has(id)));
  if (led.length === 0) return [];
  const leaders = spreadLeaders(led.map(placed), up, map.settings);
  return led.flatMap((shard) => {
    const leader = leaders.get(shard.id) as NodeId;
    if (shard.replicas[0]?.nodeId === leader) return [];
    const others = shard.replicas.filter(({ nodeId }) => nodeId !== leader);
    return [{ ...shard, replicas: [{ nodeId: leader }, ...others] }];
  });
}

/** Whether the map neither places a replica on the node nor waits for one to be removed from it. */
export const holdsNothing = (map: ClusterMap, node: NodeId): boolean =>
  allShards(map).every((shard) => !replicaNodesOf(shard).includes(node) && !shard.leaving.includes(node));
