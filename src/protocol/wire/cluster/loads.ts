/** The load reports that nodes send to the manager, and the view of node and shard load that it derives from them. */
import type { NodeId, ShardId } from '../../../base/index.js';

/** Counts of the operations that only the shard's leader could serve, estimated from a sample. */
export type ShardWork = {
  readonly shardId: ShardId;
  readonly reads: number;
  readonly writes: number;
  /** The most requested ring position, which belongs to one key or to all keys with one hash tag. */
  readonly hottestPosition: number;
  readonly hottestOperations: number;
};

/** The size of a shard's arc in the storage engine's files. */
export type ShardSize = {
  readonly shardId: ShardId;
  readonly arcStart: number;
  readonly arcEnd: number;
  readonly bytes: number;
};

/** Where a node runs, and how many cores it may use there. */
export type NodeMachine = { readonly hostname: string; readonly cores: number };

/**
 * A node's work in the last `periodMs`. Reports are additive, so one that is too large for a message is sent as
 * several.
 */
export type LoadReport = {
  readonly periodMs: number;
  /** All operations that the node served, including those as a follower and in leaderless buckets. */
  readonly operations: number;
  /** The CPU time of all threads of the process. */
  readonly processorMs: number;
  /** The time in which the event loop was not idle. From feature level 16, like the next two fields. */
  readonly eventLoopMs?: number;
  /** The mean delay of the node's timers. */
  readonly lagMs?: number;
  readonly machine?: NodeMachine;
  readonly shards: readonly ShardWork[];
  /** The sizes of some of the shards that the node leads. Later reports cover the rest. */
  readonly sizes: readonly ShardSize[];
};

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
