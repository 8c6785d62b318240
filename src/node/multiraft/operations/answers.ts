/**
 * Sends the responses to operations, and counts the operations and bytes in flight.
 *
 * Invariant: an accepted operation is answered exactly once, or it is a duplicate of one that is. It is in flight until
 * then.
 */
import type { NodeId } from '../../../base/index.js';
import type { ReplyTo } from '../../../protocol/transport/index.js';
import {
  isLeaseKind,
  isReadKind,
  type Operation,
  type OperationResult,
  okCode,
  usualValueBytes,
} from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import type { PendingOperation } from '../groups/pending.js';
import type { ResultOutbox } from './result-outbox.js';
import { errorResult } from './results.js';

const stuckMessage =
  'the shard is blocked: a write needs a value that is corrupt on this node, and no other replica can take over; start the other nodes, or repair this one';

/**
 * The assumed response size of a write that returns values, until one has been answered.
 */
const firstReturnedBytes = usualValueBytes;

/** Matches a getdel, or a transaction that may read. Its response is stored on disk under its own client id. */
const returnsValues = ({ maxOldValueBytes, clientId }: Operation): boolean =>
  maxOldValueBytes > 0 && clientId.length > 0;

export const writtenBytesOf = ({ kind, key, value, expectedValue }: Operation): number =>
  isReadKind(kind) || isLeaseKind(kind) ? 0 : key.length + value.length + expectedValue.length;

export type AnswersParts = {
  readonly outbox: ResultOutbox;
  readonly options: Pick<HostOptions, 'nodeId'>;
  /** See `TimedOperations`. */
  readonly times: { note(pending: PendingOperation, result: OperationResult): void; flush(): void };
};

export class Answers {
  /** Operations accepted and not yet answered. */
  inflight = 0;
  /** The writes among them. */
  inflightWrites = 0;
  /** The request bytes of the writes in flight. */
  private writtenBytes = 0;
  /** The number of writes in flight that return values. */
  private returning = 0;
  /**
   * The expected response size of a write that returns values. It rises at once with a larger response, and halves with
   * each small one.
   */
  private returnedBytes = firstReturnedBytes;
  /** The number of operations that were not accepted. */
  private refused = 0;

  constructor(private readonly parts: AnswersParts) {}

  get counters(): Readonly<Record<string, number>> {
    return { refused: this.refused, inflightOperations: this.inflight };
  }

  /**
   * The bytes in flight that a new write competes with. For a write that returns values, this includes queued
   * responses, and its own expected response unless nothing else is in flight.
   */
  bytesAheadOf(operation: Operation): number {
    const bytes = this.writtenBytes + this.returning * this.returnedBytes;
    if (!returnsValues(operation)) return bytes;
    const ahead = bytes + this.parts.outbox.waitingReturnedBytes;
    return ahead === 0 ? 0 : ahead + this.returnedBytes;
  }

  /** Counts an accepted operation, which may be a write, as in flight. */
  begin({ operation }: PendingOperation): void {
    this.inflight++;
    const bytes = writtenBytesOf(operation);
    if (bytes > 0) this.inflightWrites++;
    this.writtenBytes += bytes;
    if (returnsValues(operation)) this.returning++;
  }

  /** Stops counting the operation as in flight, without sending a response. */
  end({ operation }: PendingOperation): void {
    this.inflight--;
    const bytes = writtenBytesOf(operation);
    if (bytes > 0) this.inflightWrites--;
    this.writtenBytes -= bytes;
    if (returnsValues(operation)) this.returning--;
  }

  /** `isInTurn` means that the response has already waited in the queue of large responses, and is sent at once. */
  answer(pending: PendingOperation, result: OperationResult, isInTurn = false): void {
    this.end(pending);
    if (returnsValues(pending.operation) && result.code === okCode)
      this.returnedBytes = Math.max(result.value.length, this.returnedBytes >> 1);
    const { outbox, times } = this.parts;
    times.note(pending, result);
    if (isInTurn) {
      outbox.sendNow(pending.replyTo, result);
      times.flush();
    } else outbox.add(pending.replyTo, result);
  }

  answerAll(operations: readonly PendingOperation[], result: (requestId: number) => OperationResult): void {
    for (const pending of operations) this.answer(pending, result(pending.operation.requestId));
  }

  /** Responds that the operations did not and will not take effect, so that clients may retry at the group's leader. */
  answerNotLeader(operations: readonly PendingOperation[], group: Group): void {
    this.answerAll(operations, (id) => this.notLeader(id, group.leaderNode, false));
  }

  /** Sends a read that a follower has accepted on to the leader, where it is counted and timed. */
  redirect(pending: PendingOperation, group: Group): void {
    this.end(pending);
    this.parts.outbox.add(pending.replyTo, this.notLeader(pending.operation.requestId, group.leaderNode, false));
  }

  /** Responds to an operation that was not accepted. */
  refuse(replyTo: ReplyTo, result: OperationResult): void {
    this.refused++;
    this.parts.outbox.add(replyTo, result);
  }

  notLeader(requestId: number, leader: NodeId | undefined, maybeHappened: boolean): OperationResult {
    const leaderHint = leader === this.parts.options.nodeId ? '' : (leader ?? '');
    return errorResult(requestId, 'NOT_LEADER', '', { leaderHint, maybeHappened });
  }

  /**
   * The result for data that is unreadable here. The client is redirected, unless no other replica can lead. Only the
   * leader knows that, so a replica that no longer leads always redirects.
   */
  unreadable(requestId: number, group: Group, why: string): OperationResult {
    return group.hasStandIn || !group.raft.isLeader
      ? this.notLeader(requestId, group.leaderNode, false)
      : errorResult(requestId, 'CORRUPT', why);
  }

  /** The result for an operation on a replica that can apply no more entries. */
  stuck(requestId: number, group: Group): OperationResult {
    return this.unreadable(requestId, group, stuckMessage);
  }
}
