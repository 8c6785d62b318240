/**
 * The retry loop of a transaction: plan, attempt, verdict. The *plan* is the transaction as shards get it, with assumptions
 * about its conditions (conditions.ts) and with its uniqueness checks (unique/planner.ts). The coordinator makes one
 * attempt of it, and the verdict says what must be planned again.
 *
 * Invariant: a result comes from the primary shard's record, never from what a plan has read. So a repeated request gets
 * its first response.
 */
import { assertNever, RingraftError, type Runtime } from '../../base/index.js';
import { contentionBackoff, isBucketGone, readOperation, type WriteCondition } from '../../protocol/calls/index.js';
import type { KeyName, TransactionStepResponse } from '../../protocol/wire/index.js';
import type { UniquePlanner } from '../unique/planner.js';
import { areSameConditions, type FailedCondition, failedConditions, withAssumedConditions } from './conditions.js';
import type { Contention, Coordinator } from './coordinator.js';
import { asNotHappened } from './prepare-phase.js';
import type { RefusableTransaction } from './recorded-refusals.js';
import type { RequestRecord } from './request-record.js';
import { returnsValues, type SubmitOperation } from './steps.js';
import type { Verdict } from './verdict.js';

export type TransactionLoopDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly submit: SubmitOperation;
  readonly coordinator: Coordinator;
  readonly uniquePlanner: UniquePlanner;
};

/**
 * Whether a plan has uniqueness checks. `speculative`: if it is likely to need them. `given`: the transaction came with its
 * checks, and the caller makes the next ones.
 */
type UniquenessMode = 'unchecked' | 'speculative' | 'checked' | 'given';

/** A request in the buckets that had its names at one moment. */
export type ResolvedRequest = {
  readonly deps: TransactionLoopDeps;
  readonly transaction: RefusableTransaction;
  readonly conditions: readonly WriteCondition[];
  readonly uniqueness: UniquenessMode;
  /** Undefined if the request is never repeated. */
  readonly record: RequestRecord | undefined;
  /** Resolves it again, if one of its buckets has been replaced. */
  readonly inNewBuckets?: () => Promise<ResolvedRequest | undefined>;
};

/** Why a transaction was still being planned at its deadline. */
const busyReasons = {
  conditions: 'the keys in the conditions kept changing until the timeout',
  values: 'other clients are writing the same unique values concurrently',
  indexes: 'the unique indexes of the bucket are being changed',
  claim: 'an earlier attempt of the request may still commit in a bucket that is being replaced',
} as const;

const hasRequiredComparisons = ({ comparisons }: RefusableTransaction): boolean =>
  comparisons.some(({ isNeeded }) => isNeeded);

export class TransactionLoop {
  private plan: RefusableTransaction | undefined;
  private uniqueness: UniquenessMode;
  private isFirstCheck = true;
  /** The conditions that the plan assumes not to hold. Undefined if their keys must be read first. */
  private assumedFailures: readonly FailedCondition[] | undefined;
  private contention: Contention;
  private retries = 0;
  private busyReason: keyof typeof busyReasons;

  constructor(
    private readonly request: ResolvedRequest,
    private readonly deadlineMs: number,
  ) {
    const { deps, transaction, conditions, uniqueness } = request;
    this.uniqueness = uniqueness;
    this.contention = deps.coordinator.newContention();
    this.busyReason = conditions.length > 0 ? 'conditions' : 'values';
    // A transaction that succeeds needs no reads. In a batch, a wrong assumption would delay all later members.
    this.assumedFailures = conditions.length > 0 && transaction.batchMember !== undefined ? undefined : [];
    const needsNoPlanning = conditions.length === 0 && (uniqueness === 'unchecked' || uniqueness === 'given');
    this.plan = needsNoPlanning ? transaction : undefined;
  }

  /** Resolves with the recorded outcome, or with `Outdated` if a required comparison of the caller's own has failed. */
  async run(): Promise<TransactionStepResponse> {
    try {
      for (;;) {
        const verdict = await this.planAndAttempt().catch(bucketGoneVerdictOf);
        if (verdict.type === 'decided') return verdict.response;
        if (verdict.type === 'lost') await this.backOff();
        else if (verdict.type !== 'outOfOrder') {
          const response = await this.discardPlan(verdict);
          if (response !== undefined) return response;
        }
      }
    } finally {
      this.contention.leaveQueue?.();
    }
  }

  private planAndAttempt(): Promise<Verdict> {
    const { plan, request } = this;
    // Hot path: most transactions need no asynchronous step before their attempt.
    return plan === undefined || request.record?.mustAskAnchor ? this.planThenAttempt() : this.attempt(plan);
  }

  private async planThenAttempt(): Promise<Verdict> {
    const { deps, transaction, record } = this.request;
    if (record?.mustAskAnchor) {
      const lookUp = deps.coordinator.recordLookUp(transaction.execution, returnsValues(transaction), this.deadlineMs);
      const response = await record.askAnchor(lookUp).catch((error: unknown) => Promise.reject(asNotHappened(error)));
      if (response !== undefined) return transaction.execution.recordResponse(response);
    }
    this.plan ??= await this.makePlan();
    return this.plan === undefined ? { type: 'indexGone' } : this.attempt(this.plan);
  }

  private attempt(plan: RefusableTransaction): Promise<Verdict> {
    const { deps, record } = this.request;
    return deps.coordinator.attempt(plan, record?.identityAtPrimary, this.contention, this.deadlineMs);
  }

  /** Returns undefined if an index or a bucket of the cached map no longer exists. */
  private async makePlan(): Promise<RefusableTransaction | undefined> {
    const { deps, transaction, conditions } = this.request;
    this.assumedFailures ??= await this.readConditions();
    const plan =
      conditions.length === 0 ? transaction : withAssumedConditions(transaction, conditions, this.assumedFailures);
    if (this.uniqueness === 'speculative') {
      const checkedPlan = await deps.uniquePlanner.checkSpeculatively(plan, this.deadlineMs);
      if (checkedPlan !== undefined) return checkedPlan;
      this.uniqueness = 'unchecked';
    }
    if (this.uniqueness !== 'checked') return plan;
    const isFirstCheck = this.isFirstCheck;
    this.isFirstCheck = false;
    if (isFirstCheck) await deps.uniquePlanner.onCheckDemanded(plan, this.remainingMs());
    const mayBeStale = isFirstCheck && !hasRequiredComparisons(plan);
    return deps.uniquePlanner.check(plan, { timeoutMs: this.remainingMs(), mayBeStale });
  }

  /** Decides what the next plan must do differently. Returns the final response instead if no plan can help. */
  private async discardPlan(
    verdict: Exclude<Verdict, { type: 'decided' | 'lost' | 'outOfOrder' }>,
  ): Promise<TransactionStepResponse | undefined> {
    const { deps, record, inNewBuckets } = this.request;
    this.plan = undefined;
    this.contention.leaveQueue?.();
    this.contention = deps.coordinator.newContention();
    switch (verdict.type) {
      case 'outdated':
        return (await this.readAgain()) ? undefined : verdict.response;
      case 'unchecked':
        if (this.uniqueness === 'given') return verdict.response;
        record?.advance();
        if (this.uniqueness === 'checked') await this.fetchIndexes();
        this.uniqueness = 'checked';
        return undefined;
      case 'indexGone':
        await this.fetchIndexes();
        return undefined;
      case 'claimed':
      case 'bucketGone': {
        const request = await inNewBuckets?.();
        if (request !== undefined) return new TransactionLoop(request, this.deadlineMs).run();
        if (verdict.type === 'bucketGone') throw verdict.error;
        record?.onClaimFound();
        await this.backOffFor('claim');
        return undefined;
      }
      default:
        return assertNever(verdict, 'verdict of a transaction');
    }
  }

  /** After `outdated`. Returns false if the failed comparison may be the caller's own, which only the caller can update. */
  private async readAgain(): Promise<boolean> {
    const { transaction, conditions } = this.request;
    if (this.uniqueness === 'speculative') {
      this.uniqueness = 'unchecked';
      return true;
    }
    if (conditions.length === 0) {
      if (this.uniqueness !== 'checked' || hasRequiredComparisons(transaction)) return false;
      await this.backOffFor('values');
      return true;
    }
    // The later members of a batch wait for this one.
    if (transaction.batchMember === undefined || this.retries++ > 0) await this.backOffFor('conditions');
    const { assumedFailures = [] } = this;
    this.assumedFailures = await this.readConditions();
    // With a receipt, the caller's comparisons are required too.
    return transaction.receipt === undefined || !areSameConditions(assumedFailures, this.assumedFailures);
  }

  private readConditions(): Promise<readonly FailedCondition[]> {
    const { deps, transaction, conditions } = this.request;
    const read = async ({ bucketId, key }: KeyName) =>
      deps.submit(
        readOperation(bucketId, key, { consistency: 'linearizable' }),
        this.remainingMs(),
        transaction.execution.preparationScope,
      );
    return failedConditions(conditions, read);
  }

  /** The shards and the cached map disagree about the indexes. */
  private async fetchIndexes(): Promise<void> {
    this.busyReason = 'indexes';
    await this.request.deps.uniquePlanner.fetchMap(this.remainingMs());
    await this.backOffFor('indexes');
  }

  /** Throws BUSY if no time is left afterwards. */
  private async backOffFor(reason: keyof typeof busyReasons): Promise<void> {
    this.busyReason = reason;
    await this.backOff();
    this.remainingMs();
  }

  private async backOff(): Promise<void> {
    const { deps, transaction } = this.request;
    const pauseMs = contentionBackoff.fullJitterMs(deps.random, this.retries++);
    await transaction.execution.wait(Math.min(this.deadlineMs - deps.clock.nowMs(), pauseMs));
  }

  /** Throws BUSY after the deadline. */
  private remainingMs(): number {
    const remainingMs = this.deadlineMs - this.request.deps.clock.nowMs();
    if (remainingMs > 0) return remainingMs;
    throw new RingraftError(
      'BUSY',
      `${busyReasons[this.busyReason]}; nothing was changed. Retry, or raise the timeout`,
    );
  }
}

function bucketGoneVerdictOf(error: unknown): Verdict {
  if (isBucketGone(error)) return { type: 'bucketGone', error };
  throw error;
}
