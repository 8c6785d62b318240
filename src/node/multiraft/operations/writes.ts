/**
 * The write path of the leaders on this node. Writes are batched into log entries, and answered when the outcome of
 * their entry is known.
 *
 * Invariants:
 * 1. A write is answered with success or CONFLICT only after its entry was applied here, and so is durable on a
 *    majority.
 * 2. A write whose outcome this node cannot know (it lost leadership after proposing it) gets NOT_LEADER with
 *    `maybeHappened`. A refusal without that flag means that the write did not and will not take effect.
 * 3. A write whose key is locked by a transaction waits until it is unlocked.
 * 4. While a backup pauses the shard's writes, they accumulate and nothing is proposed.
 * 5. Every refusal that the shard has not recorded goes through `WriteRefusals`, because the write may have a duplicate.
 */
import { type Clock, emptyBytes, momentOf, msBetween } from '../../../base/index.js';
import {
  type CommandBatch,
  ConsistencyLevel,
  codeOf,
  countOfPage,
  decodeCommandBatch,
  isLoggedRead,
  type MapBucket,
  type OperationBatch,
  OperationKind,
  type OperationResult,
  OrderRefusal,
  okCode,
  type SessionReference,
  sessionReadLimit,
} from '../../../protocol/wire/index.js';
import type { Entry } from '../../../raft/index.js';
import {
  type AppliedEntry,
  lockedOutcome,
  type Outcome,
  reusedIdOutcome,
  type StateMachine,
} from '../../../storage/state-machine/index.js';
import type { AppliedFollower, Proposer, RoleFollower, TurnEnder } from '../event-loop/subscribers.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { PendingOperation, PendingProposal, WriteSteps } from '../groups/pending.js';
import type { LocalMap } from '../map/local-map.js';
import type { BucketQuotas } from '../quotas/bucket-quotas.js';
import type { Answers } from './answers.js';
import { LeaseMemory } from './lease-memory.js';
import { LeaseRules } from './lease-rules.js';
import { lockedWrite, takeFree, takeGivenUp } from './locked-writes.js';
import { bucketLimitWords, isRefusedByShard, turnIntoRefusal } from './oversized-writes.js';
import { isPageKind, misfitOfPage } from './page-checks.js';
import { type CpuState, ProposalPacing } from './proposal-pacing.js';
import {
  errorResult,
  locksHeldResult,
  messageOfOutcome,
  okResult,
  orderRefusalResult,
  reusedIdWords,
} from './results.js';
import { givesTime } from './validator.js';
import { appendLimitOf, appendRemedyOf, type ValueLimitParts } from './value-limit.js';
import { WriteRefusals } from './write-refusals.js';

export type ShardWritesParts = {
  /** See `ClusterTime` for `disputedMs`. */
  readonly clock: Clock & { readonly disputedMs?: number };
  readonly options: Pick<HostOptions, 'limits'>;
  readonly store: Pick<
    StateMachine,
    'foresee' | 'oldValues' | 'transactionsIn' | 'leasesOf' | 'droppedBuckets' | 'calls'
  >;
  readonly groups: RaftGroups;
  readonly maps: LocalMap;
  readonly bus: ValueLimitParts['bus'];
  readonly answers: Answers;
  readonly cpu?: CpuState | undefined;
  readonly bounds?: Pick<BucketQuotas, 'delayOf' | 'admit' | 'makeSpace' | 'onProposed'>;
};

const isUnrecorded = ({ code }: Outcome): boolean =>
  code !== okCode &&
  (code === OrderRefusal.OutOfOrder || code === OrderRefusal.Fenced || codeOf(code) === 'WRONG_SHARD');

export class ShardWrites implements Proposer, AppliedFollower, RoleFollower, TurnEnder {
  readonly counters = { puts: 0, deletes: 0, leasesRefused: 0, loggedReads: 0, writesFenced: 0 };
  private mayHaveLockedWrites = false;
  readonly refusals: WriteRefusals;
  private readonly leaseRules: LeaseRules;
  private readonly leaseMemory: LeaseMemory;
  readonly pacing: ProposalPacing;

  constructor(private readonly parts: ShardWritesParts) {
    this.refusals = new WriteRefusals(parts);
    this.leaseRules = new LeaseRules(parts.store);
    this.leaseMemory = new LeaseMemory(parts, this.counters);
    this.pacing = new ProposalPacing(parts.clock, parts.groups, parts.cpu);
  }

  /** `wallMs` is the time that all replicas use when they apply the write. The caller must flush `refusals`. */
  take(
    group: Group,
    pending: PendingOperation,
    batch: OperationBatch,
    bucket: MapBucket | undefined,
    wallMs: number,
  ): void {
    const { answers } = this.parts;
    const { operation } = pending;
    const { kind } = operation;
    if (kind === OperationKind.Delete || kind === OperationKind.Purge || kind === OperationKind.Trim)
      this.counters.deletes++;
    else if (isLoggedRead(kind)) this.counters.loggedReads++;
    else if (kind !== OperationKind.Fence && kind !== OperationKind.FenceKey)
      this.counters.puts += isPageKind(kind) ? countOfPage(operation.value, kind === OperationKind.RestorePage) : 1;
    if (bucket !== undefined && isRefusedByShard(operation, bucket, this.parts.maps.featureLevel)) {
      turnIntoRefusal(operation, bucketLimitWords(bucket));
    }
    const misfit = bucket && kind === OperationKind.PutPage ? misfitOfPage(operation, bucket, this.parts) : undefined;
    if (misfit !== undefined) turnIntoRefusal(operation, misfit);
    // This counts the operation's bytes, so its value must not change afterwards.
    answers.begin(pending);
    if (operation.ttlMs === 0 && givesTime(operation.kind))
      operation.ttlMs = this.leaseRules.defaultTtlMs(operation, bucket);
    // A lease's TTL runs on the monotonic clock, so it needs no allowance for disagreeing wall clocks.
    if (operation.ttlMs > 0 && operation.kind !== OperationKind.GrantLease)
      operation.ttlMs += this.parts.clock.disputedMs ?? 0;
    const whyFull = this.leaseMemory.whyRefused(group.shardId, operation);
    if (whyFull !== undefined) {
      this.refusals.add(group, pending, errorResult(operation.requestId, 'TOO_LARGE', whyFull));
      return;
    }
    const why =
      this.whyAwaitsDrop(group, pending) ?? (bucket && this.leaseRules.whyWaits(group.shardId, operation, bucket));
    const isHeld = this.leaseRules.isHeldBack(operation, this.parts.maps.current, wallMs);
    if (why !== undefined || isHeld) {
      this.refusals.add(group, pending, why ?? locksHeldResult(operation.requestId));
      return;
    }
    this.gather(group, pending, batch, bucket, wallMs);
  }

  /** A forwarded write may have been meant for a replaced bucket, whose fences hold elsewhere only once it is dropped. */
  private whyAwaitsDrop({ shardId }: Group, { operation }: PendingOperation): OperationResult | undefined {
    const { store, maps } = this.parts;
    if (!operation.writer || !store.calls.awaitsDrop(shardId, operation.writer, maps.removedBuckets)) return undefined;
    return errorResult(
      operation.requestId,
      'BUSY',
      'the write must wait until the removal of a bucket has finished; retry shortly',
    );
  }

  private gather(
    group: Group,
    pending: PendingOperation,
    session: SessionReference,
    bucket: MapBucket | undefined,
    wallMs: number,
  ): void {
    const maxValueBytes = this.valueLimitOf(group, pending, bucket);
    const fullBuckets = this.parts.bounds?.admit(group, pending.operation);
    if (group.builder.oldBytesOf === undefined) this.weighOldValues(group);
    if (!group.builder.add(pending, session, wallMs, maxValueBytes, bucket?.history, fullBuckets)) {
      this.refusals.add(group, pending, orderRefusalResult(pending.operation.requestId, OrderRefusal.OutOfOrder));
      return;
    }
    const valueBytes = pending.operation.value.length;
    if (typeof pending.replyTo === 'string') this.pacing.noteWrite(valueBytes);
    else this.pacing.noteLocalWrite(valueBytes, this.parts.answers.inflightWrites);
  }

  private valueLimitOf({ shardId }: Group, { operation }: PendingOperation, bucket: MapBucket | undefined): number {
    const { parts } = this;
    if (operation.kind === OperationKind.Append) return appendLimitOf(parts, bucket);
    return operation.kind === OperationKind.LoggedGet
      ? sessionReadLimit(parts.store.calls.sessionValueBytes(shardId))
      : 0;
  }

  private weighOldValues({ builder, shardId }: Group): void {
    builder.oldBytesOf = (command) => this.parts.store.oldValues.bytesFor(shardId, command);
  }

  /** Proposes again the writes that were blocked by a transaction, if their keys are now unlocked. */
  private retryFree(group: Group): void {
    const { clock, maps, store, groups, bounds } = this.parts;
    if (group.lockedWrites.length === 0) return;
    const free = takeFree(group, store);
    for (const { pending, session } of free) {
      pending.freeAt = momentOf(clock.nowMs());
      // Other writes may have used up the quota while this one waited.
      const delay = bounds?.delayOf(group, pending.operation);
      if (delay !== undefined)
        this.refusals.add(group, pending, errorResult(pending.operation.requestId, 'BUSY', delay));
      else this.gather(group, pending, session, maps.bucket(pending.operation.bucketId), clock.wallMs());
    }
    if (free.length > 0) groups.mark(group);
  }

  check(nowMs: number): void {
    this.refusals.inherited.prune();
    if (!this.mayHaveLockedWrites) return;
    this.mayHaveLockedWrites = false;
    for (const group of this.parts.groups) {
      if (group.lockedWrites.length === 0) continue;
      this.mayHaveLockedWrites = true;
      const operations = takeGivenUp(group, nowMs).map(({ pending }) => pending);
      for (const pending of operations) pending.freeAt = momentOf(nowMs);
      this.refuse(operations, group, (id) =>
        errorResult(id, 'BUSY', 'the key is locked by a transaction; retry shortly'),
      );
      if (operations.length > 0) this.parts.groups.schedule();
    }
    this.refusals.flush();
  }

  hasGathered({ builder }: Group): boolean {
    return !builder.isEmpty;
  }

  propose(group: Group): void {
    if (group.isHeld || (!group.builder.isEmpty && !this.pacing.admits(group))) return;
    const { bounds } = this.parts;
    bounds?.makeSpace(group);
    if (!group.builder.isEmpty) this.proposeGathered(group);
    bounds?.onProposed(group);
  }

  flush(nowMs: number): void {
    this.pacing.endTurn(nowMs);
  }

  private proposeGathered(group: Group): void {
    const { featureLevel } = this.parts.maps;
    group.builder.restamp(this.parts.clock.wallMs());
    for (const { data, batch, operations } of group.builder.take(featureLevel)) {
      const proposed = group.spans.propose(group.raft, data, featureLevel);
      if (typeof proposed !== 'string') {
        const proposedAt = momentOf(this.parts.clock.nowMs());
        const steps: WriteSteps = { proposedAt, durableAt: undefined, committedAt: undefined };
        for (const pending of operations) pending.steps = steps;
        group.proposals.push({ index: proposed.index, term: proposed.term, operations, steps });
        this.parts.store.foresee(group.shardId, batch);
      } else if (proposed === 'busy') {
        this.refuse(operations, group, (id) =>
          errorResult(id, 'BUSY', 'too many writes of this shard are waiting to be replicated; retry later'),
        );
      } else {
        this.refuseAsNotLeader(operations, group);
      }
    }
    this.refusals.flush();
  }

  /** Answers the operations of the applied entries. */
  onApplied(group: Group, applied: readonly AppliedEntry[]): void {
    const { proposals } = group;
    let done = 0;
    for (const { entry, outcomes } of applied) {
      const proposal = proposals[done];
      if (proposal === undefined || proposal.index > entry.index) continue;
      done++;
      if (proposal.term !== entry.term) {
        // Another leader's entry was committed at this index, so this proposal never will be.
        this.refuseAsNotLeader(proposal.operations, group);
        proposal.settle?.('lost');
        continue;
      }
      proposal.settle?.('applied');
      const { steps } = proposal;
      if (steps?.committedAt !== undefined) this.pacing.noteCommit(msBetween(steps.proposedAt, steps.committedAt));
      this.answerApplied(group, proposal.operations, outcomes, entry);
    }
    if (done > 0) proposals.splice(0, done);
    this.retryFree(group);
    this.refusals.flush();
  }

  private answerApplied(
    group: Group,
    operations: readonly PendingOperation[],
    outcomes: readonly Outcome[],
    entry: Entry,
  ): void {
    const { index } = entry;
    let batch: CommandBatch | undefined;
    for (let at = 0; at < operations.length; at++) {
      const pending = operations[at] as PendingOperation;
      const outcome = outcomes[at];
      if (outcome === undefined) continue;
      if (outcome === lockedOutcome) {
        batch ??= decodeCommandBatch(entry.data);
        const previous = outcomes[at - 1] === lockedOutcome ? group.lockedWrites.at(-1) : undefined;
        group.lockedWrites.push(lockedWrite(pending, batch, at, this.parts.clock, previous));
        this.mayHaveLockedWrites = true;
        continue;
      }
      const result = this.resultOf(pending, outcome);
      result.appliedIndex = index;
      if (outcome.code === OrderRefusal.Fenced) this.counters.writesFenced++;
      if (isUnrecorded(outcome)) this.refusals.add(group, pending, result);
      else this.parts.answers.answer(pending, result);
    }
  }

  private resultOf({ operation, steps }: PendingOperation, outcome: Outcome): OperationResult {
    const { kind } = operation;
    const result = okResult(operation.requestId, outcome.revision, outcome.found, outcome.oldValue);
    if (isLoggedRead(kind)) {
      result.servedLevel = ConsistencyLevel.Linearizable;
      result.expiresAtMs = outcome.number ?? 0;
    } else {
      if (operation.maxOldValueBytes > 0 || kind === OperationKind.Fence) result.found = outcome.oldValue !== undefined;
      else result.value = emptyBytes;
      if (outcome.number !== undefined) result.number = outcome.number;
    }
    if (kind === OperationKind.Fence)
      result.ageMs = Math.floor(msBetween((steps as WriteSteps).proposedAt, momentOf(this.parts.clock.nowMs())));
    if (outcome.code === okCode) return result;
    result.code = outcome.code;
    result.message = outcome === reusedIdOutcome ? reusedIdWords : messageOfOutcome(outcome.code, operation);
    if (kind === OperationKind.Append && codeOf(outcome.code) === 'TOO_LARGE')
      result.message += appendRemedyOf(this.parts, this.parts.maps.bucket(operation.bucketId));
    return result;
  }

  /** Fails the proposals of an ended leadership, whose outcome is unknown. */
  onRole(group: Group): void {
    const { leaderTerm, proposals } = group;
    // Proposals of the term that has just begun were made in this same turn, and are kept.
    const orphaned = proposals.findIndex(({ term }) => term === leaderTerm);
    this.giveUp(group, proposals.splice(0, orphaned < 0 ? proposals.length : orphaned));
    // A replica that no longer leads refuses the writes that it has not proposed yet. They were waiting for an earlier
    // log write, which may be stalled.
    if (leaderTerm > 0) return;
    for (const { operations } of group.builder.take()) this.refuseAsNotLeader(operations, group);
    this.refuseAsNotLeader(this.takeLocked(group), group);
    this.refusals.flush();
  }

  private takeLocked(group: Group): readonly PendingOperation[] {
    const locked = group.lockedWrites.map(({ pending }) => pending);
    group.lockedWrites = [];
    return locked;
  }

  /** Answers all writes of a removed replica. */
  onRemoved(group: Group): void {
    for (const { operations } of group.builder.take()) this.refuseAsNotLeader(operations, group);
    this.refuseAsNotLeader(this.takeLocked(group), group);
    this.refusals.flush();
    this.giveUp(group, group.proposals.splice(0));
  }

  private giveUp(group: Group, proposals: readonly PendingProposal[]): void {
    const { answers } = this.parts;
    for (const { operations, settle } of proposals) {
      settle?.('unknown');
      answers.answerAll(operations, (id) => answers.notLeader(id, group.leaderNode, true));
    }
  }

  private refuse(
    operations: readonly PendingOperation[],
    group: Group,
    result: (requestId: number) => OperationResult,
  ): void {
    for (const pending of operations) this.refusals.add(group, pending, result(pending.operation.requestId));
  }

  private refuseAsNotLeader(operations: readonly PendingOperation[], group: Group): void {
    const { answers } = this.parts;
    this.refuse(operations, group, (id) => answers.notLeader(id, group.leaderNode, false));
  }
}
