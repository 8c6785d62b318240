/**
 * The read barrier (thesis §6.4). Every linearizable read of a Raft shard waits here, on the leader or on a follower,
 * until the replica has obtained a read index and applied it. The reads that arrive in one turn under one policy form a
 * batch, and share that index.
 *
 * Invariants:
 * 1. A read joins only a batch whose confirmation has not begun.
 * 2. A read index is the commit index of a leader that has committed an entry of its term. That leader is confirmed
 *    after the batch was closed, in one of three ways:
 *    - a term check shows that the leader and one follower, which are a quorum, are in its term (`term-checks.ts`);
 *    - a quorum acknowledges a new heartbeat round (`Raft.readIndex`), which a follower requests in `read-indexes.ts`;
 *    - its leader lease is valid. Only this way depends on clocks, and only reads at level `lease` use it.
 * 3. A batch passes only after the local replica has applied its read index.
 * 4. A lock hides a write if its transaction has already committed in another shard. Under a policy that
 *    `resolvesLocks`, a batch passes only after the transactions that were decided before it arrived are applied here.
 *    Under the other policies, the caller checks the locks of the keys that it reads.
 * 5. A batch passes or is refused exactly once. A refused read had no effect, and may be repeated on any replica.
 *
 * Why a read that passes is linearizable: a write that completed before the read arrived was committed by then. By 1 and
 * 2, no later leader had been elected by then, so the confirmed leader's commit index covers that write (Raft §5.4). By 3
 * and 4, the local state shows it. That state holds only committed entries, so every read that starts after this one has
 * ended gets a read index that covers whatever this one saw.
 */
import { assert, compactTimestampOf, pushOrCreate, withoutFirst } from '../../../../base/index.js';
import { gatesBucket, type KeyLock } from '../../../../protocol/wire/index.js';
import type { ReadState } from '../../../../raft/index.js';
import type { HostContext } from '../../context.js';
import type { AppliedListener, ReadIndexRequester } from '../../event-loop/subscribers.js';
import type { RaftGroup } from '../../groups/group.js';
import type { ReadIndexCallback, ReadStepTimestamps } from '../../groups/pending.js';
import { type LockResolver, mayHideWrite } from '../../transactions/lock-resolver.js';
import { type ReadIndexes, readIndexTimeoutMs } from './read-indexes.js';
import type { TermChecks } from './term-checks.js';

type ReadPolicy = {
  /** The role in which the local replica may confirm the reads. */
  readonly role: 'leader' | 'follower' | 'any';
  /** The first choice. A heartbeat round replaces a missing lease or a failed term check. */
  readonly confirmBy: 'lease' | 'termCheck' | 'round';
  /** What happens if the term check fails, or if a follower would have to wait for entries or for its disk. */
  readonly whenBehind: 'wait' | 'refuse';
  readonly resolvesLocks: boolean;
};

const policies = {
  leaderGet: { role: 'leader', confirmBy: 'termCheck', whenBehind: 'wait', resolvesLocks: false },
  leaseGet: { role: 'leader', confirmBy: 'lease', whenBehind: 'wait', resolvesLocks: false },
  /** The leader answers a get sooner than a follower catches up. */
  followerGet: { role: 'follower', confirmBy: 'termCheck', whenBehind: 'refuse', resolvesLocks: false },
  /** A scan needs every shard, and a round takes four messages for each. */
  scan: { role: 'any', confirmBy: 'termCheck', whenBehind: 'wait', resolvesLocks: true },
  /** A read of all the leader's keys, or a follower's request. The round also tells the follower what is committed. */
  wholeShard: { role: 'leader', confirmBy: 'round', whenBehind: 'wait', resolvesLocks: true },
  /** Shows only that this replica still leads. */
  leadership: { role: 'leader', confirmBy: 'round', whenBehind: 'wait', resolvesLocks: false },
} as const satisfies Record<string, ReadPolicy>;

export type ReadPolicyName = keyof typeof policies;

/** `behind` is the refusal of `whenBehind`. `stuck` means that the replica can apply no more entries. */
export type ReadRefusal = 'unconfirmed' | 'behind' | 'stuck';

export type BarrierListener<Read> = {
  onPassed(batch: ReadBatch<Read>): void;
  onRefused(batch: ReadBatch<Read>, refusal: ReadRefusal): void;
};

/** A plain mutable object, for the hot path. Only the barrier changes it. */
export type ReadBatch<Read = unknown> = {
  readonly group: RaftGroup;
  readonly policy: ReadPolicy;
  readonly listener: BarrierListener<Read>;
  readonly reads: Read[];
  /** The number of snapshot installations that the replica had started when the first read arrived. */
  readonly installCount: number;
  /** The read index, or 0 before the confirmation. */
  index: number;
  isByLease: boolean;
  /** After a follower's term check: added to the monotonic clock, it gives an upper bound of the leader's wall clock. */
  leaderAheadMs: number;
  areLocksResolved: boolean;
  /** When a follower gives up waiting. A client tries the leader last, so the leader waits however long it takes. */
  deadlineMs: number | undefined;
  /** Undefined before the confirmation. */
  steps: ReadStepTimestamps | undefined;
};

type GroupBatches = {
  /** The batches that accept reads until the group's next turn. */
  open: ReadBatch[];
  /** The batches whose read index is not applied yet, sorted by that index. */
  confirmed: ReadBatch[];
};

const callbackListener: BarrierListener<ReadIndexCallback> = {
  onPassed({ reads, index }) {
    for (const done of reads) done(index);
  },
  onRefused({ reads }) {
    for (const done of reads) done(undefined);
  },
};

const refuse = (batch: ReadBatch, refusal: ReadRefusal): void => batch.listener.onRefused(batch, refusal);

const hasRoleFor = ({ group, policy: { role } }: ReadBatch): boolean =>
  !group.isRemoved && (role === 'any' || (role === 'leader') === group.raft.isLeader);

export type ReadBarrierDeps = HostContext & {
  readonly lockResolver: Pick<LockResolver, 'resolveOutcomes'>;
  readonly termChecks: Pick<TermChecks, 'beginTermCheck'>;
  readonly readIndexes: Pick<ReadIndexes, 'request'>;
};

export class ReadBarrier implements ReadIndexRequester, AppliedListener {
  private readonly batchesByGroup = new Map<RaftGroup, GroupBatches>();
  /** The confirmed batches that have a deadline. `onTick` removes those that no longer wait. */
  private readonly timedBatches: ReadBatch[] = [];

  constructor(private readonly deps: ReadBarrierDeps) {}

  /** Adds a read to the open batch of its policy, whose outcome `listener` receives. The group must not be removed. */
  wait<Read>(group: RaftGroup, policyName: ReadPolicyName, read: Read, listener: BarrierListener<Read>): void {
    const policy = policies[policyName];
    const batches = this.batchesOf(group);
    for (const batch of batches.open) {
      if (batch.policy !== policy || batch.listener !== listener) continue;
      batch.reads.push(read);
      return;
    }
    batches.open = pushOrCreate<ReadBatch>(batches.open, {
      group,
      policy,
      listener,
      reads: [read],
      installCount: group.installCount,
      index: 0,
      isByLease: false,
      leaderAheadMs: 0,
      areLocksResolved: false,
      deadlineMs: undefined,
      steps: undefined,
    });
    this.deps.groups.markForTurn(group);
  }

  /** Like `wait`, for a single caller. A leader that is shutting down accepts none. */
  confirm(group: RaftGroup, policyName: ReadPolicyName, done: ReadIndexCallback): void {
    const isRefused = group.raft.isLeader ? this.deps.groups.isShuttingDown : policies[policyName].role === 'leader';
    if (isRefused || group.isRemoved) done(undefined);
    else this.wait(group, policyName, done, callbackListener);
  }

  private batchesOf(group: RaftGroup): GroupBatches {
    let batches = this.batchesByGroup.get(group);
    if (batches === undefined) {
      assert(!group.isRemoved, 'no read waits for a removed replica');
      batches = { open: [], confirmed: [] };
      this.batchesByGroup.set(group, batches);
    }
    return batches;
  }

  /** Closes the group's open batches, and begins their confirmation. */
  requestReadIndex(group: RaftGroup, nowMs: number): void {
    const batches = this.batchesByGroup.get(group);
    if (batches === undefined || batches.open.length === 0) return;
    const closedBatches = batches.open;
    batches.open = [];
    let isRoundNeeded = false;
    for (const batch of closedBatches) {
      const { confirmBy } = batch.policy;
      if (confirmBy === 'termCheck' || (confirmBy === 'lease' && this.confirmByLease(batch, nowMs))) continue;
      // A round also renews the missing lease, which a term check would not.
      this.confirmByRound(batch);
      isRoundNeeded = group.raft.isLeader;
    }
    for (const batch of closedBatches) {
      if (batch.policy.confirmBy !== 'termCheck') continue;
      // All batches of a turn share one round, so a term check beside it would only add messages.
      if (isRoundNeeded || !this.confirmByTermCheck(batch)) this.confirmByRound(batch);
    }
  }

  /** Returns false if the replica has no valid leader lease. */
  private confirmByLease(batch: ReadBatch, nowMs: number): boolean {
    const { raft } = batch.group;
    batch.isByLease = raft.tryUseLeaseForRead(nowMs);
    if (batch.isByLease) this.awaitApplied(batch, raft.leaseReadIndex);
    return batch.isByLease;
  }

  /** Returns false if no term check can begin. */
  private confirmByTermCheck(batch: ReadBatch): boolean {
    const { group, policy } = batch;
    const { raft } = group;
    const { currentTerm } = raft;
    const onChecked = (index: number, leaderAheadMs: number): void => {
      // A follower that lacks the entry would not learn soon that it is committed. A round tells it.
      const isUsable = index > 0 && (raft.isLeader || raft.commitForRead(index, currentTerm));
      if (isUsable) {
        batch.leaderAheadMs = leaderAheadMs;
        if (!raft.isLeader && policy.whenBehind === 'wait') this.startTimeout(batch);
        this.awaitApplied(batch, index);
      } else if (policy.whenBehind === 'wait') this.confirmByRound(batch);
      else refuse(batch, 'behind');
      if (!isUsable || index > raft.appliedIndex) this.deps.groups.markForTurn(group);
    };
    return hasRoleFor(batch) && this.deps.termChecks.beginTermCheck(group, onChecked);
  }

  /** The leader begins the round when it takes the group's next `Ready`. A follower asks the leader for one. */
  private confirmByRound(batch: ReadBatch): void {
    const { group, policy } = batch;
    if (!hasRoleFor(batch) || policy.whenBehind === 'refuse') refuse(batch, 'unconfirmed');
    else if (group.raft.readIndex(batch) === 'notLeader') {
      this.startTimeout(batch);
      this.deps.readIndexes.request(group, (index) => {
        // The leader responds once its own barrier is passed under the policy `wholeShard`.
        batch.areLocksResolved = true;
        if (index === undefined || group.isRemoved) refuse(batch, 'unconfirmed');
        else this.awaitApplied(batch, index);
      });
    }
  }

  private startTimeout(batch: ReadBatch): void {
    batch.deadlineMs = this.deps.clock.nowMs() + readIndexTimeoutMs;
  }

  onReadStates(_group: RaftGroup, readStates: readonly ReadState[], droppedContexts: readonly unknown[]): void {
    if (readStates.length === 0 && droppedContexts.length === 0) return;
    for (const context of droppedContexts) refuse(context as ReadBatch, 'unconfirmed');
    for (const { context, index } of readStates) this.awaitApplied(context as ReadBatch, index);
  }

  private awaitApplied(batch: ReadBatch, index: number): void {
    const { group, policy } = batch;
    const confirmedAt = compactTimestampOf(this.deps.clock.nowMs());
    const isApplied = index <= group.raft.appliedIndex;
    const appliedAt = isApplied ? confirmedAt : undefined;
    batch.index = index;
    batch.steps = { confirmedAt, appliedAt, isAtFollower: policy.role === 'follower' };
    if (isApplied) this.pass(batch);
    else if (group.isApplyStuck && policy.whenBehind === 'refuse') refuse(batch, 'stuck');
    else {
      const { confirmed } = this.batchesOf(group);
      // Read indexes may arrive out of order.
      confirmed.splice(confirmed.findLastIndex((other) => other.index <= index) + 1, 0, batch);
      if (batch.deadlineMs !== undefined) this.timedBatches.push(batch);
    }
  }

  onApplied(group: RaftGroup): void {
    const batches = this.batchesByGroup.get(group);
    if (batches === undefined) return;
    for (let batch = batches.confirmed[0]; batch !== undefined; batch = batches.confirmed[0]) {
      if (batch.index > group.raft.appliedIndex) return;
      batches.confirmed = withoutFirst(batches.confirmed, 1);
      (batch.steps as ReadStepTimestamps).appliedAt = compactTimestampOf(this.deps.clock.nowMs());
      this.pass(batch);
    }
  }

  /** Lets a batch pass whose index is applied, unless locks require another confirmation. */
  private pass(batch: ReadBatch): void {
    const { group, policy } = batch;
    // A damaged leader serves what it can until another replica leads.
    if (policy.role !== 'leader' && !group.isReadable) {
      refuse(batch, 'unconfirmed');
      return;
    }
    const locks = policy.resolvesLocks && !batch.areLocksResolved ? this.locksHidingWrites(group) : undefined;
    if (locks === undefined || locks.length === 0) batch.listener.onPassed(batch);
    else if (group.raft.isLeader) this.resolveLocks(batch, locks);
    else this.confirmByRound(batch);
  }

  /** Another round follows, because a newer leader may have applied the outcomes in this one's place. */
  private resolveLocks(batch: ReadBatch, locks: readonly KeyLock[]): void {
    this.deps.lockResolver.resolveOutcomes(batch.group, locks, (areOutcomesKnown) => {
      batch.areLocksResolved = areOutcomesKnown;
      if (areOutcomesKnown) this.confirmByRound(batch);
      else refuse(batch, 'unconfirmed');
      this.deps.groups.markForTurn(batch.group);
    });
  }

  /**
   * The locks that may hide a committed write. Locks on gates (the internal keys on which writes of the same unique
   * value conflict) are excluded, because no scan, find or watch shows those keys.
   */
  private locksHidingWrites({ shardId }: RaftGroup): readonly KeyLock[] {
    const { store, localMap } = this.deps;
    const table = store.transactionsIn(shardId);
    if (!table.hasLocks) return [];
    const gatesId = localMap.bucket(gatesBucket.id) === gatesBucket ? gatesBucket.id : undefined;
    const locks: KeyLock[] = [];
    for (const { bucketId, lock } of table.locks) if (bucketId !== gatesId && mayHideWrite(lock)) locks.push(lock);
    return locks;
  }

  /** Refuses the batches that a follower has not applied in time. Called periodically. */
  onTick(nowMs: number): void {
    if (this.timedBatches.length === 0) return;
    for (const batch of this.timedBatches.splice(0)) {
      const confirmed = this.batchesByGroup.get(batch.group)?.confirmed ?? [];
      if (!confirmed.includes(batch)) continue;
      if (nowMs < (batch.deadlineMs as number)) this.timedBatches.push(batch);
      else {
        confirmed.splice(confirmed.indexOf(batch), 1);
        refuse(batch, 'unconfirmed');
      }
    }
  }

  /** Refuses the batches that wait for a replica that can apply no more entries. */
  onApplyStuck(group: RaftGroup): void {
    for (const batch of this.batchesByGroup.get(group)?.confirmed.splice(0) ?? []) {
      refuse(batch, 'stuck');
      this.deps.groups.scheduleTurn();
    }
  }

  /** A batch that waits for a term check, the leader's response or a transaction is refused when that wait ends. */
  onRemoved(group: RaftGroup): void {
    const { confirmed = [], open = [] } = this.batchesByGroup.get(group) ?? {};
    this.batchesByGroup.delete(group);
    const inRounds = group.raft.takePendingReads() as readonly ReadBatch[];
    for (const batch of [...inRounds, ...confirmed.splice(0), ...open]) refuse(batch, 'unconfirmed');
  }
}
