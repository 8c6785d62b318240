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
import { type Clock, isRingraftError, type ShardId } from '../../../base/index.js';
import { type KeyName, nameOf } from '../../../protocol/wire/index.js';
import { maxPipelinedTransactions, type TransactionCall } from '../../core/index.js';
import type { CallOrdering } from '../call-order.js';
import { type Execution, notStarted } from './execution.js';

/** What the next attempt of a member needs. */
export type AttemptPlan = {
  readonly primary: ShardId;
  /** The names of its keys in other shards. */
  readonly locked: readonly string[];
  /** It may wait for its competitors, so no other member runs beside it. */
  readonly isContended: boolean;
};

/** In `queued`, `planned` and `prepared` the member waits for the batch. */
type Phase = 'queued' | 'planning' | 'planned' | 'preparing' | 'prepared' | 'committing' | 'ended';

export class BatchMember {
  phase: Phase = 'planning';
  plan: AttemptPlan | undefined;
  /** The keys that it may write, once its buckets are known. */
  written: readonly KeyName[] = [];
  /** The sequence of the member before it in its chain; 0 for the first. */
  predecessor = 0;
  isAbandoned = false;
  private wake: (() => void) | undefined;

  constructor(
    private readonly batch: TransactionBatch,
    readonly call: TransactionCall,
    private readonly execution: Execution,
  ) {}

  /** Resolves when it is so near the front that what it reads is likely to be current at its commit. */
  async untilNearFront(): Promise<void> {
    await this.waitIn('queued');
  }

  /** Resolves when it may begin an attempt. `endAttempt` must follow. */
  async beginAttempt(plan: AttemptPlan): Promise<void> {
    this.plan = plan;
    await this.waitIn('planned');
    await this.batch.fence(this, this.execution);
  }

  /** Resolves with true when it must send its commit step, and with false if it must give up the attempt. */
  async mayCommit(): Promise<boolean> {
    await this.waitIn('prepared');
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

  resume(phase: Phase): void {
    this.phase = phase;
    this.wake?.();
  }

  private async waitIn(phase: Phase): Promise<void> {
    this.execution.scope.check();
    this.phase = phase;
    this.batch.advanceSoon();
    const leftMs = (): number => this.call.deadlineMs - this.batch.clock.nowMs();
    const isWoken = await this.execution.wait(leftMs(), (wake) => {
      this.wake = wake;
      return () => {
        this.wake = undefined;
      };
    });
    if (!isWoken || leftMs() <= 0) throw notStarted();
  }
}

export class TransactionBatch {
  private readonly members: BatchMember[] = [];
  private front = 0;
  /** The number of members that may make attempts at once. A failed attempt wastes those behind it, and halves it. */
  private width = maxPipelinedTransactions;
  /** By key name: true once a member has fenced the key, and false again once a member that writes it is abandoned. */
  private readonly fenced = new Map<string, boolean>();
  private isAdvanceDue = false;

  constructor(
    readonly clock: Clock,
    private readonly order: CallOrdering,
  ) {}

  add(call: TransactionCall, execution: Execution): BatchMember {
    const member = new BatchMember(this, call, execution);
    this.members.push(member);
    return member;
  }

  async fence(member: BatchMember, execution: Execution): Promise<void> {
    const keys = this.unfencedKeys(member);
    if (keys.length === 0) return;
    const { call } = member;
    await this.order.fence(keys, call, Math.max(1, call.deadlineMs - this.clock.nowMs()), execution.preparation);
    for (const key of keys) this.fenced.set(nameOf(key), true);
  }

  onAttemptEnded(isDecided: boolean): void {
    this.width = isDecided ? Math.min(maxPipelinedTransactions, this.width + 1) : Math.ceil(this.width / 2);
    this.advanceSoon();
  }

  /** Waits for the end of the turn, by which all members have handled the responses of one message. */
  advanceSoon(): void {
    if (this.isAdvanceDue) return;
    this.isAdvanceDue = true;
    this.clock.defer(() => {
      this.isAdvanceDue = false;
      this.advance();
    });
  }

  private unfencedKeys({ call, written }: BatchMember): readonly KeyName[] {
    if (!call.needsFence && this.fenced.size === 0) return [];
    return written.filter((key) => !(this.fenced.get(nameOf(key)) ?? !call.needsFence));
  }

  private advance(): void {
    const { members } = this;
    for (let first = members[this.front]; first?.phase === 'ended'; first = members[++this.front]) {
      if (first.isAbandoned) for (const key of first.written) this.fenced.set(nameOf(key), false);
    }
    const near = members
      .slice(this.front, this.front + maxPipelinedTransactions)
      .filter(({ phase, isAbandoned }) => phase !== 'ended' || isAbandoned);
    const running = this.startAttempts(near);
    for (const member of near.slice(running.length)) {
      if (member.phase === 'queued' || member.phase === 'prepared') member.resume('planning');
    }
    let predecessor = 0;
    for (const member of running) {
      if (member.phase !== 'prepared') return;
      member.predecessor = predecessor;
      member.resume('committing');
      predecessor = member.call.sequence;
    }
  }

  /** Returns the leading members that are in an attempt and can commit one after the other. */
  private startAttempts(near: readonly BatchMember[]): readonly BatchMember[] {
    const running: BatchMember[] = [];
    const locked = new Set<string>();
    for (const member of near) {
      if (member.phase === 'planned' && this.mayJoin(member, running, locked)) member.resume('preparing');
      const { phase, plan } = member;
      if (phase === 'prepared' ? this.unfencedKeys(member).length > 0 : phase !== 'preparing' && phase !== 'committing')
        break;
      running.push(member);
      for (const name of plan?.locked ?? []) locked.add(name);
    }
    return running;
  }

  private mayJoin(member: BatchMember, running: readonly BatchMember[], locked: ReadonlySet<string>): boolean {
    const first = running[0]?.plan;
    if (first === undefined) return true;
    const plan = member.plan as AttemptPlan;
    if (running.length >= this.width || first.isContended || plan.isContended) return false;
    if (plan.primary !== first.primary || plan.locked.some((name) => locked.has(name))) return false;
    const unfenced = new Set(this.unfencedKeys(member).map(nameOf));
    return unfenced.size === 0 || !running.some(({ written }) => written.some((key) => unfenced.has(nameOf(key))));
  }
}
