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
import { type Clock, compactTimestampOf, type ShardId } from '../../../../base/index.js';
import {
  ConsistencyLevel,
  type Operation,
  OperationKind,
  type OperationResult,
  okCode,
} from '../../../../protocol/wire/index.js';
import type { TurnFlusher } from '../../event-loop/subscribers.js';
import type { RaftGroup } from '../../groups/group.js';
import type { FollowerRound, PendingNodeOperation, ReadStepTimestamps } from '../../groups/pending.js';
import type { LocalMap } from '../../map/local-map.js';
import { mayHideWrite } from '../../transactions/lock-resolver.js';
import type { OperationResponder } from '../operation-responder.js';
import { LeaderReads, type LeaderReadsDeps, type ServableRead } from './leader-reads.js';
import type { ShardReads } from './shard-reads.js';
import type { TermChecks } from './term-checks.js';

/** A key that expires within this time goes to the leader. It covers clock drift and small corrections. */
const nearExpiryMs = 1000;
/** After a replica has lagged, its gets go straight to the leader for this long, since writes tend to continue. */
const lagPauseMs = 100;

export type FollowerReadsDeps = Pick<LeaderReadsDeps, 'bus' | 'store' | 'largeResponses' | 'groups'> & {
  readonly clock: Clock;
  readonly localMap: Pick<LocalMap, 'bucket' | 'isFounded'>;
  readonly responder: OperationResponder;
  readonly reads: Pick<ShardReads, 'counters'>;
  readonly termChecks: Pick<TermChecks, 'beginTermCheck' | 'canCheckTerm'>;
};

export class FollowerReads implements TurnFlusher {
  readonly counters = { followerReads: 0, followerReadsRedirected: 0 };
  /** The groups with gets that arrived in this turn. */
  private groupsWithReads: RaftGroup[] = [];
  private readonly valueReader: LeaderReads;

  constructor(private readonly deps: FollowerReadsDeps) {
    const { bus, clock, store, largeResponses, groups, responder } = deps;
    this.valueReader = new LeaderReads({
      bus,
      store,
      largeResponses,
      groups,
      // At time 0 nothing has expired, so `respond` sees the expiry time of every stored value.
      clock: { nowMs: () => clock.nowMs(), wallMs: () => 0 },
      responder,
      respond: (read, result, shouldSendNow) => this.respond(read, result, shouldSendNow),
      deferIfLocked: (read) => this.redirectIfLocked(read),
    });
  }

  /** Whether the local replica of the shard is a follower that would try to serve the operation now. Hot path. */
  canServeAsFollower({ kind, level, bucketId }: Operation, shardId: ShardId): boolean {
    if (kind !== OperationKind.Get || level > ConsistencyLevel.Linearizable) return false;
    const { clock, groups, localMap, termChecks } = this.deps;
    const group = groups.get(shardId);
    if (group === undefined || group.raft.isLeader || groups.isShuttingDown || !localMap.isFounded) return false;
    if (!group.isReadable || group.damage !== undefined || group.isApplyStuck) return false;
    if (group.lastLaggedMs !== undefined && Math.abs(clock.nowMs() - group.lastLaggedMs) < lagPauseMs) return false;
    group.lastLaggedMs = undefined;
    // The leader chooses which keys to evict by the reads that it sees.
    return localMap.bucket(bucketId)?.evict === undefined && termChecks.canCheckTerm(group);
  }

  /** Requires `canServeAsFollower`. */
  enqueue(group: RaftGroup, pendingOp: PendingNodeOperation): void {
    this.deps.responder.inflightCount++;
    if (group.newFollowerReads.push(pendingOp) === 1) this.groupsWithReads.push(group);
  }

  flush(): void {
    if (this.groupsWithReads.length > 0) {
      for (const group of this.groupsWithReads) this.requestReadIndex(group);
      this.groupsWithReads = [];
    }
    this.valueReader.serve();
  }

  private requestReadIndex(group: RaftGroup): void {
    const reads = group.newFollowerReads;
    group.newFollowerReads = [];
    const { installCount, raft } = group;
    const { currentTerm } = raft;
    const onChecked = (index: number, leaderAheadMs: number): void => {
      if (index > 0 && raft.commitForRead(index, currentTerm)) {
        this.awaitApplied(group, reads, index, { installCount, leaderAheadMs });
        return;
      }
      group.lastLaggedMs = this.deps.clock.nowMs();
      this.redirect(reads, group);
      if (!group.isRemoved) this.deps.groups.markForTurn(group);
    };
    if (group.isRemoved || raft.isLeader || !this.deps.termChecks.beginTermCheck(group, onChecked))
      this.redirect(reads, group);
  }

  private awaitApplied(
    group: RaftGroup,
    reads: readonly PendingNodeOperation[],
    index: number,
    followerRound: FollowerRound,
  ): void {
    const { clock, groups } = this.deps;
    const level = ConsistencyLevel.Linearizable;
    const stepTimestamps: ReadStepTimestamps = {
      confirmedAt: compactTimestampOf(clock.nowMs()),
      appliedAt: undefined,
      followerRound,
    };
    const onApplied = (appliedIndex: number | undefined): void => {
      if (appliedIndex === undefined) this.redirect(reads, group);
      else {
        for (const pendingOp of reads) {
          pendingOp.steps = stepTimestamps;
          this.valueReader.add({ pendingOp, level, group });
        }
      }
    };
    if (index <= group.raft.appliedIndex) {
      stepTimestamps.appliedAt = stepTimestamps.confirmedAt;
      onApplied(index);
    } else if (group.isApplyStuck) onApplied(undefined);
    else {
      group.addWaitingReads({ index, level, reads: [], confirmations: [onApplied], stepTimestamps });
      groups.markForTurn(group);
    }
  }

  private redirectIfLocked({ pendingOp, group }: ServableRead): boolean {
    const table = group.isReadable ? this.deps.store.transactionsIn(group.shardId) : undefined;
    if (table !== undefined && !(table.hasLocks && mayHideWrite(table.lockOf(pendingOp.operation)))) return false;
    this.redirect([pendingOp], group);
    return true;
  }

  private respond({ pendingOp, group }: ServableRead, result: OperationResult, shouldSendNow: boolean): void {
    const { responder, clock, groups, reads } = this.deps;
    const { installCount, leaderAheadMs } = (pendingOp.steps as ReadStepTimestamps).followerRound as FollowerRound;
    const mayBeExpired = result.expiresAtMs > 0 && result.expiresAtMs < clock.nowMs() + leaderAheadMs + nearExpiryMs;
    // A snapshot may have replaced the state during a lookup.
    const isStateUnchanged = group.isReadable && group.installCount === installCount;
    if (result.code === okCode && isStateUnchanged && !mayBeExpired) {
      this.counters.followerReads++;
      reads.counters.gets++;
      responder.respond(pendingOp, result, shouldSendNow);
      return;
    }
    this.redirect([pendingOp], group);
    groups.scheduleTurn();
  }

  private redirect(reads: readonly PendingNodeOperation[], group: RaftGroup): void {
    this.counters.followerReadsRedirected += reads.length;
    for (const pendingOp of reads) this.deps.responder.redirect(pendingOp, group);
  }
}
