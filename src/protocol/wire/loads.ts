/** How much nodes and shards have to do: what nodes tell the manager, and what it makes of that. */
import type { NodeId, ShardId } from '../../base/index.js';

/** Operations that only the shard's leader could answer. Estimated from a part of them. */
export type ShardWork = {
  readonly shardId: ShardId;
  readonly reads: number;
  readonly writes: number;
  /** The ring position that was asked for most: that of one key, or of all keys with one tag. */
  readonly hottestPosition: number;
  readonly hottestOperations: number;
};

/** What the engine's files have of an arc. */
export type ShardSize = {
  readonly shardId: ShardId;
  readonly arcStart: number;
  readonly arcEnd: number;
  readonly bytes: number;
};

/** What a node did in the last `periodMs`. Reports add up, so one that is too large for a message is sent as several. */
export type LoadReport = {
  readonly periodMs: number;
  /** All that it answered, also as a follower and in leaderless buckets. */
  readonly operations: number;
  /** Of all threads of the process. */
  readonly processorMs: number;
  readonly shards: readonly ShardWork[];
  /** Of some of the shards that it leads; of others the next time. */
  readonly sizes: readonly ShardSize[];
};

export type ShardLoad = {
  readonly shardId: ShardId;
  /** Reads and writes that its leader answered. */
  readonly operationsPerSecond: number;
  readonly writesPerSecond: number;
  /** Of its operations, those of its hottest key or tag, from 0 to 1. No split spreads these. */
  readonly hottestShare: number;
  /** On the leader's disk, about; null: not told yet. */
  readonly bytes: number | null;
};

export type NodeLoad = {
  readonly node: NodeId;
  readonly operationsPerSecond: number;
  /** 1: one core, all the time. */
  readonly processorShare: number;
};

export type LoadView = {
  /** The figures are means over this time. */
  readonly windowMs: number;
  /** False: the manager has not listened for that long, and the figures are too low. */
  readonly isComplete: boolean;
  readonly nodes: readonly NodeLoad[];
  /** The busiest first; only so many that the view fits into a message. */
  readonly shards: readonly ShardLoad[];
};

/** A node with less of both does not report, and counts as idle. */
export const minReportedPerSecond = 100;
export const minReportedProcessorShare = 0.1;
