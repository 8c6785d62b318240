/**
 * An in-memory channel between a client and the node in the same process. It carries operations and their results
 * without NATS.
 *
 * Invariants:
 * 1. Neither side calls into the other in the middle of its own work. The node delivers results at the end of a turn,
 *    never within `take`.
 * 2. The node owns a batch and its operations once it has taken them, and the client owns the results once they are
 *    delivered. Both sides only read the bytes in them, and may keep them indefinitely.
 * 3. Operations on this channel are refused, paced and limited exactly as they would be over NATS.
 */
import type { NodeId, ShardId } from '../../base/index.js';
import type { ClusterMap, Operation, OperationBatch, ResultBatch } from '../wire/index.js';

/** Receives results. Use one function per client, not one per batch, because the node identifies the client by it. */
export type ResultListener = (batch: ResultBatch) => void;

/** The destination of results: a subject, or a callback in this process. */
export type ReplyTo = string | ResultListener;

export type LocalChannel = {
  readonly nodeId: NodeId;
  /**
   * Whether the node accepts operations. Those taken before it closed have been answered, and later ones go over NATS.
   */
  readonly isOpen: boolean;
  take(batch: OperationBatch, onResults: ResultListener): void;
  /**
   * Schedules a turn of the node, and calls `action` just before it, even if the channel has closed by then. The turn
   * handles what `action` passes to `take`. Requires `isOpen`.
   */
  beforeTurn?(action: () => void): void;
  /** Whether the node would serve this read from its follower of the shard, so that it need not go to the leader. */
  servesAsFollower?(operation: Operation, shardId: ShardId): boolean;
  /** @internal The leader that the node's replica of the shard knows. */
  leaderOf?(shardId: ShardId): NodeId | undefined;
  /** Whether the node gathers writes into large rounds itself, so that its client need not gather them for long. */
  pacesWrites?(): boolean;
  /** Returns the node's cluster map. */
  readonly map?: () => ClusterMap;
  /** Calls back with each cluster map of the node in which a bucket or the feature level has changed. */
  followBuckets?(onMap: (map: ClusterMap) => void): void;
};
