/** What comes of comparing the replicas of a shard, and what they tell each other for it (docs/protocol.md). */
import type { BucketId, NodeId, ReplicaId, ShardId } from '../../base/index.js';

/** A hash, as 16 hexadecimal digits: JSON has no such numbers. */
export type HashText = string;

/**
 * What a replica holds after one entry of its log. `pending`: it will know. `missed`: it has none of that entry, and gets none. `damaged`:
 * its state does not read.
 */
export type DigestAnswer = {
  readonly replicaId: ReplicaId;
  readonly state: 'ready' | 'pending' | 'missed' | 'damaged';
  /** Of all that it holds; of one that is ready. */
  readonly root?: HashText;
  /** Where asked for: what the hash tree has beside its root, in base64, and the hashes of the buckets that hold anything. */
  readonly leaves?: string;
  readonly buckets?: readonly (readonly [id: BucketId, hash: HashText])[];
};

export type ReplicaDifference = {
  /** Nodes whose replicas hold the same, the most of them first. */
  readonly sides: readonly (readonly NodeId[])[];
  /** Whether the first of these are a majority of the shard's replicas: the others are replaced. If not nothing is. */
  readonly isDecided: boolean;
  readonly buckets: readonly BucketId[];
  /** Where on the ring, as `[start, end)`; the first of them. */
  readonly arcs: readonly (readonly [start: number, end: number])[];
};

/** Told by the node that leads the shard; of leaderless copies, by the one that compared them. */
export type ShardComparison = {
  readonly shardId: ShardId;
  /** The entry of its log after which its replicas were compared. Leaderless copies have no such log: when that began, in ms since 1970. */
  readonly index: number;
  /** How long ago they were so. */
  readonly agoMs: number;
  /** Nodes whose replicas could not be compared. Absent: none. */
  readonly missing?: readonly NodeId[];
  /** Absent: all that were compared hold the same. */
  readonly difference?: ReplicaDifference;
};

export type ShardComparisons = {
  readonly comparisons: readonly ShardComparison[];
  /** Those that are being compared, or are to be as ordered. */
  readonly underWay: readonly ShardId[];
};

/** Of the shards that a node leads. */
export type NodeComparisons = ShardComparisons & {
  /** Of the shards whose leaderless copies this node compares. Absent: an older node, which does not tell. */
  readonly leaderless?: ShardComparisons;
};
