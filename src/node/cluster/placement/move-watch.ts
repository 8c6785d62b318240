/**
 * Watches the moves in flight: which are stuck and why, and which should be withdrawn from their targets. It is kept
 * only in memory. A new manager comes to the same conclusions after the same waits.
 */
import type { Clock, NodeId, ShardId } from '../../../base/index.js';
import {
  allShards,
  type ClusterMap,
  isMoving,
  type MapShard,
  type NodeStatus,
  type ShardReport,
} from '../../../protocol/wire/index.js';
import type { NodeWatch } from '../node-watch.js';
import { MoveProgressTracker } from './move-progress.js';
import { unavailableReason } from './move-targets.js';
import { replicaNodesOf } from './planning.js';

/** A move is stuck once its target has been full or unreachable, or its leader silent, for this long. */
export const stuckAfterFaultMs = 10_000;
const withdrawAfterFaultMs = 30_000;
/** A move is stuck after this long without progress, whatever the cause. */
const stuckAfterStallMs = 30_000;
/** This doubles with each withdrawal of a shard, so that a step that is only very slow gets its time in the end. */
const withdrawAfterStallMs = 120_000;
const statusIntervalMs = 3000;

export type MoveWatchDeps = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly nodeWatch: NodeWatch;
  /** Requests a node's status of one shard. The response goes to `recordStatus`. */
  readonly requestStatus: (node: NodeId, shardId: ShardId) => void;
};

export type StuckMove = {
  readonly reason: string;
  /** The targets that the move waits for. */
  readonly targets: readonly NodeId[];
  /** Set once the move should be withdrawn: the shard's nodes without `targets`, and with the voters that were to leave. */
  readonly fallbackNodes?: readonly NodeId[];
};

type WatchedMove = {
  readonly epoch: number;
  readonly progress: MoveProgressTracker;
  statusRequestedMs: number;
  /** The last time at which no target had a fault. */
  lastHealthyMs: number;
};

export class MoveWatch {
  /** The result of the last `detectStuckMoves`. */
  readonly stuck = new Map<ShardId, StuckMove>();
  private moves = new Map<ShardId, WatchedMove>();
  private readonly withdrawalCounts = new Map<ShardId, number>();
  private syncedMap: ClusterMap | undefined;

  constructor(
    private readonly deps: MoveWatchDeps,
    private readonly map: () => ClusterMap,
  ) {}

  ageMs(shardId: ShardId): number {
    const move = this.syncWithMap().get(shardId);
    return move === undefined ? 0 : this.deps.clock.nowMs() - move.progress.startedMs;
  }

  withdrawalCountOf(shardId: ShardId): number {
    return this.withdrawalCounts.get(shardId) ?? 0;
  }

  recordWithdrawal(shardId: ShardId): void {
    this.withdrawalCounts.set(shardId, this.withdrawalCountOf(shardId) + 1);
  }

  /** Called when no move is in flight, planned or held back. */
  clearWithdrawals(): void {
    this.withdrawalCounts.clear();
  }

  recordReport(report: ShardReport, leader: NodeId | undefined): void {
    const move = this.syncWithMap().get(report.shardId);
    if (move?.epoch === report.epoch) move.progress.recordReport(report, leader, this.deps.clock.nowMs());
  }

  recordStatus(status: NodeStatus): void {
    for (const { shardId } of status.shards)
      this.syncWithMap().get(shardId)?.progress.recordStatus(status, this.deps.clock.nowMs());
  }

  detectStuckMoves(): void {
    const nowMs = this.deps.clock.nowMs();
    const moves = this.syncWithMap();
    for (const shard of allShards(this.map())) {
      const move = moves.get(shard.id);
      if (move === undefined) continue;
      const leader = move.progress.lastReport?.leader;
      if (leader !== undefined && nowMs - move.statusRequestedMs >= statusIntervalMs) {
        move.statusRequestedMs = nowMs;
        this.deps.requestStatus(leader, shard.id);
      }
      const stuck = this.detectStuck(shard, move, nowMs);
      if (stuck === undefined) this.stuck.delete(shard.id);
      else this.stuck.set(shard.id, stuck);
    }
  }

  private detectStuck(shard: MapShard, move: WatchedMove, nowMs: number): StuckMove | undefined {
    const { progress } = move;
    const unavailableReasonOf = (node: NodeId): string | undefined => unavailableReason(this.deps.nodeWatch, node);
    const missing = progress.lastReport?.report.missing ?? [];
    const unavailableNodes = missing.filter((node) => unavailableReasonOf(node) !== undefined);
    if (unavailableNodes.length === 0) move.lastHealthyMs = nowMs;
    if (nowMs - (progress.lastReport?.atMs ?? progress.startedMs) >= stuckAfterFaultMs) {
      // The targets are not to blame for this time, so the next report starts afresh.
      progress.lastReport = undefined;
      return { reason: 'the shard has no leader that reports to the manager', targets: [] };
    }
    const stuckMove = (targets: readonly NodeId[], reason: string, isOverdue: boolean): StuckMove => {
      const { voters } = progress;
      if (!isOverdue || voters === undefined || progress.lastReport?.report.phase === 'swapping')
        return { reason, targets };
      return { reason, targets, fallbackNodes: fallbackNodesOf(shard, targets, voters) };
    };
    const unavailableMs = nowMs - move.lastHealthyMs;
    if (unavailableMs >= stuckAfterFaultMs)
      return stuckMove(
        unavailableNodes,
        unavailableNodes.map(unavailableReasonOf).join(', '),
        unavailableMs >= withdrawAfterFaultMs,
      );
    const stalledMs = progress.stalledMs(nowMs);
    if (stalledMs < stuckAfterStallMs) return undefined;
    if (missing.length === 0) return { reason: 'the shard cannot complete its Raft membership change', targets: [] };
    const isOverdue = stalledMs >= withdrawAfterStallMs * 2 ** this.withdrawalCountOf(shard.id);
    return stuckMove(missing, describeStall(progress, missing.join(', ')), isOverdue);
  }

  /** Returns the moves of the current map. A move that was redirected counts as a new one. */
  private syncWithMap(): ReadonlyMap<ShardId, WatchedMove> {
    const map = this.map();
    if (map === this.syncedMap) return this.moves;
    this.syncedMap = map;
    const nowMs = this.deps.clock.nowMs();
    const previousMoves = this.moves;
    this.moves = new Map();
    for (const { id, epoch } of allShards(map).filter(isMoving)) {
      const existingMove = previousMoves.get(id);
      if (existingMove?.epoch === epoch) this.moves.set(id, existingMove);
      else
        this.moves.set(id, {
          epoch,
          progress: new MoveProgressTracker(id, nowMs),
          statusRequestedMs: nowMs,
          lastHealthyMs: nowMs,
        });
    }
    for (const id of this.stuck.keys()) if (this.moves.get(id) !== previousMoves.get(id)) this.stuck.delete(id);
    return this.moves;
  }
}

function describeStall({ lastReport, keepsRestarting, failure }: MoveProgressTracker, targets: string): string {
  if (lastReport?.report.phase === 'waiting') return `the new replica on ${targets} has not started`;
  if (failure !== undefined) return `the snapshot for ${targets} failed: ${failure}`;
  if ((lastReport?.report.matchIndex ?? 0) > 0) return `the new replica on ${targets} does not catch up with the log`;
  return keepsRestarting
    ? `the snapshot for ${targets} keeps failing`
    : `the new replica on ${targets} makes no progress`;
}

function fallbackNodesOf(shard: MapShard, targets: readonly NodeId[], voters: readonly NodeId[]): readonly NodeId[] {
  const stayingNodes = replicaNodesOf(shard).filter((node) => !targets.includes(node));
  return [...stayingNodes, ...shard.leaving.filter((node) => voters.includes(node))];
}
