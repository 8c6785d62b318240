/**
 * Writes that add a value to a unique index. A shard refuses them as plain writes, so they run as transactions that
 * first look the value up.
 */
import {
  type BucketId,
  type Clock,
  emptyBytes,
  isRingraftError,
  type Random,
  RingraftError,
} from '../../../base/index.js';
import {
  Branch,
  blankResult,
  ComparedPart,
  type Comparison,
  ConditionKind,
  codeOf,
  nameOf,
  type Operation,
  OperationKind,
  type OperationOutcome,
  type OperationResult,
  refusalWords,
  type TransactionAnswer,
  type TransactionOperation,
  TransactionStatus,
} from '../../../protocol/wire/index.js';
import type { KnownTransaction } from '../../core/index.js';
import { contentionBackoff } from '../../core/index.js';
import type { CallScope } from '../call-scope.js';
import type { MapSource } from '../map-source.js';
import { conflictAt } from '../operation-errors.js';
import type { OperationPipeline } from '../operation-pipeline.js';
import type { PendingOperation } from '../pending-operation.js';
import type { Coordinator } from '../transactions/coordinator.js';
import { Execution, isUnlookedForIn } from '../transactions/execution.js';
import type { RefusableTransaction } from '../transactions/recorded-refusals.js';
import type { Identity, Submit } from '../transactions/steps.js';
import { type CheckedTransaction, type CheckOptions, isValued, revisionIs, type UniqueChecks } from './checks.js';
import { NewValueForecast } from './forecast.js';
import { nextIdentity } from './identity.js';

/**
 * The share of its timeout that a put may spend on a speculative check. A check needs every shard, while a put that
 * keeps its values needs only one.
 */
const aheadPart = 1 / 4;
/** The limit for the speculative check of a transaction, for which the rest of its batch waits. */
const maxBatchCheckMs = 1000;

export type UniqueWritesParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly maps: MapSource;
  readonly checks: UniqueChecks;
  readonly coordinator: Pick<Coordinator, 'run'>;
  /** Throws once the client learns that the cluster was rolled back or bootstrapped again. */
  readonly checkHistory: () => void;
  readonly checkOpen: () => void;
};

/** Whether a shard refused the write because it has not had a uniqueness check. */
export const isUnlookedFor = (error: unknown): error is RingraftError =>
  isRingraftError(error, 'NOT_UNIQUE') && error.fields.index === undefined;

type Pipeline = Pick<OperationPipeline, 'submit'>;

export class UniqueWrites {
  private readonly forecast = new NewValueForecast();
  /** The puts in a speculative check, by bucket and key. */
  private readonly checking = new Map<string, PendingOperation>();
  /** The buckets in which the last speculative check of a transaction was wasted. */
  private readonly withoutNewValues = new Set<BucketId>();

  constructor(private readonly parts: UniqueWritesParts) {}

  /**
   * Runs, with uniqueness checks, a transaction that a shard has refused for lack of them. The shard has recorded that
   * refusal under `identity`, so this uses `nextIdentity`. The outcome always comes from the primary shard, never from
   * the current index contents, so a repeated request gets its first response.
   */
  async run(
    asked: RefusableTransaction,
    identity: Identity | undefined,
    timeoutMs: number,
  ): Promise<TransactionAnswer> {
    const { clock, random, maps, coordinator } = this.parts;
    const deadlineMs = clock.nowMs() + timeoutMs;
    let obstacle = 'other clients are writing the same unique values concurrently';
    const leftMs = (): number => {
      const left = deadlineMs - clock.nowMs();
      if (left > 0) return left;
      throw new RingraftError('BUSY', `${obstacle}; nothing was changed. Retry, or raise the timeout`);
    };
    if (!this.knowsUniqueIndex(asked)) await maps.fetch(leftMs());
    for (const { bucketId } of this.indexedWrites(asked)) this.withoutNewValues.delete(bucketId);
    let name = identity && nextIdentity(identity);
    // If the caller has required comparisons of its own, an Outdated response may be about one of those. Only the
    // caller can update them, so this loop does not retry it.
    const hasNeeds = asked.comparisons.some(({ isNeeded }) => isNeeded);
    for (let retries = 0; ; retries++) {
      this.parts.checkHistory();
      asked.execution.scope.check();
      const checked = await this.check(asked, { timeoutMs: leftMs(), mayBeStale: retries === 0 && !hasNeeds });
      const answer = checked && (await coordinator.run(checked, name, leftMs()));
      if (answer === undefined || isUnlookedForIn(answer)) {
        // The shards and the cached map disagree about the indexes. A shard records its refusal under the identity, so
        // the retry needs the next identity.
        obstacle = 'the unique indexes of the bucket are being changed';
        if (answer !== undefined) name &&= nextIdentity(name);
        await maps.fetch(leftMs());
      } else if (answer.status !== TransactionStatus.Outdated || hasNeeds) return answer;
      await asked.execution.wait(contentionBackoff.fullJitterMs(random, retries));
    }
  }

  /**
   * Checks a transaction of a batch before its first attempt, because a refusal for lack of the check would stop all
   * that follow it. Returns undefined if nothing has happened, and the transaction must run in the usual way.
   */
  async runAhead(
    asked: RefusableTransaction,
    identity: Identity | undefined,
    deadlineMs: number,
  ): Promise<TransactionAnswer | undefined> {
    const { clock, checks, coordinator } = this.parts;
    const writes = this.indexedWrites(asked);
    // The check of an increment or append depends on its key's value, which earlier transactions are about to change.
    if (writes.some(({ kind }) => kind !== OperationKind.Put)) return undefined;
    if (writes.every(({ bucketId }) => this.withoutNewValues.has(bucketId))) return undefined;
    const timeoutMs = Math.min(maxBatchCheckMs, aheadPart * (deadlineMs - clock.nowMs()));
    const checked = await checks.check(asked, { timeoutMs, mayBeStale: false }).catch(() => undefined);
    // An earlier transaction may yet free a value that is taken now.
    if (checked?.thenRefusals?.length || checked?.elseRefusals?.length) return undefined;
    if (checked?.hasNewValues !== true) {
      for (const { bucketId } of writes) this.withoutNewValues.add(bucketId);
      return undefined;
    }
    for (const { bucketId } of writes) this.withoutNewValues.delete(bucketId);
    const answer = await coordinator.run(checked, identity, deadlineMs - clock.nowMs());
    return answer.status === TransactionStatus.Outdated ? undefined : answer;
  }

  private indexedWrites({ thenDo, elseDo }: KnownTransaction): readonly TransactionOperation[] {
    return [...thenDo, ...elseDo].filter((write) => isValued(write) && this.parts.checks.rulesOf(write) !== undefined);
  }

  /** Returns undefined if an index or a bucket of the cached map no longer exists. */
  private async check(asked: RefusableTransaction, options: CheckOptions): Promise<CheckedTransaction | undefined> {
    try {
      return await this.parts.checks.check(asked, options);
    } catch (error) {
      if (isRingraftError(error, 'NOT_FOUND')) return undefined;
      throw error;
    }
  }

  private knowsUniqueIndex({ thenDo, elseDo }: KnownTransaction): boolean {
    return [...thenDo, ...elseDo].some((name) => this.parts.checks.rulesOf(name) !== undefined);
  }

  /** Runs a refused put, increment or append as a transaction with a uniqueness check. */
  async write(operation: Operation, deadlineMs: number, commit?: Submit, scope?: CallScope): Promise<OperationResult> {
    const { kind, bucketId, lease, clientId, sequence } = operation;
    if (lease !== undefined) {
      const message = 'a key attached to a lease cannot add a value to a unique index; put it without the lease';
      throw new RingraftError('BAD_REQUEST', message);
    }
    const identity = clientId.length === 0 ? undefined : { clientId, sequence };
    const transaction = { ...transactionOf(operation, this.parts.clock, scope), commit };
    const result = resultOf(await this.run(transaction, identity, deadlineMs - this.parts.clock.nowMs()));
    if (kind === OperationKind.Put) this.forecast.noteNewValue(bucketId);
    return result;
  }

  /** Hot path: every single-key operation of a client passes through here. */
  submit(pending: PendingOperation, pipeline: Pipeline): void {
    if (this.checking.size > 0) this.sendEarlierPut(nameOf(pending.operation), pipeline);
    if (this.expectsRefusal(pending.operation)) void this.sendAhead(pending, pipeline);
    else pipeline.submit(pending);
  }

  /**
   * A put in a speculative check may turn out to be a plain put, and the next operation on its key must not overtake
   * it.
   */
  private sendEarlierPut(name: string, pipeline: Pipeline): void {
    const earlier = this.checking.get(name);
    if (earlier === undefined) return;
    this.checking.delete(name);
    pipeline.submit(earlier);
  }

  /**
   * Whether a write should use `sendAhead`. A write with a request id never does: its shard must see it first, because
   * every client starts there to find the first response for that id.
   */
  private expectsRefusal(operation: Operation): boolean {
    if (this.forecast.isEmpty || operation.kind !== OperationKind.Put || operation.stamp !== undefined) return false;
    const { bucketId, clientId, lease, trace } = operation;
    return this.forecast.notePut(bucketId) && clientId.length === 0 && lease === undefined && trace === undefined;
  }

  /**
   * Checks a put speculatively, and runs it without waiting for its shard's refusal if it adds a new value. Any other
   * put goes to the pipeline. Never rejects.
   */
  private async sendAhead(pending: PendingOperation, pipeline: Pipeline): Promise<void> {
    const { operation, deadlineMs } = pending;
    const name = nameOf(operation);
    this.checking.set(name, pending);
    const options = { timeoutMs: aheadPart * (deadlineMs - this.parts.clock.nowMs()), mayBeStale: true };
    const transaction = transactionOf(operation, this.parts.clock, pending.sink.scope);
    // The speculative check changes nothing, so its error is ignored. If the put needs a check, the shard refuses it,
    // and the regular check reports a lasting failure.
    const checked = await this.parts.checks.check(transaction, options).catch(() => undefined);
    if (checked?.hasNewValues !== true) this.forecast.noteMiss(operation.bucketId);
    if (this.checking.get(name) !== pending) return;
    this.checking.delete(name);
    try {
      const result = checked?.hasNewValues === true ? await this.writeAhead(checked, deadlineMs) : undefined;
      if (result !== undefined) return pending.sink.succeed(pending, result);
      this.parts.checkOpen();
      this.parts.checkHistory();
      pipeline.submit(pending);
    } catch (error) {
      pending.sink.fail(pending, error as RingraftError);
    }
  }

  /** Returns undefined if nothing has happened. */
  private async writeAhead(checked: CheckedTransaction, deadlineMs: number): Promise<OperationResult | undefined> {
    const { clock, coordinator } = this.parts;
    const leftMs = (): number => deadlineMs - clock.nowMs();
    let answer: TransactionAnswer | undefined;
    try {
      answer = await coordinator.run(checked, undefined, leftMs());
    } catch (error) {
      if (!isRingraftError(error) || error.happened !== 'no' || leftMs() <= 0) throw error;
    }
    if (answer?.status === TransactionStatus.Done) return resultOf(answer);
    if (answer?.status !== TransactionStatus.Outdated) this.forecast.noteMiss(checked.home.bucketId);
    return undefined;
  }
}

const readPlace = 1;

function transactionOf(operation: Operation, clock: Clock, scope: CallScope | undefined): RefusableTransaction {
  const { kind, bucketId, key, value, ttlMs, writer, callSequence } = operation;
  const execution = new Execution(clock, scope, (step) => {
    if (callSequence !== undefined) step.callSequence = callSequence;
    if (writer !== undefined) step.writer = writer;
  });
  const write: TransactionOperation = { kind, bucketId, key, value, ttlMs, place: 0, maxValueBytes: 0, maxVersions: 0 };
  const comparisons = conditionOf(operation);
  const read = { ...write, kind: OperationKind.Get, value: emptyBytes, ttlMs: 0, place: readPlace };
  const thenDo = [operation.keepsTtl === true ? { ...write, keepsTtl: true } : write];
  return { comparisons, thenDo, elseDo: comparisons.length === 0 ? [] : [read], home: { bucketId, key }, execution };
}

/** Converts the transaction's response into the result or error of the plain write. */
function resultOf({ status, branch, outcomes }: TransactionAnswer): OperationResult {
  if (status === TransactionStatus.Impossible) {
    const [{ code }] = outcomes as readonly [OperationOutcome];
    const refusal = codeOf(code) ?? 'BAD_REQUEST';
    throw new RingraftError(refusal, `nothing was written: ${refusalWords(code) ?? refusal}`);
  }
  // Skip the outcomes of the writes to the unique values' gate keys.
  const { revision = 0, number = 0 } = outcomes.find(({ place }) => place <= readPlace) ?? {};
  if (branch !== Branch.Then) throw conflictAt(revision);
  return { ...blankResult(), found: true, revision, number };
}

function conditionOf(operation: Operation): readonly Comparison[] {
  const { condition, expectedRevision, expectedValue } = operation;
  if (condition === ConditionKind.None) return [];
  if (condition === ConditionKind.LastRevision)
    return [{ ...revisionIs(operation, expectedRevision), part: ComparedPart.LastRevision }];
  if (condition !== ConditionKind.Value) return [revisionIs(operation, expectedRevision)];
  return [{ ...revisionIs(operation, 0), part: ComparedPart.Value, value: expectedValue }];
}
