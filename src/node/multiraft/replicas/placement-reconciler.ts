/**
 * Periodically moves replicas and leaders towards the placement in the map. It runs more often while there are steps to
 * take, and at the next tick when a move has advanced.
 */
import type { Runtime, ShardId } from '../../../base/index.js';
import { allShards, type ClusterMap, isMoving, type ShardReport } from '../../../protocol/wire/index.js';
import type { RaftGroups } from '../groups/groups.js';
import type { LeaderTransfers } from './leader-transfers.js';
import type { Replicas } from './replicas.js';

const idleIntervalMs = 1000;
const busyIntervalMs = 100;
/** The interval while there are reports for the manager. */
const reportIntervalMs = 250;
const mapChangeDelayMs = 10;

export type PlacementReconcilerDeps = Pick<Runtime, 'clock'> & {
  readonly groups: RaftGroups;
  readonly replicas: Replicas;
  readonly leaderTransfers: LeaderTransfers;
  /** Receives the reports of the shards led here that do not match the map. Never called with an empty list. */
  readonly onReports: (reports: readonly ShardReport[]) => void;
};

export class PlacementReconciler {
  private dueMs = 0;
  private movingShards: readonly ShardId[] = [];
  /** The result of `describeMoveStages` at the last tick. */
  private moveStages = '';

  constructor(private readonly deps: PlacementReconcilerDeps) {}

  start(): void {
    this.dueMs = this.deps.clock.nowMs() + idleIntervalMs;
  }

  /** Brings the next step forward, because the map has changed. */
  onMap(map: ClusterMap): void {
    this.movingShards = allShards(map).flatMap((shard) => (isMoving(shard) ? [shard.id] : []));
    this.dueMs = Math.min(this.dueMs, this.deps.clock.nowMs() + mapChangeDelayMs);
  }

  /** Describes what the next step of each move that is led here waits for. */
  private describeMoveStages(): string {
    let moveStages = '';
    for (const shardId of this.movingShards) {
      const raft = this.deps.groups.get(shardId)?.raft;
      if (raft?.isLeader !== true || !raft.isConfigurationCommitted) continue;
      const replicatingLearners = raft.configuration.learners.filter(
        (id) => raft.progressOf(id)?.state === 'replicate',
      );
      moveStages += `${shardId} ${raft.configurationIndex} ${replicatingLearners.length};`;
    }
    return moveStages;
  }

  onTick(nowMs: number): void {
    const { groups, replicas, leaderTransfers, onReports } = this.deps;
    const moveStages = this.describeMoveStages();
    if (moveStages !== this.moveStages) this.dueMs = nowMs;
    this.moveStages = moveStages;
    // A stopping node already transfers its leaderships to any replica that can take them.
    if (nowMs < this.dueMs || groups.isShuttingDown) return;
    const hasChanged = replicas.reconcile(nowMs);
    const transferCount = leaderTransfers.balance(nowMs);
    this.dueMs = nowMs + (hasChanged || transferCount > 0 ? busyIntervalMs : idleIntervalMs);
    const reports = replicas.buildShardReports();
    if (reports.length === 0) return;
    this.dueMs = Math.min(this.dueMs, nowMs + reportIntervalMs);
    onReports(reports);
  }
}
