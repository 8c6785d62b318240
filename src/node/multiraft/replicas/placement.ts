/**
 * Periodically moves replicas and leaders towards the placement in the map. It runs more often while there are steps to
 * take.
 */
import type { Clock, Logger, NodeId } from '../../../base/index.js';
import type { ShardReport } from '../../../protocol/wire/index.js';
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

  constructor(private readonly parts: PlacementParts) {}

  start(): void {
    this.dueMs = this.parts.clock.nowMs() + idleIntervalMs;
  }

  /** Brings the next step forward, because the map has changed. */
  onMap(): void {
    this.dueMs = Math.min(this.dueMs, this.parts.clock.nowMs() + soonMs);
  }

  check(nowMs: number): void {
    const { logger, groups, replicas, isUnfit, onReports } = this.parts;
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
