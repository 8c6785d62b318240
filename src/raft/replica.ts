/**
 * One Raft replica: its components, and the role changes that affect several of them at once.
 *
 * Each component alone assigns its own fields. Other components only read them and call its methods, as far as
 * `RaftReplicaView` lists them.
 */
import { assert, type Random, type ReplicaId } from '../base/index.js';
import { Election } from './election/election.js';
import { ElectionTimer } from './election/election-timer.js';
import { LeaderTransfer } from './election/leader-transfer.js';
import { QuorumCheck } from './election/quorum-check.js';
import { RaftLog } from './log.js';
import { Outbox } from './outbox.js';
import { Quiescence } from './quiescence.js';
import { LeaderLease } from './reads/lease.js';
import { PairedReads } from './reads/paired-reads.js';
import { ReadIndexQueue } from './reads/read-index.js';
import { StalenessTracker } from './reads/staleness.js';
import type { RaftReplicaView } from './replica-view.js';
import { Followers } from './replication/followers.js';
import { Heartbeats } from './replication/heartbeats.js';
import { Proposals } from './replication/proposals.js';
import { Replication } from './replication/replication.js';
import { RoleState } from './role-state.js';
import { RollbackAudit } from './rollback-audit.js';
import { SteadyClock } from './steady-clock.js';
import type { Configuration, RaftInitialState, RaftOptions } from './types.js';

export class RaftReplica implements RaftReplicaView {
  readonly id: ReplicaId;
  readonly clock: Readonly<SteadyClock>;
  readonly roleState: Readonly<RoleState>;
  readonly log: Readonly<RaftLog>;
  readonly outbox: Readonly<Outbox> = new Outbox();

  readonly electionTimer: Readonly<ElectionTimer>;
  readonly election: Readonly<Election> = new Election(this);

  readonly replication: Readonly<Replication> = new Replication(this);
  readonly rollbackAudit: Readonly<RollbackAudit> = new RollbackAudit(this);
  readonly stalenessTracker: Readonly<StalenessTracker> = new StalenessTracker();
  readonly quiescence: Readonly<Quiescence>;
  readonly pairedReads: Readonly<PairedReads> = new PairedReads(this);

  // The following components are mainly for the leader.
  readonly followers: Readonly<Followers> = new Followers(this);
  readonly proposals: Readonly<Proposals> = new Proposals(this);
  readonly heartbeats: Readonly<Heartbeats> = new Heartbeats(this);
  readonly readIndexQueue: Readonly<ReadIndexQueue> = new ReadIndexQueue();
  readonly lease: Readonly<LeaderLease> = new LeaderLease(this);
  readonly quorumCheck: Readonly<QuorumCheck> = new QuorumCheck(this);
  readonly leaderTransfer: Readonly<LeaderTransfer> = new LeaderTransfer(this);

  constructor(
    readonly options: RaftOptions,
    readonly random: Random,
    initial: RaftInitialState,
    nowMs: number,
  ) {
    assert(
      options.leaseMs < options.voteHoldMs && options.voteHoldMs <= options.electionTimeoutMs,
      'the lease must end before the vote hold, and the vote hold before the election timeout',
    );
    this.id = options.replicaId;
    this.clock = new SteadyClock(nowMs);
    this.roleState = new RoleState(this.id, initial.hardState);
    this.log = new RaftLog(initial);
    this.quiescence = new Quiescence(this);
    this.electionTimer = new ElectionTimer(this, initial.campaignDelayMs ?? 0, initial.firstRetryMs ?? 0);
  }

  /** The membership in force: that of the newest configuration in the log. */
  get configuration(): Configuration {
    return this.log.configuration;
  }

  get isSoleVoter(): boolean {
    const { voters, outgoing } = this.configuration;
    return voters.length === 1 && outgoing.length === 0 && voters[0] === this.id;
  }

  /**
   * Advances to the host's time. If that clock jumps backwards, the real elapsed time is unknown, so the lease and the
   * staleness bounds are discarded (tests/unit/pitfalls.md 29). The period in which votes are refused only gets
   * longer, which is safe.
   */
  advanceClock(hostNowMs: number): void {
    if (!this.clock.advance(hostNowMs)) return;
    this.lease.revoke();
    this.stalenessTracker.reset(this.roleState.currentTerm);
  }

  /** The earliest of the timers, on the host's clock. */
  get nextDeadlineMs(): number {
    const { clock, electionTimer, heartbeats, quorumCheck, leaderTransfer } = this;
    return clock.toHostTime(Math.min(electionTimer.dueMs, heartbeats.dueMs, quorumCheck.dueMs, leaderTransfer.dueMs));
  }

  /** Called for a message from the leader of the current term. */
  onLeaderContact(from: ReplicaId): void {
    this.roleState.onLeaderContact(from);
    this.quiescence.end();
    this.electionTimer.onLeaderContact();
  }

  /** `leader` is the leader of that term, or `noReplica` if it is unknown. */
  becomeFollower(term: number, leader: ReplicaId): void {
    const wasLeader = this.roleState.role === 'leader';
    // If a leader steps down without having committed anything, the group still lacks a working leader.
    const committedNothing = !this.proposals.hasCommittedInTerm;
    this.roleState.becomeFollower(term, leader);
    if (wasLeader) this.endLeadership(committedNothing);
    this.quiescence.end();
    this.electionTimer.reset();
  }

  private endLeadership(committedNothing: boolean): void {
    this.readIndexQueue.dropAll();
    this.lease.reset();
    this.followers.clear();
    this.heartbeats.stop();
    this.quorumCheck.stop();
    this.leaderTransfer.end();
    this.replication.stop();
    this.electionTimer.onLeadershipEnded(committedNothing);
  }

  becomeLeader(): void {
    this.roleState.becomeLeader();
    this.quiescence.end();
    this.electionTimer.onElectionWon();
    this.readIndexQueue.dropAll();
    this.lease.reset();
    this.followers.onBecomeLeader();
    this.heartbeats.start();
    this.quorumCheck.begin();
    this.proposals.beginTerm();
  }
}
