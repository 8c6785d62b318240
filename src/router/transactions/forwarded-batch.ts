/**
 * Decides where a node stops in a batch of transactions that came in one request. The others fail with BUSY, and the
 * client sends them again.
 *
 * Invariants:
 * 1. No transaction commits after one whose outcome is not stored. A resent request would run that one again, out of
 *    order.
 * 2. An outcome does not wait long for the response, so a client does not resend a batch that makes progress.
 */
import { type Clock, RingraftError, type Timer } from '../../base/index.js';
import type { TransactionBatchMember } from './transaction-batch.js';

/** After this time, only the attempts that have begun are completed. */
const timeSliceMs = 200;
/** The maximum time from the first outcome to the response. */
const maxResponseDelayMs = 500;

const stoppedBeforeMessage =
  'the earlier transactions of the batch failed or took too long; send this one again, or raise the timeout';
const stoppedDuringMessage =
  'the node stopped waiting for this transaction of the batch, which may still commit; send it again with the same request id';

export class ForwardedBatch {
  private readonly members: TransactionBatchMember[] = [];
  private readonly startedMs: number;
  private openCount = 0;
  private responseDueMs = Number.POSITIVE_INFINITY;
  private timer: Timer | undefined;
  private isStopping = false;

  constructor(private readonly clock: Clock) {
    this.startedMs = clock.nowMs();
  }

  /** Returns the function to call when the member has ended. */
  add(member: TransactionBatchMember): (isOutcomeStored: boolean) => void {
    const nextIndex = this.members.push(member);
    this.openCount++;
    return (isOutcomeStored) => {
      if (--this.openCount === 0) this.timer?.cancel();
      else if (!this.isStopping) this.onEnded(member, nextIndex, isOutcomeStored);
    };
  }

  private onEnded({ call }: TransactionBatchMember, nextIndex: number, isOutcomeStored: boolean): void {
    const nowMs = this.clock.nowMs();
    const responseDueMs = Math.min(nowMs + maxResponseDelayMs, call.deadlineMs);
    if (responseDueMs < this.responseDueMs) {
      this.responseDueMs = responseDueMs;
      this.timer?.cancel();
      this.timer = this.clock.after(Math.max(0, responseDueMs - nowMs), () => this.failMembersFrom(0));
    }
    if (!isOutcomeStored || (nowMs - this.startedMs >= timeSliceMs && this.members[nextIndex]?.phase === 'planned'))
      this.failMembersFrom(nextIndex);
  }

  private failMembersFrom(firstIndex: number): void {
    const errors = {
      no: new RingraftError('BUSY', stoppedBeforeMessage),
      unknown: new RingraftError('BUSY', stoppedDuringMessage, { happened: 'unknown' }),
    };
    this.isStopping = true;
    for (const { call, phase } of this.members.slice(firstIndex)) {
      if (phase !== 'ended') call.fail(errors[call.transportHandle?.cancel() ?? 'no']);
    }
    this.isStopping = false;
  }
}
