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
import { assert, assertNever, emptyBytes, mapKey, supports } from '../../../base/index.js';
import {
  Branch,
  type Command,
  type Comparison,
  codeNumber,
  encodeTransactionAnswer,
  isAnyKey,
  isCopying,
  type KeyLock,
  type KeyName,
  type KeyPlan,
  keysOfStep,
  type OperationOutcome,
  okCode,
  StepKind,
  type TransactionAnswer,
  type TransactionOperation,
  TransactionStatus,
  type TransactionStep,
} from '../../../protocol/wire/index.js';
import { isScattered, scatteredOutcome } from '../commands/after-split.js';
import { ofDroppedBucket, refused } from '../commands/effect.js';
import type { KeyWriter } from '../commands/key-writer.js';
import { planDependsOnOld } from '../commands/prefetch.js';
import { givenUpKey } from '../records/transaction-records.js';
import { elsewhereOutcome, lockedOutcome, type Outcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import type { WritePipeline } from '../shards/write-pipeline.js';
import { comparisonHolds } from './comparisons.js';
import { applyCopy, continuesSequence } from './copies.js';
import { fitAsJson } from './json-bytes.js';
import { type Before, type BranchPlan, carryOut, endOf, liveIn, planBranch } from './plans.js';

const tooLarge = codeNumber('TOO_LARGE');
/** How long aborted attempts are remembered. Coordinators give up much sooner (`maxAttemptMs`). */
const rememberedMs = 7_200_000;
/** An upper bound for any revision, because a response is measured before its revisions are known. */
const longestRevision = 2 ** 48;
const noOutcomes: readonly OperationOutcome[] = [];
const done: Outcome = { code: okCode, revision: 0, found: true };

/** The remembered outcomes of requests, which are shared by all attempts of a request. */
export type RequestMemory = {
  recallFor(command: Command, clientId: string, sequence: number): Outcome | undefined;
  rememberFor(command: Command, clientId: string, sequence: number, outcome: Outcome): void;
};

/** A step, with everything needed to apply it. */
export type StepCase = {
  readonly shard: ShardState;
  readonly command: Command;
  readonly step: TransactionStep;
  readonly before: Before;
  readonly memory: RequestMemory | undefined;
};

export class TransactionParticipant {
  constructor(
    private readonly writer: KeyWriter,
    private readonly pipeline: WritePipeline,
  ) {}

  apply(asked: StepCase): Outcome {
    const { kind } = asked.step;
    switch (kind) {
      case StepKind.Transact:
        return this.transact(asked);
      case StepKind.Prepare:
        return this.prepare(asked);
      case StepKind.Decide:
        return this.decide(asked);
      case StepKind.Abort:
        return this.abort(asked);
      case StepKind.Finish:
        return this.finish(asked);
      case StepKind.Forget:
        return this.forget(asked);
      default:
        return assertNever(kind, 'step of a transaction');
    }
  }

  private transact(asked: StepCase): Outcome {
    const { shard, step } = asked;
    if (isScattered(shard, step)) return scatteredOutcome;
    if (isLocked(asked)) return lockedOutcome;
    if (isOfDroppedBucket(asked)) return ofDroppedBucket;
    if (isOutdated(asked)) return answered(TransactionStatus.Outdated, emptyBytes);
    const branch = allHold(asked) ? Branch.Then : Branch.Else;
    const operations = branch === Branch.Then ? step.thenDo : step.elseDo;
    const last = operations.at(-1);
    if (last !== undefined && isCopying(last)) return this.copy(asked, last);
    return this.carryOutAll(asked, branch, planBranch(shard, operations, asked.before, asked.command), []);
  }

  /** Applies a mirror's step: its progress first, which may be refused, and then the versions that it copies. */
  private copy(asked: StepCase, last: TransactionOperation): Outcome {
    const { shard, step, before, command } = asked;
    if (!continuesSequence(shard, last)) return answered(TransactionStatus.Outdated, emptyBytes);
    const plan = planBranch(
      shard,
      step.thenDo.filter((operation) => !isCopying(operation)),
      before,
      command,
    );
    const outcome = this.carryOutAll(asked, Branch.Then, plan, []);
    if (outcome.code !== okCode || plan.outcomes.some(({ code }) => code !== okCode)) return outcome;
    for (const operation of step.thenDo.filter(isCopying)) applyCopy(this.writer.ordered, shard, operation, before);
    return outcome;
  }

  private prepare(asked: StepCase): Outcome {
    const { shard, command, step, before } = asked;
    const { attempt, home, comparisons } = step;
    if (isScattered(shard, step)) return scatteredOutcome;
    if (isLocked(asked)) return answered(TransactionStatus.Blocked, attempt);
    if (isOfDroppedBucket(asked)) return ofDroppedBucket;
    if (isOutdated(asked)) return answered(TransactionStatus.Outdated, attempt);
    assert(home !== null, 'a transaction over several shards must have a primary shard');
    const thenPlan = planBranch(shard, step.thenDo, before, command);
    const elsePlan = planBranch(shard, step.elseDo, before, command);
    let endMs = Math.min(thenPlan.endMs, elsePlan.endMs);
    let holds = true;
    for (const comparison of comparisons) {
      const held = before(comparison);
      const current = liveIn(shard, held);
      endMs = Math.min(endMs, endOf(current));
      holds &&= comparisonHolds(comparison, held, shard.timeMs);
    }
    const outcome = outcomeOf({
      status: TransactionStatus.Prepared,
      attempt,
      branch: Branch.None,
      outcomes: thenPlan.outcomes,
      elseOutcomes: elsePlan.outcomes,
      holds,
      timeMs: clockOf(shard),
      expiresAtMs: Number.isFinite(endMs) ? endMs - shard.aheadMs : 0,
    });
    if (!fits(outcome, command)) return refused(tooLarge, undefined);
    lockAll(shard, step, home, thenPlan, elsePlan);
    return outcome;
  }

  private decide(asked: StepCase): Outcome {
    const { shard, command, step, memory } = asked;
    const { attempt, requestSequence, notAfterMs } = step;
    assert(memory !== undefined, 'the decision of a transaction must be recorded');
    const client = step.requestClient.length === 0 ? undefined : mapKey(step.requestClient);
    const known = client === undefined ? undefined : memory.recallFor(command, client, requestSequence);
    if (known !== undefined) return known;
    if (isScattered(shard, step)) return scatteredOutcome;
    if (isOfDroppedBucket(asked)) return ofDroppedBucket;
    if (clockOf(shard) > notAfterMs || shard.transactions.isGivenUp(attempt) || isLocked(asked)) {
      return answered(TransactionStatus.Aborted, attempt);
    }
    if (isOutdated(asked)) return answered(TransactionStatus.Outdated, attempt);
    const branch = step.othersHold && allHold(asked) ? Branch.Then : Branch.Else;
    const isThen = branch === Branch.Then;
    const plan = planBranch(shard, isThen ? step.thenDo : step.elseDo, asked.before, command);
    const outcome = this.carryOutAll(asked, branch, plan, isThen ? step.othersThen : step.othersElse);
    if (outcome.code === okCode && client !== undefined) memory.rememberFor(command, client, requestSequence, outcome);
    return outcome;
  }

  /**
   * Aborts an attempt unless it is already decided; the primary shard then never commits it. A decision is kept until
   * the other shards have applied it.
   */
  private abort({ shard, command, step }: StepCase): Outcome {
    const { attempt } = step;
    // The abort is remembered by session time. Log time follows a leader's clock that jumps ahead, so the abort would
    // be forgotten early, and the attempt could still commit once that clock is set back.
    const { transactions, sessionTimeMs: timeMs } = shard;
    const decision = transactions.decisionFor(attempt);
    if (decision !== undefined) return answered(TransactionStatus.Done, attempt, decision.branch);
    const pending = this.pipeline.pendingOf(shard);
    for (const key of transactions.forgetGivenUp(timeMs - rememberedMs)) pending.delete(key);
    if (!transactions.isGivenUp(attempt)) {
      const key = givenUpKey(command, attempt);
      const record = Buffer.alloc(6);
      record.writeUIntBE(timeMs, 0, 6);
      transactions.giveUp(Buffer.from(attempt), { key, atMs: timeMs });
      pending.put(key, record);
    }
    return answered(TransactionStatus.Aborted, attempt);
  }

  /** `others` are the outcomes that other shards have prepared, and that they apply once the decision is made here. */
  private carryOutAll(
    { shard, command, step }: StepCase,
    branch: Branch,
    { outcomes, changes }: BranchPlan,
    others: readonly OperationOutcome[],
  ): Outcome {
    const { attempt } = step;
    const given = branch === Branch.Then ? step.thenDigest : step.elseDigest;
    const digest = supports(shard.featureLevel, 'branchDigests') ? given : undefined;
    const all = others.length === 0 ? outcomes : [...outcomes, ...others].sort((one, other) => one.place - other.place);
    const impossible = all.find(({ code }) => code !== okCode);
    if (impossible !== undefined) {
      return answered(TransactionStatus.Impossible, attempt, branch, [impossible], digest);
    }
    // Only values can make the response too large.
    if (all.some(({ value }) => value.length > 0)) {
      const longest = all.map((outcome) => ({ ...outcome, revision: longestRevision }));
      if (!fits(answered(TransactionStatus.Done, attempt, branch, longest, digest), command))
        return refused(tooLarge, undefined);
      const isLimited = step.maxJsonBytes > 0 && supports(shard.featureLevel, 'jsonLimits');
      if (isLimited && !fitAsJson(all, step.maxJsonBytes)) return refused(tooLarge, undefined);
    }
    for (const change of changes) {
      change.outcome.revision = carryOut(this.writer, shard, change, change.plan, change.held);
    }
    if (step.kind === StepKind.Decide) keepDecision(shard, command, step, branch);
    return answered(TransactionStatus.Done, attempt, branch, all, digest);
  }

  /**
   * Applies the decision and unlocks the keys. Keys that this attempt has not locked stay unchanged, so the step is
   * idempotent and may arrive late.
   */
  private finish({ shard, step, before }: StepCase): Outcome {
    const { transactions } = shard;
    for (const name of step.keys) {
      const lock = transactions.lockOf(name);
      if (lock?.attempt.equals(step.attempt) !== true) continue;
      const plan = planOf(lock, step.branch);
      if (plan !== null && !shard.hasDropped(name.bucketId)) {
        const held = planDependsOnOld(shard, name, plan) ? before(name) : undefined;
        carryOut(this.writer, shard, name, plan, held);
      }
      transactions.unlock(name);
    }
    // After a split, the primary shard must not forget its decision while the other half still has keys to unlock.
    return isScattered(shard, step) ? elsewhereOutcome : done;
  }

  private forget({ shard, step }: StepCase): Outcome {
    for (const attempt of step.attempts) shard.transactions.forget(attempt);
    return done;
  }
}

function keepDecision(shard: ShardState, command: Command, { attempt, keys }: TransactionStep, branch: Branch): void {
  const home = { bucketId: command.bucketId, key: command.key };
  shard.transactions.decide({ attempt, branch, atMs: shard.timeMs, keys, home });
}

/** Wraps a transaction's response as the old value of an outcome, so that it is remembered and sent like one. */
const outcomeOf = (answer: TransactionAnswer): Outcome => ({
  code: okCode,
  revision: 0,
  found: true,
  oldValue: encodeTransactionAnswer(answer),
});

const answered = (
  status: TransactionStatus,
  attempt: Buffer,
  branch: Branch = Branch.None,
  outcomes = noOutcomes,
  digest: Buffer = emptyBytes,
): Outcome =>
  outcomeOf({
    status,
    attempt,
    branch,
    outcomes,
    elseOutcomes: noOutcomes,
    holds: false,
    timeMs: 0,
    expiresAtMs: 0,
    digest,
  });

const fits = ({ oldValue = emptyBytes }: Outcome, { maxOldValueBytes }: Command): boolean =>
  oldValue.length <= maxOldValueBytes;

const isLocked = ({ shard: { transactions }, step }: StepCase): boolean =>
  transactions.hasLocks && isAnyKey(step, (name) => transactions.lockOf(name) !== undefined);

const isOfDroppedBucket = ({ shard, step }: StepCase): boolean =>
  shard.droppedBuckets.size > 0 && isAnyKey(step, ({ bucketId }) => shard.hasDropped(bucketId));

const holds = ({ shard, before }: StepCase, comparison: Comparison): boolean =>
  comparisonHolds(comparison, before(comparison), shard.timeMs);

const allHold = (asked: StepCase): boolean =>
  asked.step.comparisons.every((comparison) => comparison.isNeeded === true || holds(asked, comparison));

/** Whether a precondition that the coordinator read earlier no longer holds. */
const isOutdated = (asked: StepCase): boolean =>
  asked.step.comparisons.some((comparison) => comparison.isNeeded === true && !holds(asked, comparison));

/**
 * The leader's clock at this entry. A shard's log time may be ahead after a wrong clock, so it cannot be compared
 * between shards.
 */
const clockOf = ({ timeMs, aheadMs }: ShardState): number => timeMs - aheadMs;

/** Locks every key of the step, with its planned change for each branch. None of the keys may be locked yet. */
function lockAll(shard: ShardState, step: TransactionStep, home: KeyName, then: BranchPlan, other: BranchPlan): void {
  const { transactions, timeMs: sinceMs } = shard;
  const { attempt } = step;
  const lock = (name: KeyName, thenPlan: KeyPlan | null, elsePlan: KeyPlan | null): void =>
    transactions.lock(name, { attempt, home, sinceMs, thenPlan, elsePlan });
  for (const change of then.changes) lock(change, change.plan, null);
  for (const change of other.changes) lock(change, transactions.lockOf(change)?.thenPlan ?? null, change.plan);
  for (const name of keysOfStep(step)) if (transactions.lockOf(name) === undefined) lock(name, null, null);
}

const planOf = ({ thenPlan, elsePlan }: KeyLock, branch: Branch): KeyPlan | null => {
  if (branch === Branch.None) return null;
  return branch === Branch.Then ? thenPlan : elsePlan;
};
