/**
 * The participant side of two-phase commit: applies the steps of transactions to a shard (docs/internals/protocol.md,
 * "Transactions"). The primary shard (`home`) of a transaction records its decision.
 *
 * Invariants:
 * 1. A step first plans all its changes, and then makes all of them or none.
 * 2. The primary shard never commits an attempt that it was asked to abort. It remembers such attempts for longer than
 *    a message can be in flight.
 * 3. A request with an id is decided by at most one attempt. The entry that decides it also records the outcome under
 *    that id.
 * 4. A locked key is changed only by the `Finish` step of the attempt that locked it.
 */
import { areBytesEqual, assert, assertNever, emptyBytes, supports } from '../../../base/index.js';
import {
  Branch,
  codeNumber,
  encodeTransactionResponse,
  gatesBucketId,
  isCopyOperation,
  type KeyName,
  type KeyPlan,
  keysOfStep,
  type LogCommand,
  type OperationOutcome,
  okCode,
  type StepComparison,
  StepKind,
  someKeyMatches,
  type TransactionOperation,
  TransactionStatus,
  type TransactionStep,
  type TransactionStepResponse,
} from '../../../protocol/wire/index.js';
import { spansShardsOutcome, spansSplitShards } from '../commands/after-split.js';
import { droppedBucketOutcome, refusedOutcome } from '../commands/effect.js';
import { planDependsOnOldValue } from '../commands/prefetch.js';
import type { KeyWriter } from '../commands/writers/key-writer.js';
import { followsRule } from '../formats/entry-rules.js';
import { abortedAttemptKey, planOf } from '../records/transaction-records.js';
import { lockedOutcome, type Outcome, wrongShardOutcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { comparisonHolds } from './comparisons.js';
import { fitsAsJson } from './json-bytes.js';
import { applyMirrorOperation, continuesMirroredRevisions } from './mirror-operations.js';
import {
  applyPlan,
  type BranchPlan,
  expiryOrInfinity,
  liveValueOf,
  type PreviousValueReader,
  planBranch,
} from './plans.js';

const tooLargeCode = codeNumber('TOO_LARGE');
/** How long aborted attempts are remembered. Coordinators give up much sooner (`maxAttemptMs`). */
const abortRetentionMs = 7_200_000;
/** An upper bound for any revision, because a response is measured before its revisions are known. */
const maxRevision = 2 ** 48;
const noOutcomes: readonly OperationOutcome[] = [];
const doneOutcome: Outcome = { code: okCode, revision: 0, found: true };

/** The remembered outcomes of requests, which are shared by all attempts of a request. */
type RequestOutcomeStore = {
  recallDecision(command: LogCommand, step: TransactionStep): Outcome | undefined;
  rememberDecision(command: LogCommand, step: TransactionStep, outcome: Outcome): void;
};

/** A step, with everything needed to apply it. */
export type StepContext = {
  readonly shard: ShardState;
  readonly command: LogCommand;
  readonly step: TransactionStep;
  readonly previousValueOf: PreviousValueReader;
  readonly deduplicator: RequestOutcomeStore | undefined;
};

export class TransactionParticipant {
  constructor(
    private readonly writer: KeyWriter,
    private readonly pipeline: WritePipeline,
  ) {}

  apply(context: StepContext): Outcome {
    const { kind } = context.step;
    switch (kind) {
      case StepKind.Transact:
        return this.transact(context);
      case StepKind.Prepare:
        return this.prepare(context);
      case StepKind.Decide:
        return this.decide(context);
      case StepKind.Abort:
        return this.abort(context);
      case StepKind.Finish:
        return this.applyDecisionAndUnlock(context);
      case StepKind.Forget:
        return this.forgetDecisions(context);
      default:
        return assertNever(kind, 'step of a transaction');
    }
  }

  private transact(context: StepContext): Outcome {
    const { shard, step } = context;
    if (spansSplitShards(shard, step)) return spansShardsOutcome;
    if (isAnyKeyLocked(context)) return lockedOutcome;
    if (touchesDroppedBucket(context)) return droppedBucketOutcome;
    if (isPreconditionOutdated(context)) return responseOutcome(TransactionStatus.Outdated, emptyBytes);
    const branch = allComparisonsHold(context) ? Branch.Then : Branch.Else;
    const operations = branch === Branch.Then ? step.thenDo : step.elseDo;
    const lastOperation = operations.at(-1);
    if (lastOperation !== undefined && isCopyOperation(lastOperation))
      return this.applyMirrorStep(context, lastOperation);
    return this.commitBranch(
      context,
      branch,
      planBranch(shard, operations, context.previousValueOf, context.command),
      [],
    );
  }

  /** Applies a mirror's step: its progress first, which may be refused, and then the versions that it copies. */
  private applyMirrorStep(context: StepContext, lastOperation: TransactionOperation): Outcome {
    const { shard, step, previousValueOf, command } = context;
    if (!continuesMirroredRevisions(shard, lastOperation))
      return responseOutcome(TransactionStatus.Outdated, emptyBytes);
    const plan = planBranch(
      shard,
      step.thenDo.filter((operation) => !isCopyOperation(operation)),
      previousValueOf,
      command,
    );
    const outcome = this.commitBranch(context, Branch.Then, plan, []);
    if (outcome.code !== okCode || plan.outcomes.some(({ code }) => code !== okCode)) return outcome;
    for (const operation of step.thenDo.filter(isCopyOperation))
      applyMirrorOperation(this.writer.orderedWriter, shard, operation, previousValueOf);
    return outcome;
  }

  private prepare(context: StepContext): Outcome {
    const { shard, command, step, previousValueOf } = context;
    const { attempt, home, comparisons } = step;
    if (spansSplitShards(shard, step)) return spansShardsOutcome;
    if (isAnyKeyLocked(context)) return responseOutcome(TransactionStatus.Blocked, attempt);
    if (touchesDroppedBucket(context)) return droppedBucketOutcome;
    if (isPreconditionOutdated(context)) return responseOutcome(TransactionStatus.Outdated, attempt);
    assert(home !== null, 'a transaction over several shards must have a primary shard');
    const thenPlan = planBranch(shard, step.thenDo, previousValueOf, command);
    const elsePlan = planBranch(shard, step.elseDo, previousValueOf, command);
    let earliestExpiryMs = Math.min(thenPlan.earliestExpiryMs, elsePlan.earliestExpiryMs);
    let holds = true;
    for (const comparison of comparisons) {
      const previous = previousValueOf(comparison);
      const current = liveValueOf(shard, previous);
      earliestExpiryMs = Math.min(earliestExpiryMs, expiryOrInfinity(current));
      holds &&= comparisonHolds(comparison, previous, shard.timeMs);
    }
    const outcome = wrapResponse({
      status: TransactionStatus.Prepared,
      attempt,
      branch: Branch.None,
      outcomes: thenPlan.outcomes,
      elseOutcomes: elsePlan.outcomes,
      holds,
      timeMs: leaderClockMs(shard),
      expiresAtMs: Number.isFinite(earliestExpiryMs) ? earliestExpiryMs - shard.logTimeAheadMs : 0,
    });
    if (!fitsResponseLimit(outcome, command)) return refusedOutcome(tooLargeCode, undefined);
    lockAll(shard, step, home, thenPlan, elsePlan);
    return outcome;
  }

  private decide(context: StepContext): Outcome {
    const { shard, command, step, deduplicator } = context;
    const { attempt, notAfterMs } = step;
    assert(deduplicator !== undefined, 'the decision of a transaction must be recorded');
    const rememberedOutcome = deduplicator.recallDecision(command, step);
    if (rememberedOutcome !== undefined) return rememberedOutcome;
    if (spansSplitShards(shard, step)) return spansShardsOutcome;
    if (touchesDroppedBucket(context) || hasDroppedPrimaryKey(context)) return droppedBucketOutcome;
    if (leaderClockMs(shard) > notAfterMs || shard.transactions.isAborted(attempt) || isAnyKeyLocked(context)) {
      return responseOutcome(TransactionStatus.Aborted, attempt);
    }
    if (isPreconditionOutdated(context)) return responseOutcome(TransactionStatus.Outdated, attempt);
    const branch = step.othersHold && allComparisonsHold(context) ? Branch.Then : Branch.Else;
    const isThenBranch = branch === Branch.Then;
    const plan = planBranch(shard, isThenBranch ? step.thenDo : step.elseDo, context.previousValueOf, command);
    const outcome = this.commitBranch(context, branch, plan, isThenBranch ? step.othersThen : step.othersElse);
    if (outcome.code === okCode) deduplicator.rememberDecision(command, step, outcome);
    return outcome;
  }

  /**
   * Aborts an attempt unless it is already decided; the primary shard then never commits it. A decision is kept until
   * the other shards have applied it.
   */
  private abort({ shard, command, step }: StepContext): Outcome {
    const { attempt } = step;
    // The abort is remembered by session time. Log time follows a leader's clock that jumps ahead, so the abort would
    // be forgotten early, and the attempt could still commit once that clock is set back.
    const { transactions, sessionTimeMs: timeMs } = shard;
    const decision = transactions.decisionFor(attempt);
    if (decision !== undefined) return responseOutcome(TransactionStatus.Done, attempt, decision.branch);
    const pending = this.pipeline.pendingWritesOf(shard);
    for (const key of transactions.expireAborted(timeMs - abortRetentionMs)) pending.delete(key);
    if (!transactions.isAborted(attempt)) {
      const key = abortedAttemptKey(command, attempt);
      const record = Buffer.alloc(6);
      record.writeUIntBE(timeMs, 0, 6);
      transactions.markAborted(Buffer.from(attempt), { key, abortedAtMs: timeMs });
      pending.put(key, record);
    }
    return responseOutcome(TransactionStatus.Aborted, attempt);
  }

  /** `otherShardOutcomes` are the outcomes that other shards have prepared, and that they apply once the decision is made here. */
  private commitBranch(
    { shard, command, step }: StepContext,
    branch: Branch,
    { outcomes, changes }: BranchPlan,
    otherShardOutcomes: readonly OperationOutcome[],
  ): Outcome {
    const { attempt } = step;
    const providedDigest = branch === Branch.Then ? step.thenDigest : step.elseDigest;
    const digest = followsRule(shard.featureLevel, 'branchDigests') ? providedDigest : undefined;
    const keyScope = supports(shard.featureLevel, 'outcomeOwners') ? step.keyScope : undefined;
    const respond = (status: TransactionStatus, shownOutcomes: readonly OperationOutcome[]): Outcome =>
      responseOutcome(status, attempt, branch, shownOutcomes, digest, keyScope);
    const allOutcomes =
      otherShardOutcomes.length === 0
        ? outcomes
        : [...outcomes, ...otherShardOutcomes].sort((a, b) => a.place - b.place);
    const failedOutcome = allOutcomes.find(({ code }) => code !== okCode);
    if (failedOutcome !== undefined) return respond(TransactionStatus.Impossible, [failedOutcome]);
    // Only values can make the response too large.
    if (allOutcomes.some(({ value }) => value.length > 0)) {
      const worstCaseOutcomes = allOutcomes.map((outcome) => ({ ...outcome, revision: maxRevision }));
      if (!fitsResponseLimit(respond(TransactionStatus.Done, worstCaseOutcomes), command))
        return refusedOutcome(tooLargeCode, undefined);
      const hasJsonLimit = step.maxJsonBytes > 0 && followsRule(shard.featureLevel, 'jsonLimits');
      if (hasJsonLimit && !fitsAsJson(allOutcomes, step.maxJsonBytes)) return refusedOutcome(tooLargeCode, undefined);
    }
    for (const change of changes) {
      change.outcome.revision = applyPlan(this.writer, shard, change, change.plan, change.previous);
    }
    if (step.kind === StepKind.Decide) recordDecision(shard, command, step, branch);
    return respond(TransactionStatus.Done, allOutcomes);
  }

  /**
   * Applies the decision and unlocks the keys. Keys that this attempt has not locked stay unchanged, so the step is
   * idempotent and may arrive late.
   */
  private applyDecisionAndUnlock({ shard, step, previousValueOf }: StepContext): Outcome {
    const { transactions } = shard;
    for (const name of step.keys) {
      const lock = transactions.lockOf(name);
      if (lock === undefined || !areBytesEqual(lock.attempt, step.attempt)) continue;
      const plan = planOf(lock, step.branch);
      if (plan !== null && !shard.hasDropped(name.bucketId)) {
        const previous = planDependsOnOldValue(shard, name, plan) ? previousValueOf(name) : undefined;
        applyPlan(this.writer, shard, name, plan, previous);
      }
      transactions.unlock(name);
    }
    // After a split, the primary shard must not forget its decision while a child shard still has keys to unlock.
    return spansSplitShards(shard, step) ? wrongShardOutcome : doneOutcome;
  }

  private forgetDecisions({ shard, step }: StepContext): Outcome {
    for (const attempt of step.attempts) shard.transactions.forgetDecision(attempt);
    return doneOutcome;
  }
}

function recordDecision(
  shard: ShardState,
  command: LogCommand,
  { attempt, keys }: TransactionStep,
  branch: Branch,
): void {
  const home = { bucketId: command.bucketId, key: command.key };
  shard.transactions.decide({ attempt, branch, atMs: shard.timeMs, keys, home });
}

/** Wraps a transaction's response as the old value of an outcome, so that it is remembered and sent like one. */
const wrapResponse = (response: TransactionStepResponse): Outcome => ({
  code: okCode,
  revision: 0,
  found: true,
  oldValue: encodeTransactionResponse(response),
});

const responseOutcome = (
  status: TransactionStatus,
  attempt: Buffer,
  branch: Branch = Branch.None,
  outcomes = noOutcomes,
  digest: Buffer = emptyBytes,
  keyScope: Buffer = emptyBytes,
): Outcome =>
  wrapResponse({
    status,
    attempt,
    branch,
    outcomes,
    elseOutcomes: noOutcomes,
    holds: false,
    timeMs: 0,
    expiresAtMs: 0,
    digest,
    keyScope,
  });

const fitsResponseLimit = ({ oldValue = emptyBytes }: Outcome, { maxOldValueBytes }: LogCommand): boolean =>
  oldValue.length <= maxOldValueBytes;

const isAnyKeyLocked = ({ shard: { transactions }, step }: StepContext): boolean =>
  transactions.hasLocks && someKeyMatches(step, (name) => transactions.lockOf(name) !== undefined);

const touchesDroppedBucket = ({ shard, step }: StepContext): boolean =>
  shard.droppedBuckets.size > 0 && someKeyMatches(step, ({ bucketId }) => shard.hasDropped(bucketId));

/** Once a shard has answered so, no attempt with this primary key can commit, even if the step has no key of that bucket. */
const hasDroppedPrimaryKey = ({ shard, command: { bucketId } }: StepContext): boolean =>
  shard.hasDropped(bucketId) && bucketId !== gatesBucketId && followsRule(shard.featureLevel, 'requestAnchors');

const holdsInContext = ({ shard, previousValueOf }: StepContext, comparison: StepComparison): boolean =>
  comparisonHolds(comparison, previousValueOf(comparison), shard.timeMs);

const allComparisonsHold = (context: StepContext): boolean =>
  context.step.comparisons.every((comparison) => comparison.isNeeded === true || holdsInContext(context, comparison));

/** Whether a precondition that the coordinator read earlier no longer holds. */
const isPreconditionOutdated = (context: StepContext): boolean =>
  context.step.comparisons.some((comparison) => comparison.isNeeded === true && !holdsInContext(context, comparison));

/**
 * The leader's clock at this entry. A shard's log time may be ahead after a wrong clock, so it cannot be compared
 * between shards.
 */
const leaderClockMs = ({ timeMs, logTimeAheadMs }: ShardState): number => timeMs - logTimeAheadMs;

/** Locks every key of the step, with its planned change for each branch. None of the keys may be locked yet. */
function lockAll(
  shard: ShardState,
  step: TransactionStep,
  home: KeyName,
  thenBranch: BranchPlan,
  elseBranch: BranchPlan,
): void {
  const { transactions, timeMs: sinceMs } = shard;
  const { attempt } = step;
  const lock = (name: KeyName, thenPlan: KeyPlan | null, elsePlan: KeyPlan | null): void =>
    transactions.lock(name, { attempt, home, sinceMs, thenPlan, elsePlan });
  for (const change of thenBranch.changes) lock(change, change.plan, null);
  for (const change of elseBranch.changes) lock(change, transactions.lockOf(change)?.thenPlan ?? null, change.plan);
  for (const name of keysOfStep(step)) if (transactions.lockOf(name) === undefined) lock(name, null, null);
}
