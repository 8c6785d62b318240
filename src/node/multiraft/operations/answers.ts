/**
 * Answers to operations, and how many are still owed.
 *
 * Invariant: an operation that was accepted is answered once, or is one of two copies of which the other is; until then it is in flight.
 */
import type { NodeId } from '../../../base/index.js';
import type { ReplyTo } from '../../../protocol/transport/index.js';
import { isLeaseKind, isReadKind, type Operation, type OperationResult, okCode } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import type { PendingOperation } from '../groups/pending.js';
import type { ResultOutbox } from './result-outbox.js';
import { errorResult } from './results.js';
import type { TimedOperations } from './timed-operations.js';

const stuckMessage =
  'the shard cannot go on: a write needs a value that cannot be read on this node, and no other has it';

/** What a write that returns values counts as before the node has answered one: the default of `maxValueBytes`. */
const firstReturnedBytes = 512 * 1024;

/** A getdel, or a transaction that may read. Its response is remembered on disk, under a client id of its own. */
const returnsValues = ({ maxOldValueBytes, clientId }: Operation): boolean =>
  maxOldValueBytes > 0 && clientId.length > 0;

export const writtenBytesOf = ({ kind, key, value, expectedValue }: Operation): number =>
  isReadKind(kind) || isLeaseKind(kind) ? 0 : key.length + value.length + expectedValue.length;

export type AnswersParts = {
  readonly outbox: ResultOutbox;
  readonly options: Pick<HostOptions, 'nodeId'>;
  readonly times: Pick<TimedOperations, 'note' | 'flush'>;
};

export class Answers {
  /** Operations accepted and not yet answered. */
  inflight = 0;
  /** Of the requests of the writes among them. */
  private writtenBytes = 0;
  /** The writes among them that return values. */
  private returning = 0;
  /** The expected size of the response to such a write. It rises at once with a larger response, and halves with each small one. */
  private returnedBytes = firstReturnedBytes;
  /** Operations that were not accepted. */
  private refused = 0;

  constructor(private readonly parts: AnswersParts) {}

  get counters(): Readonly<Record<string, number>> {
    return { refused: this.refused, inflightOperations: this.inflight };
  }

  /**
   * The bytes in flight that a further write competes with. For a write that returns values they include those not sent yet, and its own
   * unless nothing else is in flight.
   */
  bytesAheadOf(operation: Operation): number {
    const bytes = this.writtenBytes + this.returning * this.returnedBytes;
    if (!returnsValues(operation)) return bytes;
    const ahead = bytes + this.parts.outbox.waitingReturnedBytes;
    return ahead === 0 ? 0 : ahead + this.returnedBytes;
  }

  /** An operation was accepted, which may be a write. */
  begin({ operation }: PendingOperation): void {
    this.inflight++;
    this.writtenBytes += writtenBytesOf(operation);
    if (returnsValues(operation)) this.returning++;
  }

  /** It is in flight no more, with or without an answer of its own. */
  end({ operation }: PendingOperation): void {
    this.inflight--;
    this.writtenBytes -= writtenBytesOf(operation);
    if (returnsValues(operation)) this.returning--;
  }

  /** `isInTurn`: it waited for its turn to be sent, and goes at once. */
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

  /** They will not take effect, and whoever leads the group may be asked. */
  answerNotLeader(operations: readonly PendingOperation[], group: Group): void {
    this.answerAll(operations, (id) => this.notLeader(id, group.leaderNode, false));
  }

  /** To an operation that was not accepted. */
  refuse(replyTo: ReplyTo, result: OperationResult): void {
    this.refused++;
    this.parts.outbox.add(replyTo, result);
  }

  notLeader(requestId: number, leader: NodeId | undefined, maybeHappened: boolean): OperationResult {
    const leaderHint = leader === this.parts.options.nodeId ? '' : (leader ?? '');
    return errorResult(requestId, 'NOT_LEADER', '', { leaderHint, maybeHappened });
  }

  /** Another replica has what cannot be read here, unless there is none that can lead. Who leads no more does not know that. */
  unreadable(requestId: number, group: Group, why: string): OperationResult {
    return group.hasStandIn || !group.raft.isLeader
      ? this.notLeader(requestId, group.leaderNode, false)
      : errorResult(requestId, 'CORRUPT', why);
  }

  /** The replica applies nothing more. */
  stuck(requestId: number, group: Group): OperationResult {
    return this.unreadable(requestId, group, stuckMessage);
  }
}
