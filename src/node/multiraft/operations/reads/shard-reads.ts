/**
 * The read path of a node. Reads at weak consistency levels are served at once by any replica. Linearizable and lease
 * reads wait until leadership is confirmed and the read index is applied.
 *
 * Invariants:
 * 1. A linearizable or lease read is served only after the Raft core has confirmed an index (by ReadIndex, a term check
 *    or the leader lease) and that index is applied.
 * 2. It sees every write to its key that was committed before it arrived, including a transaction decided in another
 *    shard.
 */
import { append, type Clock, type CompactTimestamp, compactTimestampOf, pushOrCreate } from '../../../../base/index.js';
import type { Bus, LargeResponsePacer } from '../../../../protocol/transport/index.js';
import {
  ConsistencyLevel,
  gatesBucket,
  isExistingLeaseOperation,
  type KeyLock,
} from '../../../../protocol/wire/index.js';
import type { ReadState } from '../../../../raft/index.js';
import type { StateMachine } from '../../../../storage/state-machine/index.js';
import type { AppliedListener, ReadIndexRequester, TurnFlusher } from '../../event-loop/subscribers.js';
import type { RaftGroup } from '../../groups/group.js';
import type { RaftGroups } from '../../groups/groups.js';
import type { PendingNodeOperation, ReadIndexCallback, ReadRound, ReadStepTimestamps } from '../../groups/pending.js';
import type { LocalMap } from '../../map/local-map.js';
import type { BucketQuotas } from '../../quotas/bucket-quotas.js';
import { type LockResolver, mayHideWrite } from '../../transactions/lock-resolver.js';
import type { OperationResponder } from '../operation-responder.js';
import { errorResult } from '../results.js';
import { LeaderReads, type ServableRead } from './leader-reads.js';
import { LocalReplicaReads } from './replica-reads.js';
import type { TermChecks } from './term-checks.js';

const noDroppedReads: readonly unknown[] = [];
const undecidedLockMessage =
  'the key is locked by a transaction, and the shard that decides its outcome is not responding; retry later';

/** Serves lease operations for the shards led here. */
type LeaseServer = { serve(group: RaftGroup, pendingOp: PendingNodeOperation): void };

export type ShardReadsDeps = {
  readonly leases: LeaseServer;
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly largeResponses: LargeResponsePacer;
  readonly groups: RaftGroups;
  readonly localMap: Pick<LocalMap, 'bucket'>;
  readonly quotas?: Pick<BucketQuotas, 'recordRead'>;
  readonly responder: OperationResponder;
  readonly lockResolver: Pick<LockResolver, 'resolveOutcomes'>;
  readonly termChecks: Pick<TermChecks, 'beginTermCheck'>;
};

/** Creates the shared timestamps for reads that are confirmed to have arrived while this replica led. */
function stampReadsConfirmed(
  reads: readonly PendingNodeOperation[],
  confirmedAt: CompactTimestamp,
): ReadStepTimestamps {
  const steps: ReadStepTimestamps = { confirmedAt, appliedAt: undefined };
  for (const pendingOp of reads) pendingOp.steps = steps;
  return steps;
}

export class ShardReads implements ReadIndexRequester, AppliedListener, TurnFlusher {
  readonly counters = { gets: 0 };
  private readonly replicaReads: LocalReplicaReads;
  private readonly leaderReads: LeaderReads;
  /**
   * For each read of a locked key, how many times the transaction's primary shard was queried. After a query, the
   * decisions made before it are visible here.
   */
  private readonly primaryQueryCounts = new WeakMap<PendingNodeOperation, number>();

  constructor(private readonly deps: ShardReadsDeps) {
    this.replicaReads = new LocalReplicaReads(deps);
    this.leaderReads = new LeaderReads({
      ...deps,
      respond: ({ pendingOp }, result, shouldSendNow) => deps.responder.respond(pendingOp, result, shouldSendNow),
      deferIfLocked: (read) => this.deferIfLocked(read),
    });
  }

  /** Serves a read at a level that any replica may answer. Returns false if it needs the leader after all. */
  tryServeFromReplica(group: RaftGroup, pendingOp: PendingNodeOperation): boolean {
    const { responder } = this.deps;
    // The read is counted first, because it may be answered before the call returns.
    responder.inflightCount++;
    if (this.replicaReads.serve(group, pendingOp)) {
      this.counters.gets++;
      return true;
    }
    responder.inflightCount--;
    return false;
  }

  /** Queues a read for a group led here. */
  enqueue(group: RaftGroup, pendingOp: PendingNodeOperation): void {
    this.deps.responder.inflightCount++;
    this.counters.gets++;
    if (pendingOp.operation.level === ConsistencyLevel.Lease) group.newLeaseReads.push(pendingOp);
    else group.newReads = pushOrCreate(group.newReads, pendingOp);
  }

  private deferIfLocked({ pendingOp, group }: ServableRead): boolean {
    const { store, lockResolver, responder } = this.deps;
    const table = store.transactionsIn(group.shardId);
    if (!table.hasLocks) return false;
    const lock = table.lockOf(pendingOp.operation);
    if (!mayHideWrite(lock)) return false;
    const queryCount = this.primaryQueryCounts.get(pendingOp) ?? 0;
    // One query of the primary shard is enough if the key has a value. If it has none, the old value may have expired
    // after that query, with a new one committed in between. A second query, made after the expiry, settles it.
    if (queryCount > 1 || (queryCount === 1 && this.hasCachedValue(pendingOp))) return false;
    lockResolver.resolveOutcomes(group, [lock], (isOutcomeKnown) => {
      pendingOp.unlockedAt = this.now;
      this.primaryQueryCounts.set(pendingOp, queryCount + 1);
      if (isOutcomeKnown) this.requeue(group, pendingOp);
      else responder.respond(pendingOp, errorResult(pendingOp.operation.requestId, 'NO_QUORUM', undecidedLockMessage));
    });
    return true;
  }

  /** Whether the cache has an unexpired value for the key. */
  private hasCachedValue({ operation: { bucketId, key } }: PendingNodeOperation): boolean {
    const cachedEntry = this.deps.store.getCached(bucketId, key, this.deps.clock.wallMs(), 0);
    return typeof cachedEntry === 'number' || cachedEntry?.value !== undefined;
  }

  /** Repeats ReadIndex for the read, because only a newer leader may know the transaction's outcome. */
  private requeue(group: RaftGroup, pendingOp: PendingNodeOperation): void {
    if (group.isRemoved) this.deps.responder.respondNotLeader([pendingOp], group);
    else {
      group.newReads = pushOrCreate(group.newReads, pendingOp);
      this.deps.groups.markForTurn(group);
    }
  }

  /**
   * Calls back with a current read index once it is applied, along with all transactions decided by now. Calls back
   * with undefined if this replica does not lead the shard.
   */
  confirmReadIndex(group: RaftGroup, confirmation: ReadIndexCallback): void {
    const { lockResolver } = this.deps;
    this.confirmIgnoringLocks(group, (index) => {
      const blockingLocks = index === undefined ? [] : this.locksHidingWrites(group);
      if (blockingLocks.length === 0) confirmation(index);
      else
        lockResolver.resolveOutcomes(group, blockingLocks, (isOutcomeKnown) => {
          if (isOutcomeKnown) this.confirmIgnoringLocks(group, confirmation);
          else confirmation(undefined);
        });
    });
  }

  /**
   * The locks that may hide a committed write. Locks on gates (the internal keys on which writes of the same unique
   * value conflict) are excluded, because no scan, find or watch shows those keys.
   */
  locksHidingWrites({ shardId }: RaftGroup): readonly KeyLock[] {
    const { store, localMap } = this.deps;
    const table = store.transactionsIn(shardId);
    if (!table.hasLocks) return [];
    const gatesId = localMap.bucket(gatesBucket.id) === gatesBucket ? gatesBucket.id : undefined;
    const locks: KeyLock[] = [];
    for (const { bucketId, lock } of table.locks) if (bucketId !== gatesId && mayHideWrite(lock)) locks.push(lock);
    return locks;
  }

  /** Like `confirmReadIndex`, but does not wait for the outcome of transactions that have locked keys. */
  confirmIgnoringLocks(group: RaftGroup, confirmation: ReadIndexCallback): void {
    const { groups } = this.deps;
    if (!group.raft.isLeader || groups.isShuttingDown) {
      confirmation(undefined);
      return;
    }
    group.newConfirmations.push(confirmation);
    groups.markForTurn(group);
  }

  /** Combines this turn's reads into one term check or, failing that, one ReadIndex round. */
  requestReadIndex(group: RaftGroup, nowMs: number): void {
    // Only a round renews the lease, and tells a follower that waits for a confirmation what is committed.
    const isLeaseMissing = group.newLeaseReads.length > 0 && !this.tryLeaseReads(group, nowMs);
    const needsHeartbeatRound = isLeaseMissing || group.newConfirmations.length > 0;
    if (group.newReads.length > 0 || group.newConfirmations.length > 0) this.beginRound(group, needsHeartbeatRound);
  }

  private beginRound(group: RaftGroup, needsHeartbeatRound: boolean): void {
    const { raft } = group;
    const round: ReadRound = { reads: group.newReads, confirmations: group.newConfirmations };
    group.newReads = [];
    group.newConfirmations = [];
    const onTermChecked = (index: number): void => this.onTermChecked(group, round, index);
    if (needsHeartbeatRound || !raft.isLeader || !this.deps.termChecks.beginTermCheck(group, onTermChecked))
      this.requestHeartbeatRound(group, round);
  }

  private requestHeartbeatRound(group: RaftGroup, round: ReadRound): void {
    if (group.isRemoved || group.raft.readIndex(round) === 'notLeader') this.rejectRound(round, group);
  }

  private onTermChecked(group: RaftGroup, round: ReadRound, index: number): void {
    if (index > 0) this.onReadStates(group, [{ context: round, index }], noDroppedReads);
    else {
      this.requestHeartbeatRound(group, round);
      this.deps.groups.markForTurn(group);
    }
  }

  /** Serves lease reads under the leader lease. Without a valid lease, they fall back to ReadIndex, and it returns false. */
  private tryLeaseReads(group: RaftGroup, nowMs: number): boolean {
    const { raft, newLeaseReads: reads } = group;
    group.newLeaseReads = [];
    if (!raft.tryUseLeaseForRead(nowMs)) {
      append(group.newReads, reads);
      return false;
    }
    const now = compactTimestampOf(nowMs);
    const stepTimestamps = stampReadsConfirmed(reads, now);
    group.addWaitingReads({
      index: raft.leaseReadIndex,
      level: ConsistencyLevel.Lease,
      reads,
      confirmations: [],
      stepTimestamps,
    });
    this.serveAppliedReads(group, now);
    return true;
  }

  onReadStates(group: RaftGroup, readStates: readonly ReadState[], droppedContexts: readonly unknown[]): void {
    for (const context of droppedContexts) this.rejectRound(context as ReadRound, group);
    if (readStates.length === 0) return;
    const { now } = this;
    for (const { context, index } of readStates) {
      const { reads, confirmations } = context as ReadRound;
      const stepTimestamps = stampReadsConfirmed(reads, now);
      group.addWaitingReads({ index, level: ConsistencyLevel.Linearizable, reads, confirmations, stepTimestamps });
    }
    this.serveAppliedReads(group, now);
  }

  onApplied(group: RaftGroup): void {
    if (group.waitingReads.length > 0) this.serveAppliedReads(group, this.now);
  }

  private get now(): CompactTimestamp {
    return compactTimestampOf(this.deps.clock.nowMs());
  }

  /** Dequeues the reads whose index is applied. They are served at the end of the turn. */
  serveAppliedReads(group: RaftGroup, now = this.now): void {
    const { waitingReads } = group;
    const { appliedIndex } = group.raft;
    let readyCount = 0;
    for (const readBatch of waitingReads) {
      if (readBatch.index > appliedIndex) break;
      readyCount++;
    }
    if (readyCount === 0) return;
    for (const readBatch of waitingReads.splice(0, readyCount)) {
      if (readBatch.stepTimestamps !== undefined) readBatch.stepTimestamps.appliedAt = now;
      for (const pendingOp of readBatch.reads) {
        if (isExistingLeaseOperation(pendingOp.operation.kind)) this.deps.leases.serve(group, pendingOp);
        else this.leaderReads.add({ pendingOp, level: readBatch.level, group });
      }
      for (const confirmation of readBatch.confirmations) confirmation(readBatch.index);
    }
  }

  flush(): void {
    this.leaderReads.serve();
  }

  /** Fails or redirects the waiting reads of a replica that can apply no more entries. */
  failWaitingReads(group: RaftGroup): void {
    const { responder, groups } = this.deps;
    for (const { reads, confirmations } of group.waitingReads.splice(0)) {
      responder.respondToAll(reads, (id) => responder.stuckResult(id, group));
      for (const confirmation of confirmations) confirmation(undefined);
    }
    groups.scheduleTurn();
  }

  onRemoved(group: RaftGroup): void {
    for (const context of group.raft.takePendingReads()) this.rejectRound(context as ReadRound, group);
    const rounds = [...group.waitingReads.splice(0), { reads: group.newReads, confirmations: group.newConfirmations }];
    for (const round of rounds) this.rejectRound(round, group);
    this.deps.responder.respondNotLeader(group.newLeaseReads, group);
    group.newReads = [];
    group.newLeaseReads = [];
    group.newConfirmations = [];
  }

  private rejectRound(round: ReadRound, group: RaftGroup): void {
    this.deps.responder.respondNotLeader(round.reads, group);
    for (const confirmation of round.confirmations) confirmation(undefined);
  }
}
