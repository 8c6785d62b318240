/**
 * The way from a client's methods to its scheduler. It refuses calls once the client is closing, and holds back those of
 * large bulk groups.
 */
import { RingraftError } from '../../base/index.js';
import { type BulkOutcomes, type Call, type CallSink, KeyCall, writesAnyKey } from '../../protocol/calls/index.js';
import { disconnectedError, type FailFast } from './fail-fast.js';
import { BulkBacklog, BulkBacklogs, maxSubmittedInBulk } from './scheduler/bulk-backlog.js';
import type { CallScheduler } from './scheduler/scheduler.js';

export type Scheduler = Pick<
  CallScheduler,
  'submit' | 'repeatedWrites' | 'enableFailFast' | 'failWaitingCalls' | 'waitForUnsentWrites' | 'close'
>;

const isLeaseCall = (call: Call): boolean => call instanceof KeyCall && call.method.isOfLease;

const closedError = (): RingraftError => new RingraftError('CLOSED', 'the client is closed');

export class CallIntake implements CallSink {
  private readonly bulkBacklogs = new BulkBacklogs(
    (call) => this.scheduler.submit(call),
    (call, error) => this.failUnsubmitted(call, error),
  );
  private isClosing = false;
  private failFast: FailFast | undefined;

  constructor(readonly scheduler: Scheduler) {}

  submit(call: Call): void {
    if (this.isClosing && !isLeaseCall(call)) this.failUnsubmitted(call, closedError());
    else if (this.bulkBacklogs.activeBacklogs.size > 0) this.bulkBacklogs.submit(call);
    else this.scheduler.submit(call);
  }

  /** A backlog to take the calls of a bulk group, unless the group is small enough to be submitted at once. */
  backlogFor<T>(outcomes: BulkOutcomes<T>, count: number): BulkBacklog | undefined {
    return count > maxSubmittedInBulk ? new BulkBacklog(this.bulkBacklogs, outcomes, count) : undefined;
  }

  /** Called once the backlog has all its calls. */
  start(backlog: BulkBacklog): void {
    if (this.failFast?.isDisconnected) this.failFast.refuse((error) => backlog.fail(error));
    else backlog.start();
  }

  beginClose(): void {
    this.isClosing = true;
    for (const backlog of this.bulkBacklogs.activeBacklogs) backlog.fail(closedError());
    this.scheduler.failWaitingCalls((call) => !writesAnyKey(call) && !isLeaseCall(call));
  }

  enableFailFast(failFast: FailFast): void {
    this.failFast = failFast;
    this.scheduler.enableFailFast(failFast);
    failFast.addListener(() => {
      for (const backlog of this.bulkBacklogs.activeBacklogs) backlog.fail(disconnectedError('no'));
    });
  }

  /** Throws CLOSED after `beginClose`. */
  checkOpen(): void {
    if (this.isClosing) throw closedError();
  }

  private failUnsubmitted(call: Call, error: Error): void {
    call.fail(this.scheduler.repeatedWrites.withUncertainOutcome(call.idempotencyKey, error));
  }
}
