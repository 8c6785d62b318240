/**
 * Follower reads (thesis §6.4): a node serves the linearizable gets of its own API from a local follower, instead of
 * forwarding each one to the leader. One term check gives a read index to all gets of a turn.
 *
 * Invariants:
 * 1. A get is served only after the replica has applied a read index that the leader gave after the get had arrived.
 * 2. A follower never waits for its disk or for missing entries. Such a get is redirected to the leader.
 * 3. Whatever only the leader can decide is redirected too: a key that a transaction has locked, and a key that may
 *    have expired by the leader's clock.
 */
import { type Clock, momentOf, type ShardId } from '../../../base/index.js';
import {
  ConsistencyLevel,
  type Operation,
  OperationKind,
  type OperationResult,
  okCode,
} from '../../../protocol/wire/index.js';
import type { TurnEnder } from '../event-loop/subscribers.js';
import type { Group } from '../groups/group.js';
import type { FollowerRound, PendingOperation, ReadSteps } from '../groups/pending.js';
import type { LocalMap } from '../map/local-map.js';
import { mayHide } from '../transactions/lock-resolver.js';
import type { Answers } from './answers.js';
import { LeaderReads, type LeaderReadsParts, type ServableRead } from './leader-reads.js';
import type { ShardReads } from './reads.js';
import type { TermChecks } from './term-checks.js';

/** A key that expires within this time goes to the leader. It covers clock drift and small corrections. */
const nearExpiryMs = 1000;
/** After a replica has lagged, its gets go straight to the leader for this long, since writes tend to continue. */
const lagPauseMs = 100;

export type FollowerReadsParts = Pick<LeaderReadsParts, 'bus' | 'store' | 'largeAnswers' | 'groups'> & {
  readonly clock: Clock;
  readonly maps: Pick<LocalMap, 'bucket' | 'isFounded'>;
  readonly answers: Answers;
  readonly reads: Pick<ShardReads, 'counters'>;
  readonly termChecks: Pick<TermChecks, 'begin' | 'isPossible'>;
};

export class FollowerReads implements TurnEnder {
  readonly counters = { followerReads: 0, followerReadsRedirected: 0 };
  /** The groups with gets that arrived in this turn. */
  private asking: Group[] = [];
  private readonly lookUps: LeaderReads;

  constructor(private readonly parts: FollowerReadsParts) {
    const { bus, clock, store, largeAnswers, groups, answers } = parts;
    this.lookUps = new LeaderReads({
      bus,
      store,
      largeAnswers,
      groups,
      // At time 0 nothing has expired, so `answer` sees the expiry time of every stored value.
      clock: { nowMs: () => clock.nowMs(), wallMs: () => 0 },
      answers,
      answer: (read, result, isInTurn) => this.answer(read, result, isInTurn),
      waitsForTransaction: (read) => this.redirectsLocked(read),
    });
  }

  /** Whether the local replica of the shard is a follower that would try to serve the operation now. Hot path. */
  accepts({ kind, level, bucketId }: Operation, shardId: ShardId): boolean {
    if (kind !== OperationKind.Get || level > ConsistencyLevel.Linearizable) return false;
    const { clock, groups, maps, termChecks } = this.parts;
    const group = groups.get(shardId);
    if (group === undefined || group.raft.isLeader || groups.isParting || !maps.isFounded) return false;
    if (!group.isReadable || group.damage !== undefined || group.isStuck) return false;
    if (group.laggedMs !== undefined && Math.abs(clock.nowMs() - group.laggedMs) < lagPauseMs) return false;
    group.laggedMs = undefined;
    // The leader chooses which keys to evict by the reads that it sees.
    return maps.bucket(bucketId)?.evict === undefined && termChecks.isPossible(group);
  }

  /** Requires `accepts`. */
  take(group: Group, pending: PendingOperation): void {
    this.parts.answers.inflight++;
    if (group.newFollowerReads.push(pending) === 1) this.asking.push(group);
  }

  flush(): void {
    if (this.asking.length > 0) {
      for (const group of this.asking) this.ask(group);
      this.asking = [];
    }
    this.lookUps.serve();
  }

  private ask(group: Group): void {
    const reads = group.newFollowerReads;
    group.newFollowerReads = [];
    const { installations, raft } = group;
    const { currentTerm } = raft;
    const onChecked = (index: number, leaderAheadMs: number): void => {
      if (index > 0 && raft.commitForRead(index, currentTerm)) {
        this.awaitApplied(group, reads, index, { installations, leaderAheadMs });
        return;
      }
      group.laggedMs = this.parts.clock.nowMs();
      this.redirect(reads, group);
      if (!group.isRemoved) this.parts.groups.mark(group);
    };
    if (group.isRemoved || raft.isLeader || !this.parts.termChecks.begin(group, onChecked)) this.redirect(reads, group);
  }

  private awaitApplied(
    group: Group,
    reads: readonly PendingOperation[],
    index: number,
    asFollower: FollowerRound,
  ): void {
    const { clock, groups } = this.parts;
    const level = ConsistencyLevel.Linearizable;
    const steps: ReadSteps = { confirmedAt: momentOf(clock.nowMs()), appliedAt: undefined, asFollower };
    const onApplied = (applied: number | undefined): void => {
      if (applied === undefined) this.redirect(reads, group);
      else {
        for (const pending of reads) {
          pending.steps = steps;
          this.lookUps.add({ pending, level, group });
        }
      }
    };
    if (index <= group.raft.appliedIndex) {
      steps.appliedAt = steps.confirmedAt;
      onApplied(index);
    } else if (group.isStuck) onApplied(undefined);
    else {
      group.addWaiting({ index, level, reads: [], confirmations: [onApplied], steps });
      groups.mark(group);
    }
  }

  private redirectsLocked({ pending, group }: ServableRead): boolean {
    const table = group.isReadable ? this.parts.store.transactionsIn(group.shardId) : undefined;
    if (table !== undefined && !(table.hasLocks && mayHide(table.lockOf(pending.operation)))) return false;
    this.redirect([pending], group);
    return true;
  }

  private answer({ pending, group }: ServableRead, result: OperationResult, isInTurn: boolean): void {
    const { answers, clock, groups, reads } = this.parts;
    const { installations, leaderAheadMs } = (pending.steps as ReadSteps).asFollower as FollowerRound;
    const mayBeExpired = result.expiresAtMs > 0 && result.expiresAtMs < clock.nowMs() + leaderAheadMs + nearExpiryMs;
    // A snapshot may have replaced the state during a lookup.
    const isWhole = group.isReadable && group.installations === installations;
    if (result.code === okCode && isWhole && !mayBeExpired) {
      this.counters.followerReads++;
      reads.counters.gets++;
      answers.answer(pending, result, isInTurn);
      return;
    }
    this.redirect([pending], group);
    groups.schedule();
  }

  private redirect(reads: readonly PendingOperation[], group: Group): void {
    this.counters.followerReadsRedirected += reads.length;
    for (const pending of reads) this.parts.answers.redirect(pending, group);
  }
}
