/**
 * The messages and results of comparing a shard's replicas by Merkle tree, to detect divergence
 * (docs/internals/protocol.md).
 */
import type { BucketId, NodeId, ReplicaId, ShardId } from '../../../base/index.js';

/** A 64-bit hash as 16 hexadecimal digits, because JSON numbers cannot hold it. */
export type HashText = string;

/**
 * A replica's digest as of one log entry. `pending`: it is not computed yet. `missed`: the replica has no digest for
 * that entry and will not get one. `damaged`: the replica's state is unreadable.
 */
export type DigestResponse = {
  readonly replicaId: ReplicaId;
  readonly state: 'ready' | 'pending' | 'missed' | 'damaged';
  /** The Merkle root of the replica's whole state. Present if `state` is `ready`. */
  readonly root?: HashText;
  /** On request: the leaves of the Merkle tree in base64, and the hash of each non-empty bucket. */
  readonly leaves?: string;
  readonly buckets?: readonly (readonly [id: BucketId, hash: HashText])[];
};

export type ReplicaDifference = {
  /** The nodes, grouped by equal replica contents, the largest group first. */
  readonly sides: readonly (readonly NodeId[])[];
  /**
   * Whether the first group is a majority of the shard's replicas. If so, the other replicas are replaced; otherwise
   * none is.
   */
  readonly isDecided: boolean;
  readonly buckets: readonly BucketId[];
  /** The first few ring ranges that differ, as `[start, end)`. */
  readonly arcs: readonly (readonly [start: number, end: number])[];
};

/**
 * The result of a comparison, reported by the shard's leader or, for leaderless replicas, by the node that compared
 * them.
 */
export type ShardComparison = {
  readonly shardId: ShardId;
  /**
   * The log index at which the replicas were compared. For leaderless replicas, which have no such log, the start time
   * in ms since 1970.
   */
  readonly index: number;
  /** The age of the compared state. */
  readonly agoMs: number;
  /** Nodes whose replicas could not be compared. Absent: none. */
  readonly missing?: readonly NodeId[];
  /** Absent if all compared replicas are equal. */
  readonly difference?: ReplicaDifference;
};

export type ShardComparisons = {
  readonly comparisons: readonly ShardComparison[];
  /** The shards whose comparison is running, or was requested and is queued. */
  readonly underWay: readonly ShardId[];
};

/** The comparisons of the shards that a node leads. */
export type NodeComparisons = ShardComparisons & {
  /** The comparisons of leaderless replicas that this node runs. */
  readonly leaderless: ShardComparisons;
};
