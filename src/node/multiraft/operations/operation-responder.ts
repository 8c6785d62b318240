/**
 * Sends the responses to operations, and counts the operations and bytes in flight.
 *
 * Invariant: an accepted operation is answered exactly once, or it is a duplicate of one that is. It is in flight until
 * then.
 */
import type { BucketId, NodeId } from '../../../base/index.js';
import type { ReplyTo } from '../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  defaultMaxValueBytes,
  isExistingLeaseOperation,
  isReadKind,
  type Operation,
  type OperationResult,
  okCode,
} from '../../../protocol/wire/index.js';
import type { RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import type { PendingNodeOperation } from '../groups/pending.js';
import type { ResultOutbox } from './result-outbox.js';
import { errorResult } from './results.js';

const stuckMessage =
  'the shard is blocked: a write needs a value that is corrupt on this node, and no other replica can take over; start the other nodes, or repair this one';

/**
 * The assumed response size of a write that returns values, until one has been answered.
 */
const initialReturnedBytes = defaultMaxValueBytes;

/** Matches a getdel, or a transaction that may read. Its response is stored on disk under its own client id. */
const returnsValues = ({ maxOldValueBytes, clientId }: Operation): boolean =>
  maxOldValueBytes > 0 && clientId.length > 0;

export const writtenBytesOf = ({ kind, key, value, expectedValue }: Operation): number =>
  isReadKind(kind) || isExistingLeaseOperation(kind) ? 0 : key.length + value.length + expectedValue.length;

/** A mirror may lag behind its source, as a single replica may behind its leader, and by an unknown time. */
function markAsMirrored(result: OperationResult): void {
  result.servedLevel = ConsistencyLevel.One;
  result.maybeStale = true;
  result.ageMs = 0;
}

export type OperationResponderDeps = {
  readonly outbox: ResultOutbox;
  readonly options: Pick<HostOptions, 'nodeId'>;
  readonly isMirror?: (bucketId: BucketId) => boolean;
  /** See `OperationMetrics`. */
  readonly operationMetrics: { record(pendingOp: PendingNodeOperation, result: OperationResult): void; flush(): void };
};

export class OperationResponder {
  /** Operations accepted and not yet answered. */
  inflightCount = 0;
  /** The writes among them. */
  inflightWrites = 0;
  /** The request bytes of the writes in flight. */
  private inflightWriteBytes = 0;
  /** The number of writes in flight that return values. */
  private inflightReturningWrites = 0;
  /**
   * The expected response size of a write that returns values. It rises at once with a larger response, and halves with
   * each small one.
   */
  private expectedReturnedBytes = initialReturnedBytes;
  /** The number of operations that were not accepted. */
  private refusedCount = 0;

  constructor(private readonly deps: OperationResponderDeps) {}

  get counters(): Readonly<Record<string, number>> {
    return { refused: this.refusedCount, inflightOperations: this.inflightCount };
  }

  /**
   * The bytes in flight that a new write competes with. For a write that returns values, this includes queued
   * responses, and its own expected response unless nothing else is in flight.
   */
  bytesAheadOf(operation: Operation): number {
    const bytes = this.inflightWriteBytes + this.inflightReturningWrites * this.expectedReturnedBytes;
    if (!returnsValues(operation)) return bytes;
    const bytesAhead = bytes + this.deps.outbox.waitingReturnedBytes;
    return bytesAhead === 0 ? 0 : bytesAhead + this.expectedReturnedBytes;
  }

  /** Counts an accepted operation, which may be a write, as in flight. */
  beginInflight({ operation }: PendingNodeOperation): void {
    this.inflightCount++;
    const bytes = writtenBytesOf(operation);
    if (bytes > 0) this.inflightWrites++;
    this.inflightWriteBytes += bytes;
    if (returnsValues(operation)) this.inflightReturningWrites++;
  }

  /** Stops counting the operation as in flight, without sending a response. */
  endInflight({ operation }: PendingNodeOperation): void {
    this.inflightCount--;
    const bytes = writtenBytesOf(operation);
    if (bytes > 0) this.inflightWrites--;
    this.inflightWriteBytes -= bytes;
    if (returnsValues(operation)) this.inflightReturningWrites--;
  }

  /** `shouldSendNow` means that the response has already waited in the queue of large responses, and is sent at once. */
  respond(pendingOp: PendingNodeOperation, result: OperationResult, shouldSendNow = false): void {
    this.endInflight(pendingOp);
    if (returnsValues(pendingOp.operation) && result.code === okCode)
      this.expectedReturnedBytes = Math.max(result.value.length, this.expectedReturnedBytes >> 1);
    const { outbox, operationMetrics, isMirror } = this.deps;
    operationMetrics.record(pendingOp, result);
    const isRead = result.servedLevel !== ConsistencyLevel.Default;
    if (isRead && isMirror?.(pendingOp.operation.bucketId) === true) markAsMirrored(result);
    if (shouldSendNow) {
      outbox.sendNow(pendingOp.replyTo, result);
      operationMetrics.flush();
    } else outbox.add(pendingOp.replyTo, result);
  }

  respondToAll(operations: readonly PendingNodeOperation[], resultFor: (requestId: number) => OperationResult): void {
    for (const pendingOp of operations) this.respond(pendingOp, resultFor(pendingOp.operation.requestId));
  }

  /** Responds that the operations did not and will not take effect, so that clients may retry at the group's leader. */
  respondNotLeader(operations: readonly PendingNodeOperation[], group: RaftGroup): void {
    this.respondToAll(operations, (id) => this.notLeaderResult(id, group.leaderNode, false));
  }

  /** Sends a read that a follower has accepted on to the leader, where it is counted and timed. */
  redirect(pendingOp: PendingNodeOperation, group: RaftGroup): void {
    this.endInflight(pendingOp);
    this.deps.outbox.add(
      pendingOp.replyTo,
      this.notLeaderResult(pendingOp.operation.requestId, group.leaderNode, false),
    );
  }

  /** Responds to an operation that was not accepted. */
  refuse(replyTo: ReplyTo, result: OperationResult): void {
    this.refusedCount++;
    this.deps.outbox.add(replyTo, result);
  }

  notLeaderResult(requestId: number, leader: NodeId | undefined, maybeHappened: boolean): OperationResult {
    const leaderHint = leader === this.deps.options.nodeId ? '' : (leader ?? '');
    return errorResult(requestId, 'NOT_LEADER', '', { leaderHint, maybeHappened });
  }

  /**
   * The result for data that is unreadable here. The client is redirected, unless no other replica can lead. Only the
   * leader knows that, so a replica that no longer leads always redirects.
   */
  unreadableResult(requestId: number, group: RaftGroup, reason: string): OperationResult {
    return group.hasHealthyReplacement || !group.raft.isLeader
      ? this.notLeaderResult(requestId, group.leaderNode, false)
      : errorResult(requestId, 'CORRUPT', reason);
  }

  /** The result for an operation on a replica that can apply no more entries. */
  stuckResult(requestId: number, group: RaftGroup): OperationResult {
    return this.unreadableResult(requestId, group, stuckMessage);
  }
}
