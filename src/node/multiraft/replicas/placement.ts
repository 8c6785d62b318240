/**
 * Periodically moves replicas and leaders towards the placement in the map. It runs more often while there are steps to
 * take, and at the next tick when a move has advanced.
 */
import type { Clock, Logger, NodeId, ShardId } from '../../../base/index.js';
import { allShards, type ClusterMap, isMoving, type ShardReport } from '../../../protocol/wire/index.js';
import type { RaftGroups } from '../groups/groups.js';
import { balanceLeaders } from './balance.js';
import type { Replicas } from './replicas.js';

const idleIntervalMs = 1000;
const busyIntervalMs = 100;
/** The interval while there are reports for the manager. */
const reportIntervalMs = 250;
const soonMs = 10;

export type PlacementParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly groups: RaftGroups;
  readonly replicas: Replicas;
  /** Whether a node should not lead. */
  readonly isUnfit: (node: NodeId) => boolean;
  /** Receives the reports of the shards led here that do not match the map. Never called with an empty list. */
  readonly onReports: (reports: readonly ShardReport[]) => void;
};

export class Placement {
  private dueMs = 0;
  private moving: readonly ShardId[] = [];
  /** The result of `stagesOfMoves` at the last tick. */
  private stages = '';

  constructor(private readonly parts: PlacementParts) {}

  start(): void {
    this.dueMs = this.parts.clock.nowMs() + idleIntervalMs;
  }

  /** Brings the next step forward, because the map has changed. */
  onMap(map: ClusterMap): void {
    this.moving = allShards(map).flatMap((shard) => (isMoving(shard) ? [shard.id] : []));
    this.dueMs = Math.min(this.dueMs, this.parts.clock.nowMs() + soonMs);
  }

  /** Describes what the next step of each move that is led here waits for. */
  private stagesOfMoves(): string {
    let stages = '';
    for (const shardId of this.moving) {
      const raft = this.parts.groups.get(shardId)?.raft;
      if (raft?.isLeader !== true || !raft.isConfigurationCommitted) continue;
      const following = raft.configuration.learners.filter((id) => raft.progressOf(id)?.state === 'replicate');
      stages += `${shardId} ${raft.configurationIndex} ${following.length};`;
    }
    return stages;
  }

  check(nowMs: number): void {
    const { logger, groups, replicas, isUnfit, onReports } = this.parts;
    const stages = this.stagesOfMoves();
    if (stages !== this.stages) this.dueMs = nowMs;
    this.stages = stages;
    // A stopping node already transfers its leaderships to any replica that can take them.
    if (nowMs < this.dueMs || groups.isParting) return;
    const hasChanged = replicas.step(nowMs);
    const moved = balanceLeaders(groups, nowMs, logger, isUnfit);
    for (const group of moved) groups.mark(group);
    this.dueMs = nowMs + (hasChanged || moved.length > 0 ? busyIntervalMs : idleIntervalMs);
    const reports = replicas.reports();
    if (reports.length === 0) return;
    this.dueMs = Math.min(this.dueMs, nowMs + reportIntervalMs);
    onReports(reports);
  }
}
