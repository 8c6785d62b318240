/** Implements `transact`: resolves the request's buckets, runs the coordinator and builds the result. */

import {
  concatLists,
  distinctItems,
  type Feature,
  RingraftError,
  type Runtime,
  supports,
} from '../../../base/index.js';
import { type OptionValues, type RequestOptionName, writeFlagOptions } from '../../../protocol/operations/index.js';
import {
  featureLevelOf,
  formatScope,
  type KeyName,
  type MapBucket,
  OperationKind,
  scopeOfKeys,
  TransactionStatus,
  type TransactionStepResponse,
} from '../../../protocol/wire/index.js';
import type { TransactionCall, TransactionResult } from '../../core/index.js';
import {
  type BucketResolver,
  CallDeadline,
  conditionsOf,
  contentionBackoff,
  digestsOf,
  isBucketGone,
  readOperation,
  referencedKeys,
  resolveTransaction,
  sessionOfRequestId,
  transactionResultOf,
  type WriteCondition,
} from '../../core/index.js';
import type { CallOrdering } from '../call-order.js';
import { type BucketNames, minMapRefetchAgeMs } from '../cluster-map/bucket-names.js';
import { featureLevelError, type LevelWait } from '../cluster-map/feature-gates.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import { newClientId } from '../pipeline/sequence-window.js';
import type { TransactionComponents } from './components.js';
import { type FailedCondition, failedConditions, withAssumedConditions } from './conditions.js';
import { isUniqueCheckMissingIn, type TransactionExecution } from './execution.js';
import type { RefusableTransaction } from './recorded-refusals.js';
import type { RequestIdentity } from './steps.js';
import type { TransactionBatchMember } from './transaction-batch.js';

export type TransactionRunnerDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly featureLevelWait: LevelWait;
  readonly routes: RoutingTable;
  readonly buckets: BucketNames;
  /**
   * Returns the coordinator and the other components that run transactions. They are replaced after a rollback or a new
   * bootstrap of the cluster.
   */
  readonly components: () => TransactionComponents;
  readonly callOrdering: CallOrdering;
};

type BucketsByName = ReadonlyMap<string, MapBucket>;
type TransactionRunContext = Pick<RefusableTransaction, 'scope' | 'digests' | 'execution' | 'batchMember'>;

const scopeFeatureWaitMs = 500;

const usesFlag = (request: TransactionCall['request'], name: RequestOptionName): boolean =>
  [...(request.do ?? []), ...(request.else ?? [])].some((operation: OptionValues) => operation[name] === true);

const writesOf = ({ thenDo, elseDo }: RefusableTransaction): readonly KeyName[] =>
  concatLists(thenDo, elseDo).filter(({ kind }) => kind !== OperationKind.Get);

export class TransactionRunner {
  constructor(private readonly deps: TransactionRunnerDeps) {}

  async run(
    call: TransactionCall,
    execution: TransactionExecution,
    batchMember: TransactionBatchMember | undefined,
  ): Promise<TransactionResult> {
    const { bucket, request, allowedScope } = call;
    const { requestId } = call.options;
    const deadline = new CallDeadline(this.deps.clock, call.timeoutMs, call.deadlineMs - call.timeoutMs);
    const timeoutMs = deadline.remainingMs();
    if (!this.supports('transactions')) await this.requireFeature('for transactions', 'transactions', timeoutMs);
    for (const { name, feature } of writeFlagOptions) {
      if (!this.supports(feature) && usesFlag(request, name))
        await this.requireFeature(`for ${name}`, feature, timeoutMs);
    }
    if (allowedScope !== undefined && allowedScope.length > 1 && !this.supports('scopedTransactions')) {
      // After a long wait the application would have resent its request, and could not tell that nothing has happened.
      const purpose = "for an application's transaction over several buckets";
      await this.requireFeature(purpose, 'scopedTransactions', Math.min(timeoutMs, scopeFeatureWaitMs));
    }
    const bucketsByName = await this.resolveBucketsInTime(call, execution, deadline);
    const hasScope = bucketsByName.size > 1 && requestId !== undefined && this.supports('scopedTransactions');
    // The attempts that share a receipt may name different keys, and have no results.
    const digests = requestId === undefined || request.receipt ? undefined : digestsOf(call);
    const context = {
      execution,
      batchMember,
      digests: this.supports('branchDigests') ? digests : undefined,
      scope: hasScope ? formatScope(scopeOfKeys(referencedKeys(request, bucket))) : undefined,
    };
    try {
      return transactionResultOf(await this.runInBuckets(bucketsByName, call, context), call, digests);
    } catch (error) {
      if (!isBucketGone(error) || !(await this.isAnyBucketRecreated(bucketsByName, deadline)))
        return deadline.rethrowWithCallTimeout(error);
      const refreshedBuckets = await this.resolveBucketsInTime(call, execution, deadline);
      return transactionResultOf(
        await this.runInBuckets(refreshedBuckets, call, context).catch(deadline.rethrowWithCallTimeout),
        call,
        digests,
      );
    }
  }

  private async isAnyBucketRecreated(bucketsByName: BucketsByName, deadline: CallDeadline): Promise<boolean> {
    const { buckets } = this.deps;
    await buckets.confirm(deadline.remainingMs);
    return [...bucketsByName.values()].some((bucket) => !buckets.isSame(bucket, buckets.known(bucket.name) ?? bucket));
  }

  private async runInBuckets(
    bucketsByName: BucketsByName,
    call: TransactionCall,
    context: TransactionRunContext,
  ): Promise<TransactionStepResponse> {
    const { request, allowedScope } = call;
    const { execution, batchMember, digests, scope } = context;
    for (const mapBucket of bucketsByName.values()) this.deps.buckets.checkHistory(mapBucket);
    const resolveBucket: BucketResolver = (name = call.bucket) => bucketsByName.get(name) as MapBucket;
    const remainingMs = (): number => call.deadlineMs - this.deps.clock.nowMs();
    const components = this.deps.components();
    const conditions = conditionsOf(request, resolveBucket);
    // Required comparisons have the same feature level as unique indexes.
    if ((conditions.length > 0 || request.receipt !== undefined) && !this.supports('uniqueIndexes')) {
      await this.requireFeature('for conditions and receipts in transactions', 'uniqueIndexes', remainingMs());
    }
    const maxJsonBytes = this.supports('jsonLimits') ? call.maxJsonBytes : 0;
    const { comparisons, thenDo, elseDo, primaryKey, receipt } = resolveTransaction(request, resolveBucket);
    // Hot path: spreads are measurably slower here.
    const transaction = {
      comparisons,
      thenDo,
      elseDo,
      primaryKey,
      receipt,
      maxJsonBytes,
      digests,
      scope,
      allowed: allowedScope,
      execution,
      batchMember,
    };
    if (batchMember !== undefined) batchMember.writtenKeys = writesOf(transaction);
    else if (call.needsFence)
      await this.deps.callOrdering.fence(
        writesOf(transaction),
        call,
        Math.max(1, remainingMs()),
        execution.preparationScope,
      );
    const { requestId } = call.options;
    const identity = requestId === undefined ? batchMember && this.newIdentity() : sessionOfRequestId(requestId);
    return conditions.length === 0
      ? this.runWithUniqueChecks(components, transaction, identity, remainingMs())
      : this.runWithConditions(components, conditions, transaction, identity, remainingMs());
  }

  private newIdentity(): RequestIdentity {
    return { clientId: Buffer.from(newClientId(this.deps.random), 'latin1'), sequence: 1 };
  }

  private async runWithUniqueChecks(
    { coordinator, uniqueWrites }: TransactionComponents,
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    timeoutMs: number,
  ): Promise<TransactionStepResponse> {
    const { clock } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const speculativeResponse =
      transaction.batchMember && (await uniqueWrites.runSpeculatively(transaction, identity, deadlineMs));
    const firstResponse =
      speculativeResponse ?? (await coordinator.run(transaction, identity, deadlineMs - clock.nowMs()));
    return isUniqueCheckMissingIn(firstResponse)
      ? uniqueWrites.runWithUniqueChecks(transaction, identity, deadlineMs - clock.nowMs())
      : firstResponse;
  }

  /**
   * The first round assumes that all conditions hold, so a transaction that succeeds needs no prior reads. In a batch
   * the keys are read first, because a wrong assumption would delay all later members.
   */
  private async runWithConditions(
    components: TransactionComponents,
    conditions: readonly WriteCondition[],
    transaction: RefusableTransaction,
    identity: RequestIdentity | undefined,
    timeoutMs: number,
  ): Promise<TransactionStepResponse> {
    const { clock, random } = this.deps;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const remainingMs = (): number => {
      const timeLeftMs = deadlineMs - clock.nowMs();
      if (timeLeftMs > 0) return timeLeftMs;
      throw new RingraftError(
        'BUSY',
        'the keys in the conditions kept changing until the timeout; nothing was changed. Retry, or raise the timeout',
      );
    };
    const { execution, batchMember } = transaction;
    const read = async ({ bucketId, key }: KeyName) =>
      components.submit(
        readOperation(bucketId, key, { consistency: 'linearizable' }),
        remainingMs(),
        execution.preparationScope,
      );
    let failures = batchMember === undefined ? [] : await failedConditions(conditions, read);
    for (let retries = 0; ; retries++) {
      const response = await this.runWithUniqueChecks(
        components,
        withAssumedConditions(transaction, conditions, failures),
        identity,
        remainingMs(),
      );
      if (response.status !== TransactionStatus.Outdated) return response;
      const assumedFailures = failures;
      if (batchMember === undefined || retries > 0)
        await execution.wait(contentionBackoff.fullJitterMs(random, retries));
      failures = await failedConditions(conditions, read);
      // With a receipt, the caller's own comparisons are required too. If the assumptions about the conditions still
      // hold, one of the caller's comparisons has failed.
      if (transaction.receipt !== undefined && areSameConditions(assumedFailures, failures)) return response;
    }
  }

  private supports(feature: Feature): boolean {
    return supports(featureLevelOf(this.deps.routes.map), feature);
  }

  /** Waits briefly for the feature, and throws CONFIG if the cluster still does not support it. */
  private async requireFeature(purpose: string, feature: Feature, timeoutMs: number): Promise<void> {
    await this.deps.featureLevelWait.until(feature, timeoutMs);
    if (!this.supports(feature)) throw featureLevelError(purpose, feature, featureLevelOf(this.deps.routes.map));
  }

  /** A call with little time still waits for one fresh map, so that it learns whether a bucket exists. */
  private resolveBucketsInTime(
    call: TransactionCall,
    execution: TransactionExecution,
    deadline: CallDeadline,
  ): BucketsByName | Promise<BucketsByName> {
    const { buckets, clock } = this.deps;
    const names = bucketNamesOf(call);
    const onlyBucket = names.length === 1 ? buckets.known(names[0] as string) : undefined;
    if (onlyBucket !== undefined && onlyBucket.merging === undefined)
      return new Map<string, MapBucket>().set(names[0] as string, onlyBucket);
    const bucketsByName = this.findBuckets(names, deadline);
    if (names.every((name) => buckets.known(name) !== undefined)) return bucketsByName;
    return execution
      .waitFor(bucketsByName, Math.max(4 * minMapRefetchAgeMs, call.deadlineMs - clock.nowMs()))
      .then((isInTime) => {
        if (isInTime) return bucketsByName;
        throw new RingraftError('UNREACHABLE', `no node sent the cluster map within ${Math.round(call.timeoutMs)} ms`);
      });
  }

  private async findBuckets(names: readonly string[], deadline: CallDeadline): Promise<BucketsByName> {
    const { buckets } = this.deps;
    const bucketsByName = new Map<string, MapBucket>();
    for (const name of names) {
      // The client refuses a transaction on a leaderless bucket itself, so no node would report that the bucket was
      // recreated with another mode.
      if (buckets.known(name)?.merging !== undefined) await buckets.confirm(deadline.remainingMs);
      const mapBucket = buckets.known(name) ?? (await buckets.find(name));
      if (mapBucket.merging !== undefined) {
        throw new RingraftError(
          'BAD_REQUEST',
          `bucket ${name} is leaderless, and leaderless buckets do not support transactions`,
        );
      }
      bucketsByName.set(name, mapBucket);
    }
    return bucketsByName;
  }
}

function bucketNamesOf({ bucket, request }: TransactionCall): readonly string[] {
  const operations = concatLists(request.do ?? [], request.else ?? []);
  const parts = concatLists(concatLists(request.if ?? [], operations), request.receipt ? [request.receipt] : []);
  return distinctItems(
    parts.map((part) => part.bucket ?? bucket),
    Object.is,
    String,
  );
}

const areSameConditions = (
  leftConditions: readonly FailedCondition[],
  rightConditions: readonly FailedCondition[],
): boolean =>
  leftConditions.length === rightConditions.length &&
  leftConditions.every(({ place }, index) => place === rightConditions[index]?.place);
