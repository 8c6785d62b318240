/**
 * Commits a batch of transactions in order, and pipelines them as far as that allows. Transactions with one primary
 * shard and no common key elsewhere prepare at the same time. Their commit steps then travel as a chain, in which each
 * names its predecessor (docs/internals/protocol.md, "Call order").
 *
 * Invariants:
 * 1. A chain begins with the first member that has not ended, so one chain is in flight at a time.
 * 2. A member does not keep its locks while an earlier one is between two attempts.
 * 3. A member fences a key only when no earlier member writes it any more, because the fence would refuse that one too.
 * 4. Every member has a request identity, because a step that was refused as out of order is sent as a new operation.
 */
import { type Clock, isRingraftError, type ShardId } from '../../base/index.js';
import { maxPipelinedTransactions, type TransactionCall } from '../../protocol/calls/index.js';
import { type KeyName, keyIdOf } from '../../protocol/wire/index.js';
import { notStartedError, type TransactionExecution } from './execution.js';
import type { CallOrdering } from './steps.js';

/** A member that locks keys starts only this near the front, because it holds its locks until it commits. */
const maxLockingPosition = 128;

/** What the next attempt of a member needs. */
export type AttemptPlan = {
  readonly primary: ShardId;
  /** The names of its keys in other shards. */
  readonly lockedKeys: readonly string[];
  /** It may wait for its competitors, so no other member runs beside it. */
  readonly isContended: boolean;
};

/** In `queued`, `planned` and `prepared` the member waits for the batch. */
type BatchMemberPhase = 'queued' | 'planning' | 'planned' | 'preparing' | 'prepared' | 'committing' | 'ended';

export class TransactionBatchMember {
  phase: BatchMemberPhase = 'planning';
  plan: AttemptPlan | undefined;
  /** The keys that it may write, once its buckets are known. */
  writtenKeys: readonly KeyName[] = [];
  /** The sequence of the member before it in its chain; 0 for the first. */
  predecessor = 0;
  isAbandoned = false;
  private wake: (() => void) | undefined;

  constructor(
    private readonly batch: TransactionBatch,
    readonly call: TransactionCall,
    private readonly execution: TransactionExecution,
  ) {}

  /** Resolves when it is so near the front that what it reads is likely to be current at its commit. */
  async waitUntilNearFront(): Promise<void> {
    await this.waitInPhase('queued');
  }

  /** Resolves when it may begin an attempt. `endAttempt` must follow. */
  async beginAttempt(plan: AttemptPlan): Promise<void> {
    this.plan = plan;
    await this.waitInPhase('planned');
    await this.batch.fence(this, this.execution);
  }

  /** Resolves with true when it must send its commit step, and with false if it must give up the attempt. */
  async waitForCommitTurn(): Promise<boolean> {
    await this.waitInPhase('prepared');
    return this.phase === 'committing';
  }

  endAttempt(): void {
    if (this.phase === 'ended') return;
    this.phase = 'planning';
    this.batch.onAttemptEnded(this.execution.isDecided);
  }

  end(error: unknown): void {
    this.phase = 'ended';
    this.isAbandoned = isRingraftError(error) && error.happened === 'unknown';
    this.batch.advanceSoon();
  }

  resume(phase: BatchMemberPhase): void {
    this.phase = phase;
    this.wake?.();
  }

  private async waitInPhase(phase: BatchMemberPhase): Promise<void> {
    this.execution.scope.throwIfCancelled();
    this.phase = phase;
    this.batch.advanceSoon();
    const remainingMs = (): number => this.call.deadlineMs - this.batch.clock.nowMs();
    const isWoken = await this.execution.wait(remainingMs(), (wake) => {
      this.wake = wake;
      return () => {
        this.wake = undefined;
      };
    });
    if (!isWoken || remainingMs() <= 0) throw notStartedError();
  }
}

export class TransactionBatch {
  private readonly members: TransactionBatchMember[] = [];
  private frontIndex = 0;
  /** The number of members that may make attempts at once. A failed attempt wastes those behind it, and halves it. */
  private pipelineWidth = maxPipelinedTransactions;
  /** By key name: true once a member has fenced the key, and false again once a member that writes it is abandoned. */
  private readonly fencedKeys = new Map<string, boolean>();
  private isAdvanceDue = false;

  constructor(
    readonly clock: Clock,
    private readonly callOrdering: CallOrdering,
  ) {}

  add(call: TransactionCall, execution: TransactionExecution): TransactionBatchMember {
    const member = new TransactionBatchMember(this, call, execution);
    this.members.push(member);
    return member;
  }

  async fence(member: TransactionBatchMember, execution: TransactionExecution): Promise<void> {
    const keys = this.unfencedKeys(member);
    if (keys.length === 0) return;
    const { call } = member;
    await this.callOrdering.fenceKeys(
      keys,
      call,
      Math.max(1, call.deadlineMs - this.clock.nowMs()),
      execution.preparationScope,
    );
    for (const key of keys) this.fencedKeys.set(keyIdOf(key), true);
  }

  onAttemptEnded(isDecided: boolean): void {
    this.pipelineWidth = isDecided
      ? Math.min(maxPipelinedTransactions, this.pipelineWidth + 2)
      : Math.ceil(this.pipelineWidth / 2);
    this.advanceSoon();
  }

  /** Waits for the end of the turn, by which all members have handled the responses of one message. */
  advanceSoon(): void {
    if (this.isAdvanceDue) return;
    this.isAdvanceDue = true;
    this.clock.defer(() => {
      this.isAdvanceDue = false;
      this.advanceMemberPhases();
    });
  }

  private unfencedKeys({ call, writtenKeys }: TransactionBatchMember): readonly KeyName[] {
    if (!call.needsFence && this.fencedKeys.size === 0) return [];
    return writtenKeys.filter((key) => !(this.fencedKeys.get(keyIdOf(key)) ?? !call.needsFence));
  }

  private advanceMemberPhases(): void {
    const { members } = this;
    for (
      let frontMember = members[this.frontIndex];
      frontMember?.phase === 'ended';
      frontMember = members[++this.frontIndex]
    ) {
      if (frontMember.isAbandoned) for (const key of frontMember.writtenKeys) this.fencedKeys.set(keyIdOf(key), false);
    }
    const frontMembers = members
      .slice(this.frontIndex, this.frontIndex + maxPipelinedTransactions)
      .filter(({ phase, isAbandoned }) => phase !== 'ended' || isAbandoned);
    const plannedMember = frontMembers.find(({ phase }) => phase === 'planned');
    const runningMembers = this.startAttempts(frontMembers);
    for (const member of frontMembers.slice(runningMembers.length)) {
      if (member.phase === 'queued' || member.phase === 'prepared') member.resume('planning');
    }
    // A member that locks nothing is prepared in the next turn. If it missed this chain, it would wait a round trip.
    if (plannedMember?.phase === 'preparing') {
      this.advanceSoon();
      return;
    }
    let predecessor = 0;
    for (const member of runningMembers) {
      if (member.phase !== 'prepared') return;
      member.predecessor = predecessor;
      member.resume('committing');
      predecessor = member.call.sequence;
    }
  }

  /** Returns the leading members that are in an attempt and can commit one after the other. */
  private startAttempts(frontMembers: readonly TransactionBatchMember[]): readonly TransactionBatchMember[] {
    const runningMembers: TransactionBatchMember[] = [];
    const lockedKeys = new Set<string>();
    for (const member of frontMembers) {
      if (member.phase === 'planned' && this.mayJoinPipeline(member, runningMembers, lockedKeys))
        member.resume('preparing');
      const { phase, plan } = member;
      if (phase === 'prepared' ? this.unfencedKeys(member).length > 0 : phase !== 'preparing' && phase !== 'committing')
        break;
      runningMembers.push(member);
      for (const name of plan?.lockedKeys ?? []) lockedKeys.add(name);
    }
    return runningMembers;
  }

  private mayJoinPipeline(
    member: TransactionBatchMember,
    runningMembers: readonly TransactionBatchMember[],
    lockedKeys: ReadonlySet<string>,
  ): boolean {
    const firstPlan = runningMembers[0]?.plan;
    if (firstPlan === undefined) return true;
    const plan = member.plan as AttemptPlan;
    if (runningMembers.length >= this.pipelineWidth || firstPlan.isContended || plan.isContended) return false;
    if (plan.lockedKeys.length > 0 && runningMembers.length >= maxLockingPosition) return false;
    if (plan.primary !== firstPlan.primary || plan.lockedKeys.some((name) => lockedKeys.has(name))) return false;
    const unfencedNames = new Set(this.unfencedKeys(member).map(keyIdOf));
    return (
      unfencedNames.size === 0 ||
      !runningMembers.some(({ writtenKeys }) => writtenKeys.some((key) => unfencedNames.has(keyIdOf(key))))
    );
  }
}
