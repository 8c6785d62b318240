/**
 * Watches the moves in flight: which are stuck and why, and which should be withdrawn from their targets. It is kept
 * only in memory. A new manager comes to the same conclusions after the same waits.
 */
import { type Clock, type NodeId, type ShardId, supports } from '../../base/index.js';
import {
  allShards,
  type ClusterMap,
  isMoving,
  levelOf,
  type MapShard,
  type NodeStatus,
  type ShardReport,
} from '../../protocol/wire/index.js';
import { MoveProgress } from './move-progress.js';
import { faultOf } from './move-targets.js';
import type { NodeWatch } from './node-watch.js';
import { replicaNodesOf } from './planning.js';

/** A move is stuck once its target has been full or unreachable, or its leader silent, for this long. */
export const stuckAfterFaultMs = 10_000;
const withdrawAfterFaultMs = 30_000;
/** A move is stuck after this long without progress, whatever the cause. */
const stuckAfterStallMs = 30_000;
/** This doubles with each withdrawal of a shard, so that a step that is only very slow gets its time in the end. */
const withdrawAfterStallMs = 120_000;
const statusEveryMs = 3000;

export type MoveWatchParts = {
  readonly clock: Pick<Clock, 'nowMs'>;
  readonly watch: NodeWatch;
  /** Requests a node's status of one shard. The response goes to `takeStatus`. */
  readonly requestStatus: (node: NodeId, shardId: ShardId) => void;
};

export type StuckMove = {
  readonly reason: string;
  /** The targets that the move waits for. */
  readonly targets: readonly NodeId[];
  /** Set once the move should be withdrawn: the shard's nodes without `targets`, and with the voters that were to leave. */
  readonly fallback?: readonly NodeId[];
};

type WatchedMove = {
  readonly epoch: number;
  readonly progress: MoveProgress;
  requestedMs: number;
  /** The last time at which no target had a fault. */
  faultlessMs: number;
};

export class MoveWatch {
  /** The result of the last `check`. */
  readonly stuck = new Map<ShardId, StuckMove>();
  private moves = new Map<ShardId, WatchedMove>();
  private readonly withdrawals = new Map<ShardId, number>();
  private followed: ClusterMap | undefined;

  constructor(
    private readonly parts: MoveWatchParts,
    private readonly map: () => ClusterMap,
  ) {}

  ageMs(shardId: ShardId): number {
    const move = this.follow().get(shardId);
    return move === undefined ? 0 : this.parts.clock.nowMs() - move.progress.beganMs;
  }

  withdrawalsOf(shardId: ShardId): number {
    return this.withdrawals.get(shardId) ?? 0;
  }

  noteWithdrawn(shardId: ShardId): void {
    this.withdrawals.set(shardId, this.withdrawalsOf(shardId) + 1);
  }

  /** Called when no move is in flight, planned or held back. */
  forgetWithdrawals(): void {
    this.withdrawals.clear();
  }

  takeReport(report: ShardReport, leader: NodeId | undefined): void {
    const move = this.follow().get(report.shardId);
    if (move?.epoch === report.epoch) move.progress.takeReport(report, leader, this.parts.clock.nowMs());
  }

  takeStatus(status: NodeStatus): void {
    // The list of running snapshots came with the same release as this feature.
    const listsSnapshots = supports(levelOf(this.map()), 'snapshotPreloads');
    for (const { shardId } of status.shards)
      this.follow().get(shardId)?.progress.takeStatus(status, listsSnapshots, this.parts.clock.nowMs());
  }

  check(): void {
    const nowMs = this.parts.clock.nowMs();
    const moves = this.follow();
    for (const shard of allShards(this.map())) {
      const move = moves.get(shard.id);
      if (move === undefined) continue;
      const leader = move.progress.last?.leader;
      if (leader !== undefined && nowMs - move.requestedMs >= statusEveryMs) {
        move.requestedMs = nowMs;
        this.parts.requestStatus(leader, shard.id);
      }
      const stuck = this.judge(shard, move, nowMs);
      if (stuck === undefined) this.stuck.delete(shard.id);
      else this.stuck.set(shard.id, stuck);
    }
  }

  private judge(shard: MapShard, move: WatchedMove, nowMs: number): StuckMove | undefined {
    const { progress } = move;
    const faultAt = (node: NodeId): string | undefined => faultOf(this.parts.watch, node);
    const missing = progress.last?.report.missing ?? [];
    const faulty = missing.filter((node) => faultAt(node) !== undefined);
    if (faulty.length === 0) move.faultlessMs = nowMs;
    if (nowMs - (progress.last?.atMs ?? progress.beganMs) >= stuckAfterFaultMs) {
      // The targets are not to blame for this time, so the next report starts afresh.
      progress.last = undefined;
      return { reason: 'the shard has no leader that reports to the manager', targets: [] };
    }
    const stuckOn = (targets: readonly NodeId[], reason: string, isOverdue: boolean): StuckMove => {
      const { voters } = progress;
      if (!isOverdue || voters === undefined || progress.last?.report.phase === 'swapping') return { reason, targets };
      return { reason, targets, fallback: fallbackOf(shard, targets, voters) };
    };
    const faultyMs = nowMs - move.faultlessMs;
    if (faultyMs >= stuckAfterFaultMs)
      return stuckOn(faulty, faulty.map(faultAt).join(', '), faultyMs >= withdrawAfterFaultMs);
    const stalledMs = progress.stalledMs(nowMs);
    if (stalledMs < stuckAfterStallMs) return undefined;
    if (missing.length === 0) return { reason: 'the shard cannot complete its Raft membership change', targets: [] };
    const isOverdue = stalledMs >= withdrawAfterStallMs * 2 ** this.withdrawalsOf(shard.id);
    return stuckOn(missing, describeStall(progress, missing.join(', ')), isOverdue);
  }

  /** Returns the moves of the current map. A move that was redirected counts as a new one. */
  private follow(): ReadonlyMap<ShardId, WatchedMove> {
    const map = this.map();
    if (map === this.followed) return this.moves;
    this.followed = map;
    const nowMs = this.parts.clock.nowMs();
    const before = this.moves;
    this.moves = new Map();
    for (const { id, epoch } of allShards(map).filter(isMoving)) {
      const known = before.get(id);
      if (known?.epoch === epoch) this.moves.set(id, known);
      else this.moves.set(id, { epoch, progress: new MoveProgress(id, nowMs), requestedMs: nowMs, faultlessMs: nowMs });
    }
    for (const id of this.stuck.keys()) if (this.moves.get(id) !== before.get(id)) this.stuck.delete(id);
    return this.moves;
  }
}

function describeStall({ last, keepsRestarting, failure }: MoveProgress, targets: string): string {
  if (last?.report.phase === 'waiting') return `the new replica on ${targets} has not started`;
  if (failure !== undefined) return `the snapshot for ${targets} failed: ${failure}`;
  if ((last?.report.matchIndex ?? 0) > 0) return `the new replica on ${targets} does not catch up with the log`;
  return keepsRestarting
    ? `the snapshot for ${targets} keeps failing`
    : `the new replica on ${targets} makes no progress`;
}

function fallbackOf(shard: MapShard, targets: readonly NodeId[], voters: readonly NodeId[]): readonly NodeId[] {
  const staying = replicaNodesOf(shard).filter((node) => !targets.includes(node));
  return [...staying, ...shard.leaving.filter((node) => voters.includes(node))];
}
