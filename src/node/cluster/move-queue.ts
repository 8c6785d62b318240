/**
 * The manager's plan of moves, and the slots in which they run.
 *
 * Invariants, apart from moves that an administrator requests and from redirections of moves in flight:
 * 1. A move starts only if at most `maxMoves` replicas are then in flight, or if it is the only one. Stuck moves do not
 *    count, and the repair of a lost replica counts only other repairs.
 * 2. No move starts while `maxStuckPerSlot * maxMoves` of those that it would count are stuck, because all may resume.
 * 3. No move starts towards a node that is unreachable or lacks the space.
 */
import type { Clock, Logger, NodeId, ShardId } from '../../base/index.js';
import { allShards, type ClusterMap, type MapShard, movesOfShard, splittingShards } from '../../protocol/wire/index.js';
import { type ChangeDraft, shardsPerChange } from './map-keeper.js';
import { isReachable, type MoveTargets } from './move-targets.js';
import type { MoveWatch } from './move-watch.js';
import type { NodeWatch } from './node-watch.js';
import {
  isMoving,
  isStranded,
  type MovePlan,
  movesInFlight,
  type PlannedShard,
  planMoves,
  receivers,
  redirected,
  replicaNodesOf,
} from './planning.js';

const maxStuckPerSlot = 4;
/** The minimum interval between plans that are made because of free space or stuck moves. */
const replanEveryMs = 2000;
/** Such plans take at most this share of the time, however large the map is. */
const maxPlanningShare = 0.05;

export type MoveQueueParts = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly logger: Logger;
  readonly watch: NodeWatch;
  readonly moves: MoveWatch;
  readonly targets: MoveTargets;
};

class Slots {
  private activeReplicas = 0;
  private stuckShards = 0;

  constructor(private readonly maxMoves: number) {}

  add(replicas: number, isStuck: boolean): void {
    if (isStuck) this.stuckShards++;
    else this.activeReplicas += replicas;
  }

  /** A move that is expected to get stuck takes no slot that a stuck move has given up. */
  admits(replicas: number, isExpectedStuck: boolean): boolean {
    const taken = this.activeReplicas + (isExpectedStuck ? this.stuckShards : 0);
    return this.stuckShards < maxStuckPerSlot * this.maxMoves && (taken === 0 || taken + replicas <= this.maxMoves);
  }
}

export class MoveQueue {
  /** What the current plan leaves out for lack of space. */
  shortfall: Omit<MovePlan, 'planned'> = { withheld: [], unplaced: [] };
  /** Rises with each plan that may call for other leaders. */
  revision = 0;
  private planned: readonly PlannedShard[] = [];
  /** The inputs of the current plan. */
  private plannedFor = '';
  private nextPlanMs = 0;
  private stuckCount = 0;
  /** The shards that an administrator has placed. They are not balanced until the inputs of the plan change. */
  private readonly overridden = new Set<ShardId>();
  /** The plan skipped shards that were moving when it was made, or part of it was discarded. */
  private isPartial = false;
  /** A planned move waits for a target that can no longer receive it. */
  private isObstructed = false;

  constructor(private readonly parts: MoveQueueParts) {}

  get length(): number {
    return this.planned.length;
  }

  isIdle(map: ClusterMap): boolean {
    return this.planned.length === 0 && movesInFlight(map) === 0 && splittingShards(map).size === 0;
  }

  discardPlan(): void {
    this.plannedFor = '';
  }

  /**
   * Drops a shard from the plan after an administrator moved it or cancelled a move, so that the plan does not undo
   * that. A shard that still needs a different number of replicas is planned again.
   */
  forget(map: ClusterMap, shardId: ShardId): void {
    const shard = allShards(map).find(({ id }) => id === shardId);
    const up = new Set(receivers(map).map(({ id }) => id));
    if (shard?.replicas.length !== map.replication) this.isPartial = true;
    else if (!isStranded(shard, up)) this.overridden.add(shardId);
    this.planned = this.planned.filter((planned) => planned.shardId !== shardId);
  }

  /** Plans again if the nodes or settings have changed, or if the last plan has left something undone. */
  plan(map: ClusterMap): void {
    const { clock, logger, moves, targets } = this.parts;
    const hasNewStuck = moves.stuck.size > this.stuckCount;
    this.stuckCount = moves.stuck.size;
    const fallbacks = new Map<ShardId, readonly NodeId[]>();
    for (const [shardId, stuck] of moves.stuck) {
      for (const node of stuck.targets) targets.backOff(node);
      if (stuck.fallback !== undefined) fallbacks.set(shardId, stuck.fallback);
    }
    const key = JSON.stringify([map.settings.rebalance, map.replication, map.shards.length, map.nodes]);
    const isNew = key !== this.plannedFor || hasNewStuck || (this.isIdle(map) && this.isPartial);
    const nowMs = clock.nowMs();
    if (!isNew && (nowMs < this.nextPlanMs || !this.mayImprove(map))) return;
    if (key !== this.plannedFor) this.overridden.clear();
    const lost = this.lostNodes(map, map.settings.downAfterMs);
    const { planned: wanted, ...shortfall } = planMoves(map, {
      space: targets.preferred,
      lastResort: targets,
      lost,
      fallbacks,
    });
    const planned = wanted.filter(({ shardId }) => !this.overridden.has(shardId) || fallbacks.has(shardId));
    if (planned.length > (isNew ? 0 : this.planned.length))
      logger.info({ shards: planned.length }, 'planned to move replicas');
    if (isNew || planned.length > 0) this.revision++;
    this.planned = planned;
    this.shortfall = shortfall;
    this.plannedFor = key;
    this.nextPlanMs = nowMs + Math.max(replanEveryMs, (clock.nowMs() - nowMs) / maxPlanningShare);
    this.isPartial = movesInFlight(map) > 0;
    this.isObstructed = false;
    if (this.isIdle(map) && shortfall.withheld.length === 0) moves.forgetWithdrawals();
  }

  /** The nodes that are down, or are leaving and have been unreachable for `minMs`. */
  private lostNodes({ nodes }: ClusterMap, minMs: number): readonly NodeId[] {
    const { watch } = this.parts;
    const isGone = (id: NodeId): boolean => !isReachable(watch, id) && watch.sightOf(id).forMs >= minMs;
    return nodes
      .filter(({ id, condition }) => condition === 'down' || (condition !== 'up' && isGone(id)))
      .map(({ id }) => id);
  }

  private mayImprove(map: ClusterMap): boolean {
    const { moves, targets } = this.parts;
    const { withheld, unplaced } = this.shortfall;
    if (this.isObstructed || moves.stuck.size > 0 || unplaced.length > 0) return true;
    if (withheld.some(({ node, neededBytes }) => neededBytes < targets.preferred.spareBytes(node))) return true;
    // A repair that was dropped from the plan, as during a split, does not wait for the balancing to end.
    const up = new Set(receivers(map).map(({ id }) => id));
    const queued = new Set(this.planned.map(({ shardId }) => shardId));
    const isLeftOver = (shard: MapShard): boolean => isStranded(shard, up) && !queued.has(shard.id) && !shard.isLost;
    return up.size >= map.replication && allShards(map).some(isLeftOver);
  }

  /** Takes the moves that may start now from the plan. */
  begin(map: ClusterMap): ChangeDraft | undefined {
    if (this.planned.length === 0) return undefined;
    const { moves, targets } = this.parts;
    const lost = this.lostNodes(map, 0);
    const isRepair = ({ leaving }: MapShard): boolean => lost.some((id) => leaving.includes(id));
    const [all, repairs] = [new Slots(map.settings.maxMoves), new Slots(map.settings.maxMoves)];
    const inFlight = new Map(allShards(map).flatMap((shard) => (isMoving(shard) ? [[shard.id, shard]] : [])));
    const occupy = (shard: MapShard, isStuck: boolean): void => {
      for (const slots of isRepair(shard) ? [all, repairs] : [all]) slots.add(movesOfShard(shard), isStuck);
    };
    const shards: MapShard[] = [];
    const summary: string[] = [];
    const start = ({ shard, moved, newcomers, withdrawnEpoch }: Candidate): void => {
      const reason = withdrawnEpoch === undefined ? undefined : moves.stuck.get(shard.id)?.reason;
      if (reason !== undefined) moves.noteWithdrawn(shard.id);
      for (const node of newcomers) targets.noteArriving(shard.id, node);
      inFlight.delete(shard.id);
      occupy(moved, false);
      shards.push(moved);
      summary.push(summaryOf(shard, moved) + (reason === undefined ? '' : `, because ${reason}`));
    };
    const mayStart = (candidate: Candidate): boolean => shards.length < shardsPerChange && this.isReceivable(candidate);
    const candidates = this.candidates(map);
    // Redirecting a move that is in flight never waits for a slot, because other moves may be waiting for it.
    for (const candidate of candidates) if (isMoving(candidate.shard) && mayStart(candidate)) start(candidate);
    for (const shard of inFlight.values()) occupy(shard, moves.stuck.has(shard.id));
    const inTurn = (a: Candidate, b: Candidate): number =>
      Number(a.lacksMajority) - Number(b.lacksMajority) ||
      Number(isRepair(b.moved)) - Number(isRepair(a.moved)) ||
      moves.withdrawalsOf(a.shard.id) - moves.withdrawalsOf(b.shard.id);
    for (const candidate of candidates.filter(({ shard }) => !isMoving(shard)).sort(inTurn)) {
      const { moved, lacksMajority } = candidate;
      if (!mayStart(candidate)) continue;
      if (!(isRepair(moved) ? repairs : all).admits(movesOfShard(moved), lacksMajority)) break;
      start(candidate);
    }
    const waiting = new Set(candidates.map(({ shard }) => shard.id));
    for (const { id } of shards) waiting.delete(id);
    this.planned = this.planned.filter(({ shardId }) => waiting.has(shardId));
    return shards.length === 0 ? undefined : { kind: 'moveBegan', summary: summary.join('; '), shards };
  }

  private isReceivable({ shard, newcomers }: Candidate): boolean {
    const { targets } = this.parts;
    const hasSpace = newcomers.every((node) => targets.hasSpaceFor(node, shard.id));
    this.isObstructed ||= !hasSpace;
    return hasSpace && newcomers.every((node) => targets.isReady(node));
  }

  /** The planned moves that are still valid. The map may have changed since the plan was made. */
  private candidates(map: ClusterMap): readonly Candidate[] {
    const { moves, watch } = this.parts;
    const byId = new Map(allShards(map).map((shard) => [shard.id, shard]));
    const up = new Set(receivers(map).map(({ id }) => id));
    const reachable = new Set(map.nodes.map(({ id }) => id).filter((id) => isReachable(watch, id)));
    const splitting = splittingShards(map);
    const candidates = this.planned.flatMap(({ shardId, homes, withdrawnEpoch }): Candidate[] => {
      const shard = byId.get(shardId);
      if (shard === undefined || splitting.has(shardId)) return [];
      if (homes.length !== map.replication || !homes.every((node) => up.has(node))) return [];
      const fallback = shard.epoch === withdrawnEpoch ? moves.stuck.get(shardId)?.fallback : undefined;
      const isValid = withdrawnEpoch === undefined ? !isMoving(shard) || isStranded(shard, up) : fallback !== undefined;
      if (!isValid) return [];
      const holders = fallback ?? replicaNodesOf(shard);
      const newcomers = homes.filter((node) => !holders.includes(node));
      const lacksMajority = 2 * holders.filter((node) => reachable.has(node)).length <= holders.length;
      return [{ shard, moved: redirected(shard, homes), newcomers, lacksMajority, withdrawnEpoch }];
    });
    this.isPartial ||= candidates.length < this.planned.length;
    return candidates;
  }
}

type Candidate = {
  /** The shard's entry in the map, now and once the move has begun. */
  readonly shard: MapShard;
  readonly moved: MapShard;
  /** The nodes that receive a replica. */
  readonly newcomers: readonly NodeId[];
  readonly lacksMajority: boolean;
  readonly withdrawnEpoch: number | undefined;
};

function summaryOf(shard: MapShard, moved: MapShard): string {
  const [before, after] = [replicaNodesOf(shard), replicaNodesOf(moved)];
  const sources = before.filter((node) => !after.includes(node));
  const targets = after.filter((node) => !before.includes(node));
  return `shard ${shard.id}: ${sources.join(', ') || '(new)'} -> ${targets.join(', ') || '(dropped)'}`;
}
