/** What the pipeline does differently for buckets with leaders (`LeaderRouting`) and without (`LeaderlessRouting`). */
import type { RingraftError } from '../../base/index.js';
import type { OperationResult } from '../../protocol/wire/index.js';
import type { NodeLink } from '../links/node-link.js';
import type { PendingOperation, Refusal } from './pending-operation.js';

export type RoutingStrategy = {
  /** Whether the operation needs no message, because the node in this process leads its shard. */
  isLocal(pending: PendingOperation): boolean;
  /** The node for the next attempt; undefined if the operation must wait. */
  choose(pending: PendingOperation, nowMs: number): NodeLink | undefined;
  /** Called when the node and the `dueMs` of an attempt are set. It may change `dueMs` and `isSentIntoSilence`. */
  onAttempt(pending: PendingOperation): void;
  /** Whether the current attempt may still wait in its node's queue, so that a resend could reorder writes. */
  mayBeQueued(pending: PendingOperation, nowMs: number): boolean;
  /** What a transient refusal means for the operation. With 'succeed', the refusal carries the result. */
  classifyRefusal(
    pending: PendingOperation,
    refusal: Refusal,
    result: OperationResult,
    nowMs: number,
  ): 'retry' | 'fail' | 'succeed';
  /** Learns from the refusal of the current attempt. Returns whether another node is worth trying without a backoff. */
  shouldRedirect(pending: PendingOperation, refusal: Refusal, leaderHint: string, nowMs: number): boolean;
  /** How long the current attempt waits for a response. */
  attemptTimeoutMs(pending: PendingOperation): number;
  /** Called when the current attempt has timed out. `isNodeSilent`: its node has not responded to anything else. */
  onAttemptTimeout(pending: PendingOperation, isNodeSilent: boolean, nowMs: number): void;
  /** Called when `link` reports success after an attempt of the operation was taken for lost. */
  onLateSuccess(pending: PendingOperation, link: NodeLink | undefined): void;
  /** Called periodically for an unsettled operation. */
  onSweep(pending: PendingOperation, nowMs: number): void;
  deadlineError(pending: PendingOperation, isConnected: boolean): RingraftError;
};
