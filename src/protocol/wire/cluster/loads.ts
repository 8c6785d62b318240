/** The view of node and shard load that the manager derives from each node's `LoadReport`. */
import type { NodeId, ShardId } from '../../../base/index.js';

export type ShardLoad = {
  readonly shardId: ShardId;
  /** The reads and writes that the shard's leader served. */
  readonly operationsPerSecond: number;
  readonly writesPerSecond: number;
  /**
   * The fraction of the operations that went to the hottest key or hash tag, from 0 to 1. A split cannot spread these.
   */
  readonly hottestShare: number;
  /** The approximate size on the leader's disk; null: not reported yet. */
  readonly bytes: number | null;
};

export type NodeLoad = {
  readonly node: NodeId;
  readonly operationsPerSecond: number;
  /** CPU usage, where 1 is one fully used core. */
  readonly processorShare: number;
};

export type LoadView = {
  /** The metrics are averages over this window. */
  readonly windowMs: number;
  /** False if the manager has collected reports for less than the window, so that the metrics are too low. */
  readonly isComplete: boolean;
  readonly nodes: readonly NodeLoad[];
  /** The busiest shards first, as many as fit into a message. */
  readonly shards: readonly ShardLoad[];
};

/** A node that is below both thresholds sends no report, and counts as idle. */
export const minReportedOpsPerSecond = 100;
export const minReportedProcessorShare = 0.1;
