/**
 * The way for operations from a client to the node of its own process, and for what became of them back: in memory, without NATS.
 *
 * Invariants:
 * 1. Neither side runs code of the other in the midst of its own work: the node tells results at the end of a turn, and never within
 *    `take`.
 * 2. A batch and its operations are the node's once it has taken them, and results are the client's once it was told them. Both sides
 *    only read the bytes in them, for as long as they like.
 * 3. What goes through the door is refused, paced and limited as it would be on its way through NATS.
 */
import type { NodeId } from '../../base/index.js';
import type { ClusterMap, OperationBatch, ResultBatch } from '../wire/index.js';

/** Where results are told. One function for each that waits for them, not one a batch: the node knows who asks by it. */
export type TellResults = (batch: ResultBatch) => void;

/** Where results go: a subject, or somebody in this process. */
export type ReplyTo = string | TellResults;

export type LocalChannel = {
  readonly nodeId: NodeId;
  /** Whether somebody is there. What was taken before it closed has been answered; NATS knows whom to ask after that. */
  readonly isOpen: boolean;
  take(batch: OperationBatch, tell: TellResults): void;
  /** Calls back with each cluster map of the node in which a bucket has changed. */
  followBuckets?(onMap: (map: ClusterMap) => void): void;
};
