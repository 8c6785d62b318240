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
import { append, type Clock, type Moment, momentOf, withItem } from '../../../base/index.js';
import type { Bus, LargeResponses } from '../../../protocol/transport/index.js';
import { ConsistencyLevel, gatesBucket, isLeaseKind, type KeyLock } from '../../../protocol/wire/index.js';
import type { ReadState } from '../../../raft/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { AppliedFollower, ReadIndexRequester, TurnEnder } from '../event-loop/subscribers.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { Confirmation, PendingOperation, ReadRound, ReadSteps } from '../groups/pending.js';
import type { LocalMap } from '../map/local-map.js';
import type { BucketQuotas } from '../quotas/bucket-quotas.js';
import { type LockResolver, mayHide } from '../transactions/lock-resolver.js';
import type { Answers } from './answers.js';
import { LeaderReads, type ServableRead } from './leader-reads.js';
import { LocalReplicaReads } from './replica-reads.js';
import { errorResult } from './results.js';
import type { TermChecks } from './term-checks.js';

const nothingDropped: readonly unknown[] = [];
const unsettled =
  'the key is locked by a transaction, and the shard that decides its outcome is not responding; retry later';

/** Serves lease operations for the shards led here. */
export type LeaseServer = { serve(group: Group, pending: PendingOperation): void };

export type ShardReadsParts = {
  readonly leases: LeaseServer;
  readonly bus: Pick<Bus, 'maxPayloadBytes'>;
  readonly clock: Clock;
  readonly store: StateMachine;
  readonly largeAnswers: LargeResponses;
  readonly groups: RaftGroups;
  readonly maps: Pick<LocalMap, 'bucket'>;
  readonly bounds?: Pick<BucketQuotas, 'noteRead'>;
  readonly answers: Answers;
  readonly lockResolver: Pick<LockResolver, 'reveal'>;
  readonly termChecks: Pick<TermChecks, 'begin'>;
};

/** Creates the shared timestamps for reads that are confirmed to have arrived while this replica led. */
function confirmedSteps(reads: readonly PendingOperation[], confirmedAt: Moment): ReadSteps {
  const steps: ReadSteps = { confirmedAt, appliedAt: undefined };
  for (const pending of reads) pending.steps = steps;
  return steps;
}

export class ShardReads implements ReadIndexRequester, AppliedFollower, TurnEnder {
  readonly counters = { gets: 0 };
  private readonly replicaReads: LocalReplicaReads;
  private readonly leaderReads: LeaderReads;
  /**
   * For each read of a locked key, how many times the transaction's primary shard was queried. After a query, the
   * decisions made before it are visible here.
   */
  private readonly informed = new WeakMap<PendingOperation, number>();

  constructor(private readonly parts: ShardReadsParts) {
    this.replicaReads = new LocalReplicaReads(parts);
    this.leaderReads = new LeaderReads({
      ...parts,
      answer: ({ pending }, result, isInTurn) => parts.answers.answer(pending, result, isInTurn),
      waitsForTransaction: (read) => this.waitsForTransaction(read),
    });
  }

  /** Serves a read at a level that any replica may answer. Returns false if it needs the leader after all. */
  takeForReplica(group: Group, pending: PendingOperation): boolean {
    const { answers } = this.parts;
    // The read is counted first, because it may be answered before the call returns.
    answers.inflight++;
    if (this.replicaReads.serve(group, pending)) {
      this.counters.gets++;
      return true;
    }
    answers.inflight--;
    return false;
  }

  /** Queues a read for a group led here. */
  take(group: Group, pending: PendingOperation): void {
    this.parts.answers.inflight++;
    this.counters.gets++;
    if (pending.operation.level === ConsistencyLevel.Lease) group.newLeaseReads.push(pending);
    else group.newReads = withItem(group.newReads, pending);
  }

  private waitsForTransaction({ pending, group }: ServableRead): boolean {
    const { store, lockResolver, answers } = this.parts;
    const table = store.transactionsIn(group.shardId);
    if (!table.hasLocks) return false;
    const lock = table.lockOf(pending.operation);
    if (!mayHide(lock)) return false;
    const asked = this.informed.get(pending) ?? 0;
    // One query of the primary shard is enough if the key has a value. If it has none, the old value may have expired
    // after that query, with a new one committed in between. A second query, made after the expiry, settles it.
    if (asked > 1 || (asked === 1 && this.isThere(pending))) return false;
    lockResolver.reveal(group, [lock], (isKnown) => {
      pending.freeAt = this.now;
      this.informed.set(pending, asked + 1);
      if (isKnown) this.takeAgain(group, pending);
      else answers.answer(pending, errorResult(pending.operation.requestId, 'NO_QUORUM', unsettled));
    });
    return true;
  }

  /** Whether the cache has an unexpired value for the key. */
  private isThere({ operation: { bucketId, key } }: PendingOperation): boolean {
    const found = this.parts.store.getNow(bucketId, key, this.parts.clock.wallMs(), 0);
    return typeof found === 'number' || found?.value !== undefined;
  }

  /** Repeats ReadIndex for the read, because only a newer leader may know the transaction's outcome. */
  private takeAgain(group: Group, pending: PendingOperation): void {
    if (group.isRemoved) this.parts.answers.answerNotLeader([pending], group);
    else {
      group.newReads = withItem(group.newReads, pending);
      this.parts.groups.mark(group);
    }
  }

  /**
   * Calls back with a current read index once it is applied, along with all transactions decided by now. Calls back
   * with undefined if this replica does not lead the shard.
   */
  confirm(group: Group, confirmation: Confirmation): void {
    const { lockResolver } = this.parts;
    this.confirmLog(group, (index) => {
      const hiding = index === undefined ? [] : this.hidingLocks(group);
      if (hiding.length === 0) confirmation(index);
      else
        lockResolver.reveal(group, hiding, (isKnown) => {
          if (isKnown) this.confirmLog(group, confirmation);
          else confirmation(undefined);
        });
    });
  }

  /**
   * The locks that may hide a committed write. Locks on gates (the internal keys on which writes of the same unique
   * value conflict) are excluded, because no scan, find or watch shows those keys.
   */
  hidingLocks({ shardId }: Group): readonly KeyLock[] {
    const { store, maps } = this.parts;
    const table = store.transactionsIn(shardId);
    if (!table.hasLocks) return [];
    const gates = maps.bucket(gatesBucket.id) === gatesBucket ? gatesBucket.id : undefined;
    const locks: KeyLock[] = [];
    for (const { bucketId, lock } of table.locks) if (bucketId !== gates && mayHide(lock)) locks.push(lock);
    return locks;
  }

  /** Like `confirm`, but does not wait for the outcome of transactions that have locked keys. */
  confirmLog(group: Group, confirmation: Confirmation): void {
    const { groups } = this.parts;
    if (!group.raft.isLeader || groups.isParting) {
      confirmation(undefined);
      return;
    }
    group.newConfirmations.push(confirmation);
    groups.mark(group);
  }

  /** Combines this turn's reads into one term check or, failing that, one ReadIndex round. */
  ask(group: Group, nowMs: number): void {
    // Only a round renews the lease, and tells a follower that waits for a confirmation what is committed.
    const lacksLease = group.newLeaseReads.length > 0 && !this.askLease(group, nowMs);
    const needsRound = lacksLease || group.newConfirmations.length > 0;
    if (group.newReads.length > 0 || group.newConfirmations.length > 0) this.beginRound(group, needsRound);
  }

  private beginRound(group: Group, needsRound: boolean): void {
    const { raft } = group;
    const round: ReadRound = { reads: group.newReads, confirmations: group.newConfirmations };
    group.newReads = [];
    group.newConfirmations = [];
    const onChecked = (index: number): void => this.onChecked(group, round, index);
    if (needsRound || !raft.isLeader || !this.parts.termChecks.begin(group, onChecked)) this.askRound(group, round);
  }

  private askRound(group: Group, round: ReadRound): void {
    if (group.isRemoved || group.raft.readIndex(round) === 'notLeader') this.drop(round, group);
  }

  private onChecked(group: Group, round: ReadRound, index: number): void {
    if (index > 0) this.onReadStates(group, [{ context: round, index }], nothingDropped);
    else {
      this.askRound(group, round);
      this.parts.groups.mark(group);
    }
  }

  /** Serves lease reads under the leader lease. Without a valid lease, they fall back to ReadIndex, and it returns false. */
  private askLease(group: Group, nowMs: number): boolean {
    const { raft, newLeaseReads: reads } = group;
    group.newLeaseReads = [];
    if (!raft.askLease(nowMs)) {
      append(group.newReads, reads);
      return false;
    }
    const now = momentOf(nowMs);
    const steps = confirmedSteps(reads, now);
    group.addWaiting({ index: raft.leaseReadIndex, level: ConsistencyLevel.Lease, reads, confirmations: [], steps });
    this.serveWaiting(group, now);
    return true;
  }

  onReadStates(group: Group, readStates: readonly ReadState[], dropped: readonly unknown[]): void {
    for (const context of dropped) this.drop(context as ReadRound, group);
    if (readStates.length === 0) return;
    const { now } = this;
    for (const { context, index } of readStates) {
      const { reads, confirmations } = context as ReadRound;
      const steps = confirmedSteps(reads, now);
      group.addWaiting({ index, level: ConsistencyLevel.Linearizable, reads, confirmations, steps });
    }
    this.serveWaiting(group, now);
  }

  onApplied(group: Group): void {
    if (group.waitingReads.length > 0) this.serveWaiting(group, this.now);
  }

  private get now(): Moment {
    return momentOf(this.parts.clock.nowMs());
  }

  /** Dequeues the reads whose index is applied. They are served at the end of the turn. */
  serveWaiting(group: Group, now = this.now): void {
    const { waitingReads } = group;
    const { appliedIndex } = group.raft;
    let served = 0;
    for (const waiting of waitingReads) {
      if (waiting.index > appliedIndex) break;
      served++;
    }
    if (served === 0) return;
    for (const waiting of waitingReads.splice(0, served)) {
      if (waiting.steps !== undefined) waiting.steps.appliedAt = now;
      for (const pending of waiting.reads) {
        if (isLeaseKind(pending.operation.kind)) this.parts.leases.serve(group, pending);
        else this.leaderReads.add({ pending, level: waiting.level, group });
      }
      for (const confirmation of waiting.confirmations) confirmation(waiting.index);
    }
  }

  flush(): void {
    this.leaderReads.serve();
  }

  /** Fails or redirects the waiting reads of a replica that can apply no more entries. */
  giveUp(group: Group): void {
    const { answers, groups } = this.parts;
    for (const { reads, confirmations } of group.waitingReads.splice(0)) {
      answers.answerAll(reads, (id) => answers.stuck(id, group));
      for (const confirmation of confirmations) confirmation(undefined);
    }
    groups.schedule();
  }

  onRemoved(group: Group): void {
    for (const context of group.raft.takeReads()) this.drop(context as ReadRound, group);
    const rounds = [...group.waitingReads.splice(0), { reads: group.newReads, confirmations: group.newConfirmations }];
    for (const round of rounds) this.drop(round, group);
    this.parts.answers.answerNotLeader(group.newLeaseReads, group);
    group.newReads = [];
    group.newLeaseReads = [];
    group.newConfirmations = [];
  }

  private drop(round: ReadRound, group: Group): void {
    this.parts.answers.answerNotLeader(round.reads, group);
    for (const confirmation of round.confirmations) confirmation(undefined);
  }
}
