/**
 * The manager's plan of moves, and the slots in which they run.
 *
 * Invariants, apart from moves that an administrator requests and from redirections of moves in flight:
 * 1. A move starts only if at most `maxMoves` replicas are then in flight, or if it is the only one. Stuck moves do not
 *    count, and the repair of a lost replica counts only other repairs.
 * 2. No move starts while `maxStuckPerSlot * maxMoves` of those that it would count are stuck, because all may resume.
 * 3. No move starts towards a node that is unreachable or lacks the space.
 */
import type { Clock, Logger, NodeId, ShardId } from '../../../base/index.js';
import {
  allShards,
  type ClusterMap,
  isDrainingOrDrained,
  isMoving,
  type MapShard,
  pendingMoveCount,
  splittingShards,
} from '../../../protocol/wire/index.js';
import { type ChangeDraft, maxShardsPerChange } from '../map/map-keeper.js';
import type { NodeWatch } from '../node-watch.js';
import { isReachable, type MoveTargets } from './move-targets.js';
import type { MoveWatch } from './move-watch.js';
import {
  hasReplicaOnNonUpNode,
  type MovePlan,
  movesInFlight,
  type PlannedShard,
  planMoves,
  replicaNodesOf,
  upNodesOf,
  withTargetNodes,
} from './planning.js';

const maxStuckPerSlot = 4;
/** The minimum interval between plans that are made because of free space or stuck moves. */
const replanIntervalMs = 2000;
/** Such plans take at most this share of the time, however large the map is. */
const maxPlanningShare = 0.05;

export type MoveQueueDeps = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  readonly nodeWatch: NodeWatch;
  readonly moveWatch: MoveWatch;
  readonly moveTargets: MoveTargets;
};

class MoveSlots {
  private activeReplicas = 0;
  private stuckShards = 0;

  constructor(private readonly maxMoves: number) {}

  add(replicas: number, isStuck: boolean): void {
    if (isStuck) this.stuckShards++;
    else this.activeReplicas += replicas;
  }

  /** A move that is expected to get stuck takes no slot that a stuck move has given up. */
  canAdmit(replicas: number, isExpectedStuck: boolean): boolean {
    const usedSlots = this.activeReplicas + (isExpectedStuck ? this.stuckShards : 0);
    return (
      this.stuckShards < maxStuckPerSlot * this.maxMoves && (usedSlots === 0 || usedSlots + replicas <= this.maxMoves)
    );
  }
}

export class MoveQueue {
  /** What the current plan leaves out for lack of space. */
  shortfall: Omit<MovePlan, 'planned'> = { withheld: [], unplaced: [] };
  /** Rises with each plan that may call for other leaders. */
  revision = 0;
  private planned: readonly PlannedShard[] = [];
  /** The inputs of the current plan. */
  private planKey = '';
  private nextPlanMs = 0;
  private stuckCount = 0;
  /** The shards that an administrator has placed. They are not balanced until the inputs of the plan change. */
  private readonly overriddenShards = new Set<ShardId>();
  /** The plan skipped shards that were moving when it was made, or part of it was discarded. */
  private isPlanPartial = false;
  /** A planned move waits for a target that can no longer receive it. */
  private isBlockedBySpace = false;

  constructor(private readonly deps: MoveQueueDeps) {}

  get length(): number {
    return this.planned.length;
  }

  isIdle(map: ClusterMap): boolean {
    return this.planned.length === 0 && movesInFlight(map) === 0 && splittingShards(map).size === 0;
  }

  discardPlan(): void {
    this.planKey = '';
  }

  /**
   * Drops a shard from the plan after an administrator moved it or cancelled a move, so that the plan does not undo
   * that. A shard that still needs a different number of replicas is planned again.
   */
  dropShardFromPlan(map: ClusterMap, shardId: ShardId): void {
    const shard = allShards(map).find(({ id }) => id === shardId);
    const upNodes = new Set(upNodesOf(map).map(({ id }) => id));
    if (shard?.replicas.length !== map.replication) this.isPlanPartial = true;
    else if (!hasReplicaOnNonUpNode(shard, upNodes)) this.overriddenShards.add(shardId);
    this.planned = this.planned.filter((planned) => planned.shardId !== shardId);
  }

  /** Plans again if the nodes or settings have changed, or if the last plan has left something undone. */
  replanIfNeeded(map: ClusterMap): void {
    const { clock, logger, moveWatch, moveTargets } = this.deps;
    const hasNewStuck = moveWatch.stuck.size > this.stuckCount;
    this.stuckCount = moveWatch.stuck.size;
    const fallbacks = new Map<ShardId, readonly NodeId[]>();
    for (const [shardId, stuck] of moveWatch.stuck) {
      for (const node of stuck.targets) moveTargets.backOff(node);
      if (stuck.fallbackNodes !== undefined) fallbacks.set(shardId, stuck.fallbackNodes);
    }
    const key = JSON.stringify([map.settings.rebalance, map.replication, map.shards.length, map.nodes]);
    const needsNewPlan = key !== this.planKey || hasNewStuck || (this.isIdle(map) && this.isPlanPartial);
    const nowMs = clock.nowMs();
    if (!needsNewPlan && (nowMs < this.nextPlanMs || !this.mayReplanHelp(map))) return;
    if (key !== this.planKey) this.overriddenShards.clear();
    const lostNodes = this.lostNodes(map, map.settings.downAfterMs);
    const { planned: proposed, ...shortfall } = planMoves(map, {
      space: moveTargets.preferredSpace,
      lastResortSpace: moveTargets,
      lostNodes,
      fallbacks,
    });
    const planned = proposed.filter(({ shardId }) => !this.overriddenShards.has(shardId) || fallbacks.has(shardId));
    if (planned.length > (needsNewPlan ? 0 : this.planned.length))
      logger.info({ shards: planned.length }, 'planned to move replicas');
    if (needsNewPlan || planned.length > 0) this.revision++;
    this.planned = planned;
    this.shortfall = shortfall;
    this.planKey = key;
    this.nextPlanMs = nowMs + Math.max(replanIntervalMs, (clock.nowMs() - nowMs) / maxPlanningShare);
    this.isPlanPartial = movesInFlight(map) > 0;
    this.isBlockedBySpace = false;
    if (this.isIdle(map) && shortfall.withheld.length === 0) moveWatch.clearWithdrawals();
  }

  /** The nodes that are down, or are leaving and have been unreachable for `minMs`. */
  lostNodes({ nodes }: ClusterMap, minMs: number): readonly NodeId[] {
    const { nodeWatch } = this.deps;
    const isLongUnreachable = (id: NodeId): boolean =>
      !isReachable(nodeWatch, id) && nodeWatch.livenessOf(id).durationMs >= minMs;
    return nodes
      .filter(({ id, condition }) => condition === 'down' || (isDrainingOrDrained(condition) && isLongUnreachable(id)))
      .map(({ id }) => id);
  }

  private mayReplanHelp(map: ClusterMap): boolean {
    const { moveWatch, moveTargets } = this.deps;
    const { withheld, unplaced } = this.shortfall;
    if (this.isBlockedBySpace || moveWatch.stuck.size > 0 || unplaced.length > 0) return true;
    if (withheld.some(({ node, neededBytes }) => neededBytes < moveTargets.preferredSpace.spareBytes(node)))
      return true;
    // A repair that was dropped from the plan, as during a split, does not wait for the balancing to end.
    const upNodes = new Set(upNodesOf(map).map(({ id }) => id));
    const queuedShardIds = new Set(this.planned.map(({ shardId }) => shardId));
    const isUnplannedRepair = (shard: MapShard): boolean =>
      hasReplicaOnNonUpNode(shard, upNodes) && !queuedShardIds.has(shard.id) && !shard.isLost;
    return upNodes.size >= map.replication && allShards(map).some(isUnplannedRepair);
  }

  /** Takes the moves that may start now from the plan. */
  startMoves(map: ClusterMap): ChangeDraft | undefined {
    if (this.planned.length === 0) return undefined;
    const { moveWatch, moveTargets } = this.deps;
    const lost = this.lostNodes(map, 0);
    const isRepair = ({ leaving }: MapShard): boolean => lost.some((id) => leaving.includes(id));
    const [allSlots, repairSlots] = [new MoveSlots(map.settings.maxMoves), new MoveSlots(map.settings.maxMoves)];
    const inFlight = new Map(allShards(map).flatMap((shard) => (isMoving(shard) ? [[shard.id, shard]] : [])));
    const occupySlots = (shard: MapShard, isStuck: boolean): void => {
      for (const slots of isRepair(shard) ? [allSlots, repairSlots] : [allSlots])
        slots.add(pendingMoveCount(shard), isStuck);
    };
    const shards: MapShard[] = [];
    const summary: string[] = [];
    const start = ({ shard, movedShard, newNodes, withdrawnEpoch }: MoveCandidate): void => {
      const reason = withdrawnEpoch === undefined ? undefined : moveWatch.stuck.get(shard.id)?.reason;
      if (reason !== undefined) moveWatch.recordWithdrawal(shard.id);
      for (const node of newNodes) moveTargets.recordArriving(shard.id, node);
      inFlight.delete(shard.id);
      occupySlots(movedShard, false);
      shards.push(movedShard);
      summary.push(summaryOf(shard, movedShard) + (reason === undefined ? '' : `, because ${reason}`));
    };
    const mayStart = (candidate: MoveCandidate): boolean =>
      shards.length < maxShardsPerChange && this.canTargetsReceive(candidate);
    const candidates = this.candidates(map);
    // Redirecting a move that is in flight never waits for a slot, because other moves may be waiting for it.
    for (const candidate of candidates) if (isMoving(candidate.shard) && mayStart(candidate)) start(candidate);
    for (const shard of inFlight.values()) occupySlots(shard, moveWatch.stuck.has(shard.id));
    const byPriority = (a: MoveCandidate, b: MoveCandidate): number =>
      Number(a.lacksMajority) - Number(b.lacksMajority) ||
      Number(isRepair(b.movedShard)) - Number(isRepair(a.movedShard)) ||
      moveWatch.withdrawalCountOf(a.shard.id) - moveWatch.withdrawalCountOf(b.shard.id);
    for (const candidate of candidates.filter(({ shard }) => !isMoving(shard)).sort(byPriority)) {
      const { movedShard, lacksMajority } = candidate;
      if (!mayStart(candidate)) continue;
      if (!(isRepair(movedShard) ? repairSlots : allSlots).canAdmit(pendingMoveCount(movedShard), lacksMajority)) break;
      start(candidate);
    }
    const waitingShardIds = new Set(candidates.map(({ shard }) => shard.id));
    for (const { id } of shards) waitingShardIds.delete(id);
    this.planned = this.planned.filter(({ shardId }) => waitingShardIds.has(shardId));
    return shards.length === 0 ? undefined : { kind: 'moveBegan', summary: summary.join('; '), shards };
  }

  private canTargetsReceive({ shard, newNodes }: MoveCandidate): boolean {
    const { moveTargets } = this.deps;
    const hasSpace = newNodes.every((node) => moveTargets.hasSpaceFor(node, shard.id));
    this.isBlockedBySpace ||= !hasSpace;
    return hasSpace && newNodes.every((node) => moveTargets.isReadyToReceive(node));
  }

  /** The planned moves that are still valid. The map may have changed since the plan was made. */
  private candidates(map: ClusterMap): readonly MoveCandidate[] {
    const { moveWatch, nodeWatch } = this.deps;
    const byId = new Map(allShards(map).map((shard) => [shard.id, shard]));
    const upNodes = new Set(upNodesOf(map).map(({ id }) => id));
    const reachableNodes = new Set(map.nodes.map(({ id }) => id).filter((id) => isReachable(nodeWatch, id)));
    const splittingIds = splittingShards(map);
    const candidates = this.planned.flatMap(({ shardId, replicaNodes, withdrawnEpoch }): MoveCandidate[] => {
      const shard = byId.get(shardId);
      if (shard === undefined || splittingIds.has(shardId)) return [];
      if (replicaNodes.length !== map.replication || !replicaNodes.every((node) => upNodes.has(node))) return [];
      const fallback = shard.epoch === withdrawnEpoch ? moveWatch.stuck.get(shardId)?.fallbackNodes : undefined;
      const isValid =
        withdrawnEpoch === undefined
          ? !isMoving(shard) || hasReplicaOnNonUpNode(shard, upNodes)
          : fallback !== undefined;
      if (!isValid) return [];
      const currentNodes = fallback ?? replicaNodesOf(shard);
      const newNodes = replicaNodes.filter((node) => !currentNodes.includes(node));
      const lacksMajority = 2 * currentNodes.filter((node) => reachableNodes.has(node)).length <= currentNodes.length;
      return [{ shard, movedShard: withTargetNodes(shard, replicaNodes), newNodes, lacksMajority, withdrawnEpoch }];
    });
    this.isPlanPartial ||= candidates.length < this.planned.length;
    return candidates;
  }
}

type MoveCandidate = {
  /** The shard's entry in the map, now and once the move has begun. */
  readonly shard: MapShard;
  readonly movedShard: MapShard;
  /** The nodes that receive a replica. */
  readonly newNodes: readonly NodeId[];
  readonly lacksMajority: boolean;
  readonly withdrawnEpoch: number | undefined;
};

function summaryOf(shard: MapShard, movedShard: MapShard): string {
  const [oldNodes, newNodes] = [replicaNodesOf(shard), replicaNodesOf(movedShard)];
  const sources = oldNodes.filter((node) => !newNodes.includes(node));
  const targets = newNodes.filter((node) => !oldNodes.includes(node));
  return `shard ${shard.id}: ${sources.join(', ') || '(new)'} -> ${targets.join(', ') || '(dropped)'}`;
}
