/** Implements `transact`: resolves the request's buckets, runs the coordinator and builds the result. */
import { type Clock, type Feature, type Random, RingraftError, supports } from '../../../base/index.js';
import {
  type KeyName,
  levelOf,
  type MapBucket,
  OperationKind,
  scopeOfKeys,
  scopeText,
  type TransactionAnswer,
  TransactionStatus,
} from '../../../protocol/wire/index.js';
import type { TransactionCall, TransactionResult } from '../../core/index.js';
import {
  type BucketOf,
  CallDeadline,
  conditionsOf,
  contentionBackoff,
  digestsOf,
  identityOf,
  isGone,
  keepsTtl,
  knownTransaction,
  namedKeys,
  readOperation,
  transactionResultOf,
  type WriteCondition,
} from '../../core/index.js';
import { type BucketNames, mapFreshMs } from '../bucket-names.js';
import type { CallOrdering } from '../call-order.js';
import { newClientId } from '../client-id.js';
import { type LevelWait, lacksLevel } from '../feature-gates.js';
import type { RoutingTable } from '../routing-table.js';
import type { BoundSteps } from './bound-steps.js';
import { assuming, type FailedCondition, failedConditions } from './conditions.js';
import { type Execution, isUnlookedForIn } from './execution.js';
import type { RefusableTransaction } from './recorded-refusals.js';
import type { Identity } from './steps.js';
import type { BatchMember } from './transaction-batch.js';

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
  readonly order: CallOrdering;
};

type FoundBuckets = ReadonlyMap<string, MapBucket>;
type Context = Pick<RefusableTransaction, 'scope' | 'digests' | 'execution' | 'member'>;

const scopeWaitMs = 500;

export class Transactions {
  constructor(private readonly parts: TransactionsParts) {}

  async run(call: TransactionCall, execution: Execution, member: BatchMember | undefined): Promise<TransactionResult> {
    const { bucket, request, allowed } = call;
    const { requestId } = call.options;
    const deadline = new CallDeadline(this.parts.clock, call.timeoutMs, call.deadlineMs - call.timeoutMs);
    const timeoutMs = deadline.leftMs();
    if (!this.supports('transactions')) await this.untilKnown('for transactions', 'transactions', timeoutMs);
    if (!this.supports('keptTtls') && (request.do?.some(keepsTtl) || request.else?.some(keepsTtl))) {
      await this.untilKnown('for keepTtl', 'keptTtls', timeoutMs);
    }
    if (allowed !== undefined && allowed.length > 1 && !this.supports('scopedTransactions')) {
      // After a long wait the application would have resent its request, and could not tell that nothing has happened.
      const what = "for an application's transaction over several buckets";
      await this.untilKnown(what, 'scopedTransactions', Math.min(timeoutMs, scopeWaitMs));
    }
    const found = await this.bucketsInTime(call, execution);
    const hasScope = found.size > 1 && requestId !== undefined && this.supports('scopedTransactions');
    // The attempts that share a receipt may name different keys, and have no results.
    const digests = requestId === undefined || request.receipt ? undefined : digestsOf(call);
    const context = {
      execution,
      member,
      digests: this.supports('branchDigests') ? digests : undefined,
      scope: hasScope ? scopeText(scopeOfKeys(namedKeys(request, bucket))) : undefined,
    };
    try {
      return transactionResultOf(await this.runIn(found, call, context), call, digests);
    } catch (error) {
      if (!isGone(error) || !(await this.isAnyMadeAgain(found))) return deadline.rethrow(error);
      const renewed = await this.bucketsInTime(call, execution);
      return transactionResultOf(await this.runIn(renewed, call, context).catch(deadline.rethrow), call, digests);
    }
  }

  private async isAnyMadeAgain(found: FoundBuckets): Promise<boolean> {
    const { buckets } = this.parts;
    await buckets.renew();
    return [...found.values()].some((bucket) => !buckets.isSame(bucket, buckets.known(bucket.name) ?? bucket));
  }

  private async runIn(found: FoundBuckets, call: TransactionCall, context: Context): Promise<TransactionAnswer> {
    const { request, allowed } = call;
    const { execution, member, digests, scope } = context;
    for (const one of found.values()) this.parts.buckets.checkHistory(one);
    const bucketOf: BucketOf = (name = call.bucket) => found.get(name) as MapBucket;
    const leftMs = (): number => call.deadlineMs - this.parts.clock.nowMs();
    const steps = this.parts.steps();
    const conditions = conditionsOf(request, bucketOf);
    // Required comparisons have the same feature level as unique indexes.
    if ((conditions.length > 0 || request.receipt !== undefined) && !this.supports('uniqueIndexes')) {
      await this.untilKnown('for conditions and receipts in transactions', 'uniqueIndexes', leftMs());
    }
    const maxJsonBytes = this.supports('jsonLimits') ? call.maxJsonBytes : 0;
    const { comparisons, thenDo, elseDo, home, receipt } = knownTransaction(request, bucketOf);
    // Hot path: spreads are measurably slower here.
    const transaction = {
      comparisons,
      thenDo,
      elseDo,
      home,
      receipt,
      maxJsonBytes,
      digests,
      scope,
      allowed,
      execution,
      member,
    };
    const written = thenDo.concat(elseDo).filter(({ kind }) => kind !== OperationKind.Get);
    if (member !== undefined) member.written = written;
    else if (call.needsFence) await this.parts.order.fence(written, call, Math.max(1, leftMs()), execution.preparation);
    const { requestId } = call.options;
    const identity = requestId === undefined ? member && this.newIdentity() : identityOf(requestId);
    return conditions.length === 0
      ? this.decide(steps, transaction, identity, leftMs())
      : this.decideWith(steps, conditions, transaction, identity, leftMs());
  }

  private newIdentity(): Identity {
    return { clientId: Buffer.from(newClientId(this.parts.random), 'latin1'), sequence: 1 };
  }

  private async decide(
    { coordinator, unique }: BoundSteps,
    transaction: RefusableTransaction,
    identity: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    const ahead = transaction.member && (await unique.runAhead(transaction, identity, deadlineMs));
    const first = ahead ?? (await coordinator.run(transaction, identity, deadlineMs - clock.nowMs()));
    return isUnlookedForIn(first) ? unique.run(transaction, identity, deadlineMs - clock.nowMs()) : first;
  }

  /**
   * The first round assumes that all conditions hold, so a transaction that succeeds needs no prior reads. In a batch
   * the keys are read first, because a wrong assumption would delay all later members.
   */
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
      throw new RingraftError(
        'BUSY',
        'the keys in the conditions kept changing until the timeout; nothing was changed. Retry, or raise the timeout',
      );
    };
    const { execution, member } = transaction;
    const read = async ({ bucketId, key }: KeyName) =>
      steps.submit(readOperation(bucketId, key, { consistency: 'linearizable' }), leftMs(), execution.preparation);
    let failed = member === undefined ? [] : await failedConditions(conditions, read);
    for (let retries = 0; ; retries++) {
      const answer = await this.decide(steps, assuming(transaction, conditions, failed), identity, leftMs());
      if (answer.status !== TransactionStatus.Outdated) return answer;
      const assumed = failed;
      if (member === undefined || retries > 0) await execution.wait(contentionBackoff.fullJitterMs(random, retries));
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

  /** A call with little time still waits for one fresh map, so that it learns whether a bucket exists. */
  private bucketsInTime(call: TransactionCall, execution: Execution): Promise<FoundBuckets> {
    const { buckets, clock } = this.parts;
    const names = bucketNamesIn(call);
    const found = this.findBuckets(names);
    if (names.every((name) => buckets.known(name) !== undefined)) return found;
    return execution.waitFor(found, Math.max(4 * mapFreshMs, call.deadlineMs - clock.nowMs())).then((isInTime) => {
      if (isInTime) return found;
      throw new RingraftError('UNREACHABLE', `no node sent the cluster map within ${Math.round(call.timeoutMs)} ms`);
    });
  }

  private async findBuckets(names: readonly string[]): Promise<FoundBuckets> {
    const { buckets } = this.parts;
    const found = new Map<string, MapBucket>();
    for (const name of names) {
      // The client refuses a transaction on a leaderless bucket itself, so no node would report that the bucket was
      // recreated with another mode.
      if (buckets.known(name)?.merging !== undefined) await buckets.renew();
      const known = buckets.known(name) ?? (await buckets.find(name));
      if (known.merging !== undefined) {
        throw new RingraftError(
          'BAD_REQUEST',
          `bucket ${name} is leaderless, and leaderless buckets do not support transactions`,
        );
      }
      found.set(name, known);
    }
    return found;
  }
}

function bucketNamesIn({ bucket, request }: TransactionCall): string[] {
  const names = new Set<string>();
  for (const parts of [request.if, request.do, request.else, request.receipt && [request.receipt]]) {
    for (const part of parts ?? []) names.add(part.bucket ?? bucket);
  }
  return [...names];
}

const areSame = (some: readonly FailedCondition[], others: readonly FailedCondition[]): boolean =>
  some.length === others.length && some.every(({ place }, at) => place === others[at]?.place);
