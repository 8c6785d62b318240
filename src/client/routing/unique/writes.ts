/**
 * Writes that add a value to a unique index. A shard refuses them as plain writes, so they run as transactions that
 * first look the value up.
 */

import { createHash } from 'node:crypto';
import {
  type BucketId,
  type Clock,
  emptyBytes,
  isRingraftError,
  RingraftError,
  type Runtime,
} from '../../../base/index.js';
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
} from '../../../protocol/wire/index.js';
import type { ResolvedTransaction } from '../../core/index.js';
import { conflictError, contentionBackoff } from '../../core/index.js';
import type { CallScope } from '../call-scope.js';
import type { MapSource } from '../cluster-map/map-source.js';
import type { OperationPipeline } from '../pipeline/operation-pipeline.js';
import type { PendingOperation } from '../pipeline/pending-operation.js';
import type { Coordinator } from '../transactions/coordinator.js';
import { isUniqueCheckMissingIn, TransactionExecution } from '../transactions/execution.js';
import type { RefusableTransaction } from '../transactions/recorded-refusals.js';
import type { RequestIdentity, SubmitOperation } from '../transactions/steps.js';
import {
  type CheckedTransaction,
  revisionEquals,
  setsValue,
  type UniqueCheckOptions,
  type UniqueChecks,
} from './checks.js';
import { NewValueForecast } from './forecast.js';

/**
 * The share of its timeout that a put may spend on a speculative check. A check needs every shard, while a put that
 * keeps its values needs only one.
 */
const speculativeCheckFraction = 1 / 4;
/** The limit for the speculative check of a transaction, for which the rest of its batch waits. */
const maxBatchCheckMs = 1000;

export type UniqueWritesDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly maps: MapSource;
  readonly uniqueChecks: UniqueChecks;
  readonly coordinator: Pick<Coordinator, 'run'>;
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
  /** The buckets in which the last speculative check of a transaction was wasted. */
  private readonly bucketsWithoutNewValues = new Set<BucketId>();

  constructor(private readonly deps: UniqueWritesDeps) {}

  /**
   * Runs, with uniqueness checks, a transaction that a shard has refused for lack of them. The shard has recorded that
   * refusal under `identity`, so this uses `nextIdentity`. The outcome always comes from the primary shard, never from
   * the current index contents, so a repeated request gets its first response.
   */
  async runWithUniqueChecks(
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    timeoutMs: number,
  ): Promise<TransactionStepResponse> {
    const { clock, random, maps, coordinator } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    let busyReason = 'other clients are writing the same unique values concurrently';
    const remainingMs = (): number => {
      const timeLeftMs = deadlineMs - clock.nowMs();
      if (timeLeftMs > 0) return timeLeftMs;
      throw new RingraftError('BUSY', `${busyReason}; nothing was changed. Retry, or raise the timeout`);
    };
    if (!this.knowsUniqueIndex(transaction)) await maps.fetch(remainingMs());
    for (const { bucketId } of this.indexedWrites(transaction)) this.bucketsWithoutNewValues.delete(bucketId);
    let currentIdentity = identity && nextIdentity(identity);
    // If the caller has required comparisons of its own, an Outdated response may be about one of those. Only the
    // caller can update them, so this loop does not retry it.
    const hasRequiredComparisons = transaction.comparisons.some(({ isNeeded }) => isNeeded);
    for (let retries = 0; ; retries++) {
      this.deps.checkHistory();
      transaction.execution.scope.throwIfCancelled();
      const checkedTransaction = await this.check(transaction, {
        timeoutMs: remainingMs(),
        mayBeStale: retries === 0 && !hasRequiredComparisons,
      });
      const response =
        checkedTransaction && (await coordinator.run(checkedTransaction, currentIdentity, remainingMs()));
      if (response === undefined || isUniqueCheckMissingIn(response)) {
        // The shards and the cached map disagree about the indexes. A shard records its refusal under the identity, so
        // the retry needs the next identity.
        busyReason = 'the unique indexes of the bucket are being changed';
        if (response !== undefined) currentIdentity &&= nextIdentity(currentIdentity);
        await maps.fetch(remainingMs());
      } else if (response.status !== TransactionStatus.Outdated || hasRequiredComparisons) return response;
      await transaction.execution.wait(contentionBackoff.fullJitterMs(random, retries));
    }
  }

  /**
   * Checks a transaction of a batch before its first attempt, because a refusal for lack of the check would stop all
   * that follow it. Returns undefined if nothing has happened, and the transaction must run in the usual way.
   */
  async runSpeculatively(
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    deadlineMs: number,
  ): Promise<TransactionStepResponse | undefined> {
    const { clock, uniqueChecks, coordinator } = this.deps;
    const writes = this.indexedWrites(transaction);
    // The check of an increment or append depends on its key's value, which earlier transactions are about to change.
    if (writes.some(({ kind }) => kind !== OperationKind.Put)) return undefined;
    if (writes.every(({ bucketId }) => this.bucketsWithoutNewValues.has(bucketId))) return undefined;
    const timeoutMs = Math.min(maxBatchCheckMs, speculativeCheckFraction * (deadlineMs - clock.nowMs()));
    const checkedTransaction = await uniqueChecks
      .withUniquenessChecks(transaction, { timeoutMs, mayBeStale: false })
      .catch(() => undefined);
    // An earlier transaction may yet free a value that is taken now.
    if (checkedTransaction?.thenRefusals?.length || checkedTransaction?.elseRefusals?.length) return undefined;
    if (checkedTransaction?.hasNewValues !== true) {
      for (const { bucketId } of writes) this.bucketsWithoutNewValues.add(bucketId);
      return undefined;
    }
    for (const { bucketId } of writes) this.bucketsWithoutNewValues.delete(bucketId);
    const response = await coordinator.run(checkedTransaction, identity, deadlineMs - clock.nowMs());
    return response.status === TransactionStatus.Outdated ? undefined : response;
  }

  private indexedWrites({ thenDo, elseDo }: ResolvedTransaction): readonly TransactionOperation[] {
    return [...thenDo, ...elseDo].filter(
      (write) => setsValue(write) && this.deps.uniqueChecks.rulesOf(write) !== undefined,
    );
  }

  /** Returns undefined if an index or a bucket of the cached map no longer exists. */
  private async check(
    transaction: RefusableTransaction,
    options: UniqueCheckOptions,
  ): Promise<CheckedTransaction | undefined> {
    try {
      return await this.deps.uniqueChecks.withUniquenessChecks(transaction, options);
    } catch (error) {
      if (isRingraftError(error, 'NOT_FOUND')) return undefined;
      throw error;
    }
  }

  private knowsUniqueIndex({ thenDo, elseDo }: ResolvedTransaction): boolean {
    return [...thenDo, ...elseDo].some((operation) => this.deps.uniqueChecks.rulesOf(operation) !== undefined);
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
    const identity = clientId.length === 0 ? undefined : { clientId, sequence };
    const transaction = { ...transactionOf(operation, this.deps.clock, scope), commit };
    const result = resultOf(
      await this.runWithUniqueChecks(transaction, identity, deadlineMs - this.deps.clock.nowMs()),
    );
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
    const { clock, coordinator } = this.deps;
    const remainingMs = (): number => deadlineMs - clock.nowMs();
    let response: TransactionStepResponse | undefined;
    try {
      response = await coordinator.run(checkedTransaction, undefined, remainingMs());
    } catch (error) {
      if (!isRingraftError(error) || error.happened !== 'no' || remainingMs() <= 0) throw error;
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

/**
 * The identity to continue with once a shard has recorded a refusal under this one. It is deterministic, so a repeated
 * request follows the same chain.
 */
function nextIdentity({ clientId, sequence }: RequestIdentity): RequestIdentity {
  const digest = createHash('sha256').update(clientId).update(` ${sequence}`).digest();
  return { clientId: digest.subarray(0, 8), sequence };
}
