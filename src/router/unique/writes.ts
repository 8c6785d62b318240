/**
 * Writes that add a value to a unique index. A shard refuses them as plain writes, so they run as transactions that
 * first look the value up.
 */

import { type Clock, emptyBytes, isRingraftError, RingraftError } from '../../base/index.js';
import { conflictError } from '../../protocol/calls/index.js';
import {
  Branch,
  blankResult,
  ComparedPart,
  ConditionKind,
  copyWriteFlags,
  errorCodeOf,
  keyIdOf,
  type Operation,
  OperationKind,
  type OperationOutcome,
  type OperationResult,
  refusalMessage,
  type StepComparison,
  type TransactionOperation,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../protocol/wire/index.js';
import type { CallScope } from '../call-scope.js';
import type { OperationPipeline } from '../pipeline/operation-pipeline.js';
import type { PendingOperation } from '../pipeline/pending-operation.js';
import { TransactionExecution } from '../transactions/execution.js';
import { type RefusableTransaction, throwIfRefused } from '../transactions/recorded-refusals.js';
import { RequestRecord } from '../transactions/request-record.js';
import type { SubmitOperation } from '../transactions/steps.js';
import { type ResolvedRequest, TransactionLoop, type TransactionLoopDeps } from '../transactions/transaction-loop.js';
import { type CheckedTransaction, revisionEquals, type UniqueChecks } from './checks.js';
import { NewValueForecast } from './forecast.js';
import { speculativeCheckFraction } from './planner.js';

export type UniqueWritesDeps = TransactionLoopDeps & {
  readonly uniqueChecks: UniqueChecks;
  /** Throws once the client learns that the cluster was rolled back or bootstrapped again. */
  readonly checkHistory: () => void;
  readonly checkOpen: () => void;
};

/** Whether a shard refused the write because it has not had a uniqueness check. */
export const isUniqueCheckMissing = (error: unknown): error is RingraftError =>
  isRingraftError(error, 'NOT_UNIQUE') && error.fields.index === undefined;

type SubmittingPipeline = Pick<OperationPipeline, 'submit'>;

export class UniqueWrites {
  private readonly newValueForecast = new NewValueForecast();
  /** The puts in a speculative check, by bucket and key. */
  private readonly putsInSpeculativeCheck = new Map<string, PendingOperation>();

  constructor(private readonly deps: UniqueWritesDeps) {}

  private async run(
    request: Pick<ResolvedRequest, 'transaction' | 'uniqueness' | 'record'>,
    deadlineMs: number,
  ): Promise<TransactionStepResponse> {
    return throwIfRefused(await new TransactionLoop({ deps: this.deps, conditions: [], ...request }, deadlineMs).run());
  }

  /** Runs a refused put, increment or append as a transaction with a uniqueness check. */
  async write(
    operation: Operation,
    deadlineMs: number,
    commit?: SubmitOperation,
    scope?: CallScope,
  ): Promise<OperationResult> {
    const { kind, bucketId, lease, clientId, sequence } = operation;
    if (lease !== undefined) {
      const message = 'a key attached to a lease cannot add a value to a unique index; put it without the lease';
      throw new RingraftError('BAD_REQUEST', message);
    }
    const record = clientId.length === 0 ? undefined : new RequestRecord({ clientId, sequence });
    // The shard has recorded its refusal under the write's own identity.
    record?.advance();
    const transaction = { ...transactionOf(operation, this.deps.clock, scope), commit };
    const result = resultOf(await this.run({ transaction, uniqueness: 'checked', record }, deadlineMs));
    if (kind === OperationKind.Put) this.newValueForecast.recordNewValue(bucketId);
    return result;
  }

  /** Hot path: every single-key operation of a client passes through here. */
  submit(pending: PendingOperation, pipeline: SubmittingPipeline): void {
    if (this.putsInSpeculativeCheck.size > 0) this.sendEarlierPut(keyIdOf(pending.operation), pipeline);
    if (this.expectsRefusal(pending.operation)) void this.sendSpeculatively(pending, pipeline);
    else pipeline.submit(pending);
  }

  /**
   * A put in a speculative check may turn out to be a plain put, and the next operation on its key must not overtake
   * it.
   */
  private sendEarlierPut(name: string, pipeline: SubmittingPipeline): void {
    const earlierPut = this.putsInSpeculativeCheck.get(name);
    if (earlierPut === undefined) return;
    this.putsInSpeculativeCheck.delete(name);
    pipeline.submit(earlierPut);
  }

  /**
   * Whether a write should use `sendSpeculatively`. A write with a request id never does: its shard must see it first, because
   * every client starts there to find the first response for that id.
   */
  private expectsRefusal(operation: Operation): boolean {
    if (this.newValueForecast.isEmpty || operation.kind !== OperationKind.Put || operation.stamp !== undefined)
      return false;
    const { bucketId, clientId, lease, trace } = operation;
    return (
      this.newValueForecast.recordPut(bucketId) && clientId.length === 0 && lease === undefined && trace === undefined
    );
  }

  /**
   * Checks a put speculatively, and runs it without waiting for its shard's refusal if it adds a new value. Any other
   * put goes to the pipeline. Never rejects.
   */
  private async sendSpeculatively(pending: PendingOperation, pipeline: SubmittingPipeline): Promise<void> {
    const { operation, deadlineMs } = pending;
    const name = keyIdOf(operation);
    this.putsInSpeculativeCheck.set(name, pending);
    const options = { timeoutMs: speculativeCheckFraction * (deadlineMs - this.deps.clock.nowMs()), mayBeStale: true };
    const transaction = transactionOf(operation, this.deps.clock, pending.sink.scope);
    // The speculative check changes nothing, so its error is ignored. If the put needs a check, the shard refuses it,
    // and the regular check reports a lasting failure.
    const checkedTransaction = await this.deps.uniqueChecks
      .withUniquenessChecks(transaction, options)
      .catch(() => undefined);
    if (checkedTransaction?.hasNewValues !== true) this.newValueForecast.recordMiss(operation.bucketId);
    if (this.putsInSpeculativeCheck.get(name) !== pending) return;
    this.putsInSpeculativeCheck.delete(name);
    try {
      const result =
        checkedTransaction?.hasNewValues === true
          ? await this.writeSpeculatively(checkedTransaction, deadlineMs)
          : undefined;
      if (result !== undefined) return pending.sink.succeed(pending, result);
      this.deps.checkOpen();
      this.deps.checkHistory();
      pipeline.submit(pending);
    } catch (error) {
      pending.sink.fail(pending, error as RingraftError);
    }
  }

  /** Returns undefined if nothing has happened. */
  private async writeSpeculatively(
    checkedTransaction: CheckedTransaction,
    deadlineMs: number,
  ): Promise<OperationResult | undefined> {
    let response: TransactionStepResponse | undefined;
    try {
      response = await this.run(
        { transaction: checkedTransaction, uniqueness: 'given', record: undefined },
        deadlineMs,
      );
    } catch (error) {
      if (!isRingraftError(error) || error.happened !== 'no' || this.deps.clock.nowMs() >= deadlineMs) throw error;
    }
    if (response?.status === TransactionStatus.Done) return resultOf(response);
    if (response?.status !== TransactionStatus.Outdated)
      this.newValueForecast.recordMiss(checkedTransaction.primaryKey.bucketId);
    return undefined;
  }
}

const readPosition = 1;

function transactionOf(operation: Operation, clock: Clock, scope: CallScope | undefined): RefusableTransaction {
  const { kind, bucketId, key, value, ttlMs, writer, callSequence } = operation;
  const execution = new TransactionExecution(clock, scope, (step) => {
    if (callSequence !== undefined) step.callSequence = callSequence;
    if (writer !== undefined) step.writer = writer;
  });
  const write: TransactionOperation = { kind, bucketId, key, value, ttlMs, place: 0, maxValueBytes: 0, maxVersions: 0 };
  const comparisons = comparisonsOfCondition(operation);
  const read = { ...write, kind: OperationKind.Get, value: emptyBytes, ttlMs: 0, place: readPosition };
  const thenDo = [copyWriteFlags(operation, write)];
  return {
    comparisons,
    thenDo,
    elseDo: comparisons.length === 0 ? [] : [read],
    primaryKey: { bucketId, key },
    execution,
  };
}

/** Converts the transaction's response into the result or error of the plain write. */
function resultOf({ status, branch, outcomes }: TransactionStepResponse): OperationResult {
  if (status === TransactionStatus.Impossible) {
    const [{ code }] = outcomes as readonly [OperationOutcome];
    const refusal = errorCodeOf(code) ?? 'BAD_REQUEST';
    throw new RingraftError(refusal, `nothing was written: ${refusalMessage(code) ?? refusal}`);
  }
  // Skip the outcomes of the writes to the unique values' gate keys.
  const { revision = 0, number = 0 } = outcomes.find(({ place }) => place <= readPosition) ?? {};
  if (branch !== Branch.Then) throw conflictError(revision);
  return { ...blankResult(), found: true, revision, number };
}

function comparisonsOfCondition(operation: Operation): readonly StepComparison[] {
  const { condition, expectedRevision, expectedValue } = operation;
  if (condition === ConditionKind.None) return [];
  if (condition === ConditionKind.LastRevision)
    return [{ ...revisionEquals(operation, expectedRevision), part: ComparedPart.LastRevision }];
  if (condition !== ConditionKind.Value) return [revisionEquals(operation, expectedRevision)];
  return [{ ...revisionEquals(operation, 0), part: ComparedPart.Value, value: expectedValue }];
}
