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
import { assert, compactTimestampOf, emptyBytes, msBetween, type ShardId } from '../../../../base/index.js';
import {
  type CommandBatch,
  ConsistencyLevel,
  countPageRecords,
  decodeCommandBatch,
  errorCodeOf,
  isLoggedRead,
  type MapBucket,
  maxLoggedReadBytes,
  type OperationBatch,
  OperationKind,
  type OperationResult,
  OrderRefusal,
  okCode,
  type SessionReference,
} from '../../../../protocol/wire/index.js';
import type { RaftEntry } from '../../../../raft/index.js';
import {
  type AppliedEntry,
  lockedOutcome,
  type Outcome,
  reusedIdOutcome,
} from '../../../../storage/state-machine/index.js';
import type { HostContext } from '../../context.js';
import type { AppliedListener, Proposer, RoleListener, TurnFlusher } from '../../event-loop/subscribers.js';
import type { RaftGroup } from '../../groups/group.js';
import type { PendingNodeOperation, PendingProposal, WriteStepTimestamps } from '../../groups/pending.js';
import type { BucketQuotas } from '../../quotas/bucket-quotas.js';
import type { OperationResponder } from '../operation-responder.js';
import {
  errorResult,
  locksSuspendedResult,
  messageOfOutcome,
  okResult,
  orderRefusalResult,
  reusedIdMessage,
  reusedSequenceMessage,
} from '../results.js';
import { LeaseMemory } from '../validation/lease-memory.js';
import { LeaseRules } from '../validation/lease-rules.js';
import { appliesDefaultTtl } from '../validation/operation-validator.js';
import { convertToRefusal, isRefusableViaLog, validateBucketLimits } from '../validation/oversized-writes.js';
import { isPageKind, validatePageAgainstSettings } from '../validation/page-checks.js';
import { appendAdviceOf, appendLimitOf } from '../validation/value-limit.js';
import { createLockedWrite, takeTimedOut, takeUnlocked } from './locked-writes.js';
import { type CpuState, ProposalPacing } from './proposal-pacing.js';
import { WriteRefusals } from './write-refusals.js';

export type ShardWritesDeps = HostContext & {
  readonly responder: OperationResponder;
  readonly cpu?: CpuState | undefined;
  readonly quotas?: Pick<BucketQuotas, 'quotaDelayReason' | 'reserveQuota' | 'proposeEvictions' | 'onProposed'>;
};

const isUnrecordedRefusal = ({ code }: Outcome): boolean =>
  code !== okCode &&
  (code === OrderRefusal.OutOfOrder || code === OrderRefusal.Fenced || errorCodeOf(code) === 'WRONG_SHARD');

export class ShardWrites implements Proposer, AppliedListener, RoleListener, TurnFlusher {
  readonly counters = { puts: 0, deletes: 0, leasesRefused: 0, loggedReads: 0, writesFenced: 0 };
  private mayHaveLockedWrites = false;
  readonly refusals: WriteRefusals;
  private readonly leaseRules: LeaseRules;
  private readonly leaseMemory: LeaseMemory;
  readonly pacing: ProposalPacing;

  constructor(private readonly deps: ShardWritesDeps) {
    this.refusals = new WriteRefusals(deps);
    this.leaseRules = new LeaseRules(deps.store);
    this.leaseMemory = new LeaseMemory(deps, this.counters);
    this.pacing = new ProposalPacing(deps.clock, deps.groups, deps.cpu);
  }

  /** `wallMs` is the time that all replicas use when they apply the write. The caller must flush `refusals`. */
  enqueue(
    group: RaftGroup,
    pendingOp: PendingNodeOperation,
    batch: OperationBatch,
    bucket: MapBucket | undefined,
    wallMs: number,
  ): void {
    const { responder } = this.deps;
    const { operation } = pendingOp;
    const { kind } = operation;
    if (kind === OperationKind.Delete || kind === OperationKind.Purge || kind === OperationKind.Trim)
      this.counters.deletes++;
    else if (isLoggedRead(kind)) this.counters.loggedReads++;
    else if (kind !== OperationKind.Fence && kind !== OperationKind.FenceKey)
      this.counters.puts += isPageKind(kind)
        ? countPageRecords(operation.value, kind === OperationKind.RestorePage)
        : 1;
    if (bucket !== undefined && isRefusableViaLog(operation, bucket)) {
      const limitError = validateBucketLimits(operation, bucket, this.deps.localMap.featureLevel);
      if (limitError !== undefined) convertToRefusal(operation, limitError);
    }
    const pageError =
      bucket && kind === OperationKind.PutPage ? validatePageAgainstSettings(operation, bucket, this.deps) : undefined;
    if (pageError !== undefined) convertToRefusal(operation, pageError);
    // This counts the operation's bytes, so its value must not change afterwards.
    responder.beginInflight(pendingOp);
    if (operation.ttlMs === 0 && appliesDefaultTtl(operation.kind)) {
      operation.ttlMs = this.leaseRules.defaultTtlMs(operation, bucket);
      if (operation.ttlMs > 0) operation.isDefaultTtl = true;
    }
    // A lease's TTL runs on the monotonic clock, so it needs no allowance for disagreeing wall clocks.
    if (operation.ttlMs > 0 && operation.kind !== OperationKind.GrantLease)
      operation.ttlMs += this.deps.clock.ttlSkewMarginMs;
    const leaseMemoryError = this.leaseMemory.checkLeaseMemoryLimit(group.shardId, operation);
    if (leaseMemoryError !== undefined) {
      this.refusals.add(group, pendingOp, errorResult(operation.requestId, 'TOO_LARGE', leaseMemoryError));
      return;
    }
    const retryLaterRefusal =
      this.checkPendingBucketDrop(group, pendingOp, batch.mapEpoch) ??
      (bucket && this.leaseRules.checkReplacedBucketLeases(group.shardId, operation, bucket));
    const isLockFrozen = this.leaseRules.isLockFrozenAfterRecovery(operation, this.deps.localMap.current, wallMs);
    if (retryLaterRefusal !== undefined || isLockFrozen) {
      this.refusals.add(group, pendingOp, retryLaterRefusal ?? locksSuspendedResult(operation.requestId));
      return;
    }
    this.addToBatch(group, pendingOp, batch, bucket, wallMs);
  }

  /**
   * A forwarded write may have been meant for a replaced bucket, whose fences hold elsewhere only once it is dropped. And
   * the anchor of a transaction becomes void only then.
   */
  private checkPendingBucketDrop(
    { shardId }: RaftGroup,
    { operation, transactionStep }: PendingNodeOperation,
    mapEpoch: number,
  ): OperationResult | undefined {
    const { store, localMap } = this.deps;
    const isFenced =
      operation.writer && store.isFencedInUndroppedBucket(shardId, operation.writer, localMap.removedBuckets);
    if (!isFenced && !(transactionStep?.anchorClient?.length && this.mayHaveUndroppedBucket(shardId, mapEpoch)))
      return undefined;
    return errorResult(
      operation.requestId,
      'BUSY',
      'the write must wait until the removal of a bucket has finished; retry shortly',
    );
  }

  /** `mapEpoch` is that of the sender's map, which may lack a bucket that this node's still has. */
  private mayHaveUndroppedBucket(shardId: ShardId, mapEpoch: number): boolean {
    const { store, localMap } = this.deps;
    return mapEpoch > localMap.current.epoch || localMap.removedBuckets.size > store.droppedBuckets(shardId).size;
  }

  private addToBatch(
    group: RaftGroup,
    pendingOp: PendingNodeOperation,
    session: SessionReference,
    bucket: MapBucket | undefined,
    wallMs: number,
  ): void {
    const maxValueBytes = this.valueLimitOf(group, pendingOp, bucket);
    const fullBuckets = this.deps.quotas?.reserveQuota(group, pendingOp.operation);
    if (group.commandBuilder.oldValueBytesOf === undefined) this.attachOldValueSizer(group);
    if (!group.commandBuilder.add(pendingOp, session, wallMs, maxValueBytes, bucket?.history, fullBuckets)) {
      this.refusals.add(group, pendingOp, orderRefusalResult(pendingOp.operation.requestId, OrderRefusal.OutOfOrder));
      return;
    }
    const valueBytes = pendingOp.operation.value.length;
    if (typeof pendingOp.replyTo === 'string') this.pacing.recordRemoteWrite(valueBytes);
    else this.pacing.recordLocalWrite(valueBytes, this.deps.responder.inflightWrites);
  }

  private valueLimitOf(
    { shardId }: RaftGroup,
    { operation }: PendingNodeOperation,
    bucket: MapBucket | undefined,
  ): number {
    const { deps } = this;
    if (operation.kind === OperationKind.Append) return appendLimitOf(deps, bucket, operation.key);
    return operation.kind === OperationKind.LoggedGet ? maxLoggedReadBytes(deps.store.sessionValueBytes(shardId)) : 0;
  }

  private attachOldValueSizer({ commandBuilder, shardId }: RaftGroup): void {
    commandBuilder.oldValueBytesOf = (command, step) =>
      this.deps.store.oldValueBudget.estimateBytes(shardId, command, step);
  }

  /** Proposes again the writes that were blocked by a transaction, if their keys are now unlocked. */
  private retryUnlockedWrites(group: RaftGroup): void {
    const { clock, localMap, store, groups, quotas } = this.deps;
    if (group.lockedWrites.length === 0) return;
    const unlockedWrites = takeUnlocked(group, store);
    for (const { pendingOp, session } of unlockedWrites) {
      pendingOp.unlockedAt = compactTimestampOf(clock.nowMs());
      // Other writes may have used up the quota while this one waited.
      const quotaDelayReason = quotas?.quotaDelayReason(group, pendingOp.operation);
      if (quotaDelayReason !== undefined)
        this.refusals.add(group, pendingOp, errorResult(pendingOp.operation.requestId, 'BUSY', quotaDelayReason));
      else this.addToBatch(group, pendingOp, session, localMap.bucket(pendingOp.operation.bucketId), clock.wallMs());
    }
    if (unlockedWrites.length > 0) groups.markForTurn(group);
  }

  onTick(nowMs: number): void {
    this.refusals.inheritedWrites.prune();
    if (!this.mayHaveLockedWrites) return;
    this.mayHaveLockedWrites = false;
    for (const group of this.deps.groups) {
      if (group.lockedWrites.length === 0) continue;
      this.mayHaveLockedWrites = true;
      const operations = takeTimedOut(group, nowMs).map(({ pendingOp }) => pendingOp);
      for (const pendingOp of operations) pendingOp.unlockedAt = compactTimestampOf(nowMs);
      this.refuse(operations, group, (id) =>
        errorResult(id, 'BUSY', 'the key is locked by a transaction; retry shortly'),
      );
      if (operations.length > 0) this.deps.groups.scheduleTurn();
    }
    this.refusals.flush();
  }

  hasPendingCommands({ commandBuilder }: RaftGroup): boolean {
    return !commandBuilder.isEmpty;
  }

  propose(group: RaftGroup): void {
    if (group.areWritesPaused || (!group.commandBuilder.isEmpty && !this.pacing.admitsProposal(group))) return;
    const { quotas } = this.deps;
    quotas?.proposeEvictions(group);
    if (!group.commandBuilder.isEmpty) this.proposeBatch(group);
    quotas?.onProposed(group);
  }

  flush(nowMs: number): void {
    this.pacing.endTurn(nowMs);
  }

  private proposeBatch(group: RaftGroup): void {
    const { featureLevel } = this.deps.localMap;
    group.commandBuilder.restamp(this.deps.clock.wallMs());
    for (const { data, batch, operations } of group.commandBuilder.takeEntries(featureLevel)) {
      const proposeResult = group.spanOpener.propose(group.raft, data);
      if (typeof proposeResult !== 'string') {
        const proposedAt = compactTimestampOf(this.deps.clock.nowMs());
        const stepTimestamps: WriteStepTimestamps = { proposedAt, durableAt: undefined, committedAt: undefined };
        for (const pendingOp of operations) pendingOp.steps = stepTimestamps;
        group.proposals.push({ index: proposeResult.index, term: proposeResult.term, operations, stepTimestamps });
        this.deps.store.prefetch(group.shardId, batch, operations);
      } else if (proposeResult === 'busy') {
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
  onApplied(group: RaftGroup, appliedEntries: readonly AppliedEntry[]): void {
    const { proposals } = group;
    let settledCount = 0;
    for (const { entry, outcomes } of appliedEntries) {
      const proposal = proposals[settledCount];
      if (proposal === undefined || proposal.index > entry.index) continue;
      settledCount++;
      if (proposal.term !== entry.term) {
        // Another leader's entry was committed at this index, so this proposal never will be.
        this.refuseAsNotLeader(proposal.operations, group);
        proposal.onOutcome?.('lost');
        continue;
      }
      assert(proposal.index === entry.index, 'proposals are in log order, and each gets the outcomes of its own entry');
      proposal.onOutcome?.('applied');
      const { stepTimestamps } = proposal;
      if (stepTimestamps?.committedAt !== undefined)
        this.pacing.recordCommit(msBetween(stepTimestamps.proposedAt, stepTimestamps.committedAt));
      this.respondToApplied(group, proposal.operations, outcomes, entry);
    }
    if (settledCount > 0) proposals.splice(0, settledCount);
    this.retryUnlockedWrites(group);
    this.refusals.flush();
  }

  private respondToApplied(
    group: RaftGroup,
    operations: readonly PendingNodeOperation[],
    outcomes: readonly Outcome[],
    entry: RaftEntry,
  ): void {
    const { index } = entry;
    let batch: CommandBatch | undefined;
    for (let position = 0; position < operations.length; position++) {
      const pendingOp = operations[position] as PendingNodeOperation;
      const outcome = outcomes[position];
      if (outcome === undefined) continue;
      if (outcome === lockedOutcome) {
        batch ??= decodeCommandBatch(entry.data);
        const previous = outcomes[position - 1] === lockedOutcome ? group.lockedWrites.at(-1) : undefined;
        group.lockedWrites.push(createLockedWrite(pendingOp, batch, position, this.deps.clock, previous));
        this.mayHaveLockedWrites = true;
        continue;
      }
      const result = this.resultOf(pendingOp, outcome);
      result.appliedIndex = index;
      if (outcome.code === OrderRefusal.Fenced) this.counters.writesFenced++;
      if (isUnrecordedRefusal(outcome)) this.refusals.add(group, pendingOp, result);
      else this.deps.responder.respond(pendingOp, result);
    }
  }

  private resultOf({ operation, steps, transactionStep }: PendingNodeOperation, outcome: Outcome): OperationResult {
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
      result.ageMs = Math.floor(
        msBetween((steps as WriteStepTimestamps).proposedAt, compactTimestampOf(this.deps.clock.nowMs())),
      );
    if (outcome.code === okCode) return result;
    result.code = outcome.code;
    const hasSession = operation.ackedBelow || transactionStep?.requestAckedBelow;
    if (outcome === reusedIdOutcome) result.message = hasSession ? reusedSequenceMessage : reusedIdMessage;
    else result.message = messageOfOutcome(outcome.code, operation);
    if (kind === OperationKind.Append && errorCodeOf(outcome.code) === 'TOO_LARGE')
      result.message += appendAdviceOf(this.deps, this.deps.localMap.bucket(operation.bucketId), operation.key);
    return result;
  }

  /** Fails the proposals of an ended leadership, whose outcome is unknown. */
  onRole(group: RaftGroup): void {
    const { leaderTerm, proposals } = group;
    // Proposals of the term that has just begun were made in this same turn, and are kept.
    const firstCurrentIndex = proposals.findIndex(({ term }) => term === leaderTerm);
    this.failProposals(group, proposals.splice(0, firstCurrentIndex < 0 ? proposals.length : firstCurrentIndex));
    // A replica that no longer leads refuses the writes that it has not proposed yet. They were waiting for an earlier
    // log write, which may be stalled.
    if (leaderTerm > 0) return;
    for (const { operations } of group.commandBuilder.takeEntries()) this.refuseAsNotLeader(operations, group);
    this.refuseAsNotLeader(this.takeLockedWrites(group), group);
    this.refusals.flush();
  }

  private takeLockedWrites(group: RaftGroup): readonly PendingNodeOperation[] {
    const lockedOperations = group.lockedWrites.map(({ pendingOp }) => pendingOp);
    group.lockedWrites = [];
    return lockedOperations;
  }

  /** Answers all writes of a removed replica. */
  onRemoved(group: RaftGroup): void {
    for (const { operations } of group.commandBuilder.takeEntries()) this.refuseAsNotLeader(operations, group);
    this.refuseAsNotLeader(this.takeLockedWrites(group), group);
    this.refusals.flush();
    this.failProposals(group, group.proposals.splice(0));
  }

  private failProposals(group: RaftGroup, proposals: readonly PendingProposal[]): void {
    const { responder } = this.deps;
    for (const { operations, onOutcome } of proposals) {
      onOutcome?.('unknown');
      responder.respondToAll(operations, (id) => responder.notLeaderResult(id, group.leaderNode, true));
    }
  }

  private refuse(
    operations: readonly PendingNodeOperation[],
    group: RaftGroup,
    resultFor: (requestId: number) => OperationResult,
  ): void {
    for (const pendingOp of operations) this.refusals.add(group, pendingOp, resultFor(pendingOp.operation.requestId));
  }

  private refuseAsNotLeader(operations: readonly PendingNodeOperation[], group: RaftGroup): void {
    const { responder } = this.deps;
    this.refuse(operations, group, (id) => responder.notLeaderResult(id, group.leaderNode, false));
  }
}
