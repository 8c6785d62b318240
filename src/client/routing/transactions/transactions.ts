/** Implements `transact`: validates the request, resolves its buckets, runs the coordinator and builds the result. */
import {
  type Clock,
  checkedOptions,
  type Feature,
  pause,
  type Random,
  RingraftError,
  supports,
} from '../../../base/index.js';
import {
  type KeyName,
  levelOf,
  type MapBucket,
  scopeOfKeys,
  scopeText,
  type TransactionAnswer,
  type TransactionScope,
  TransactionStatus,
} from '../../../protocol/wire/index.js';
import type { TransactionOptions, TransactionRequest, TransactionResult } from '../../core/index.js';
import {
  type BucketOf,
  CallDeadline,
  checkTransaction,
  conditionsOf,
  contentionBackoff,
  digestsOf,
  identityOf,
  isGone,
  type KnownTransaction,
  keepsTtl,
  knownTransaction,
  namedKeys,
  readOperation,
  transactionOptions,
  transactionResultOf,
  type WriteCondition,
} from '../../core/index.js';
import type { BucketNames } from '../bucket-names.js';
import { type LevelWait, lacksLevel } from '../feature-gates.js';
import type { RoutingTable } from '../routing-table.js';
import { isUnlookedForIn } from '../unique/writes.js';
import type { BoundSteps } from './bound-steps.js';
import { assuming, type FailedCondition, failedConditions } from './conditions.js';
import type { RefusableTransaction } from './recorded-refusals.js';
import type { Scoped } from './recorded-scope.js';
import type { Identity } from './steps.js';

export type TransactionsParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly levels: LevelWait;
  readonly routes: RoutingTable;
  readonly buckets: BucketNames;
  /**
   * Returns the coordinator and the other components that run transactions. They are replaced after a rollback or a new
   * bootstrap of the cluster.
   */
  readonly steps: () => BoundSteps;
  readonly timeoutMs: number;
};

type FoundBuckets = ReadonlyMap<string, MapBucket>;
type Attempt = {
  readonly requestId: string | undefined;
  readonly timeoutMs: number;
  readonly maxJsonBytes: number;
  readonly scoped: Scoped & Pick<KnownTransaction, 'digests'>;
};

const scopeWaitMs = 500;

export class Transactions {
  constructor(private readonly parts: TransactionsParts) {}

  async run(
    bucket: string,
    request: TransactionRequest,
    options: TransactionOptions,
    maxJsonBytes: number,
    allowed: TransactionScope | undefined,
  ): Promise<TransactionResult> {
    const given = checkedOptions(options, transactionOptions);
    const { requestId } = given;
    const timeoutMs = given.timeoutMs ?? this.parts.timeoutMs;
    checkTransaction(request, requestId);
    const deadline = new CallDeadline(this.parts.clock, timeoutMs);
    if (!this.supports('transactions')) await this.untilKnown('for transactions', 'transactions', timeoutMs);
    if (!this.supports('keptTtls') && (request.do?.some(keepsTtl) || request.else?.some(keepsTtl))) {
      await this.untilKnown('for keepTtl', 'keptTtls', timeoutMs);
    }
    if (allowed !== undefined && allowed.length > 1 && !this.supports('scopedTransactions')) {
      // After a long wait the application would have resent its request, and could not tell that nothing has happened.
      const what = "for an application's transaction over several buckets";
      await this.untilKnown(what, 'scopedTransactions', Math.min(timeoutMs, scopeWaitMs));
    }
    const found = await this.findBuckets(bucket, request);
    const hasScope = found.size > 1 && requestId !== undefined && this.supports('scopedTransactions');
    // The attempts that share a receipt may name different keys, and have no results.
    const digests = requestId === undefined || request.receipt ? undefined : digestsOf({ bucket, request });
    const scoped = {
      ...(digests && this.supports('branchDigests') && { digests }),
      ...(hasScope && { scope: scopeText(scopeOfKeys(namedKeys(request, bucket))) }),
      ...(allowed && { allowed }),
    };
    const attempt = async (buckets: FoundBuckets): Promise<TransactionResult> => {
      for (const one of buckets.values()) this.parts.buckets.checkHistory(one);
      const bucketOf: BucketOf = (name = bucket) => buckets.get(name) as MapBucket;
      return transactionResultOf(
        await this.runIn(bucketOf, request, { requestId, timeoutMs, maxJsonBytes, scoped }).catch(deadline.rethrow),
        { bucket, request },
        digests,
      );
    };
    try {
      return await attempt(found);
    } catch (error) {
      if (!isGone(error) || !(await this.isAnyMadeAgain(found))) throw error;
      return attempt(await this.findBuckets(bucket, request));
    }
  }

  private async isAnyMadeAgain(found: FoundBuckets): Promise<boolean> {
    const { buckets } = this.parts;
    await buckets.renew();
    return [...found.values()].some((bucket) => !buckets.isSame(bucket, buckets.known(bucket.name) ?? bucket));
  }

  private async runIn(
    bucketOf: BucketOf,
    request: TransactionRequest,
    { requestId, timeoutMs, maxJsonBytes, scoped }: Attempt,
  ): Promise<TransactionAnswer> {
    const steps = this.parts.steps();
    const conditions = conditionsOf(request, bucketOf);
    // Required comparisons have the same feature level as unique indexes.
    if ((conditions.length > 0 || request.receipt !== undefined) && !this.supports('uniqueIndexes')) {
      await this.untilKnown('for conditions and receipts in transactions', 'uniqueIndexes', timeoutMs);
    }
    const limit = this.supports('jsonLimits') ? { maxJsonBytes } : {};
    const transaction = { ...knownTransaction(request, bucketOf), ...limit, ...scoped };
    const identity = requestId === undefined ? undefined : identityOf(requestId);
    return conditions.length === 0
      ? this.decide(steps, transaction, identity, timeoutMs)
      : this.decideWith(steps, conditions, transaction, identity, timeoutMs);
  }

  private async decide(
    { coordinator, unique }: BoundSteps,
    transaction: RefusableTransaction,
    identity: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const first = await coordinator.run(transaction, identity, timeoutMs);
    return isUnlookedForIn(first) ? unique.run(transaction, identity, deadlineMs - clock.nowMs()) : first;
  }

  /** The first round assumes that all conditions hold, so a transaction that succeeds needs no prior reads. */
  private async decideWith(
    steps: BoundSteps,
    conditions: readonly WriteCondition[],
    transaction: RefusableTransaction,
    identity: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock, random } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const leftMs = (): number => {
      const left = deadlineMs - clock.nowMs();
      if (left > 0) return left;
      throw new RingraftError('BUSY', 'the keys of the conditions change again and again; nothing was changed');
    };
    const read = async ({ bucketId, key }: KeyName) =>
      steps.submit(readOperation(bucketId, key, { consistency: 'linearizable' }), leftMs());
    for (let retries = 0, failed: readonly FailedCondition[] = []; ; retries++) {
      const answer = await this.decide(steps, assuming(transaction, conditions, failed), identity, leftMs());
      if (answer.status !== TransactionStatus.Outdated) return answer;
      const assumed = failed;
      await pause(clock, contentionBackoff.fullJitterMs(random, retries));
      failed = await failedConditions(conditions, read);
      // With a receipt, the caller's own comparisons are required too. If the assumptions about the conditions still
      // hold, one of the caller's comparisons has failed.
      if (transaction.receipt !== undefined && areSame(assumed, failed)) return answer;
    }
  }

  private supports(feature: Feature): boolean {
    return supports(levelOf(this.parts.routes.map), feature);
  }

  /** Waits briefly for the feature, and throws CONFIG if the cluster still does not support it. */
  private async untilKnown(what: string, feature: Feature, timeoutMs: number): Promise<void> {
    await this.parts.levels.until(feature, timeoutMs);
    if (!this.supports(feature)) throw lacksLevel(what, feature, levelOf(this.parts.routes.map));
  }

  private async findBuckets(bucket: string, request: TransactionRequest): Promise<FoundBuckets> {
    const { buckets } = this.parts;
    const found = new Map<string, MapBucket>();
    for (const parts of [request.if, request.do, request.else, request.receipt && [request.receipt]]) {
      for (const { bucket: name = bucket } of parts ?? []) {
        if (found.has(name)) continue;
        // The client refuses a transaction on a leaderless bucket itself, so no node would report that the bucket was
        // recreated with another mode.
        if (buckets.known(name)?.merging !== undefined) await buckets.renew();
        const known = buckets.known(name) ?? (await buckets.find(name));
        if (known.merging !== undefined) {
          throw new RingraftError('BAD_REQUEST', `bucket ${name} is leaderless: it has no transactions`);
        }
        found.set(name, known);
      }
    }
    return found;
  }
}

const areSame = (some: readonly FailedCondition[], others: readonly FailedCondition[]): boolean =>
  some.length === others.length && some.every(({ place }, at) => place === others[at]?.place);
