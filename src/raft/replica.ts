/**
 * One Raft replica: its components, and the role changes that affect several of them at once.
 *
 * Each component alone assigns its own fields. Other components only read them and call its methods, as far as
 * `ReplicaView` lists them.
 */
import { assert, type Random, type ReplicaId } from '../base/index.js';
import { Audit } from './audit.js';
import { Election } from './election.js';
import { ElectionTimer } from './election-timer.js';
import { Followers } from './followers.js';
import { Freshness } from './freshness.js';
import { Heartbeats } from './heartbeats.js';
import { LeaderTransfer } from './leader-transfer.js';
import { Lease } from './lease.js';
import { RaftLog } from './log.js';
import { Outbox } from './outbox.js';
import { PairedReads } from './paired-reads.js';
import { Proposals } from './proposals.js';
import { Quiescence } from './quiescence.js';
import { QuorumCheck } from './quorum-check.js';
import { ReadIndexQueue } from './read-index.js';
import type { ReplicaView } from './replica-view.js';
import { Replication } from './replication.js';
import { RoleState } from './role-state.js';
import { SteadyClock } from './steady-clock.js';
import type { Configuration, RaftInitialState, RaftOptions } from './types.js';

export class RaftReplica implements ReplicaView {
  readonly id: ReplicaId;
  readonly clock: Readonly<SteadyClock>;
  readonly standing: Readonly<RoleState>;
  readonly log: Readonly<RaftLog>;
  readonly outbox: Readonly<Outbox> = new Outbox();

  readonly electionTimer: Readonly<ElectionTimer>;
  readonly election: Readonly<Election> = new Election(this);

  readonly replication: Readonly<Replication> = new Replication(this);
  readonly audit: Readonly<Audit> = new Audit(this);
  readonly freshness: Readonly<Freshness> = new Freshness();
  readonly quiet: Readonly<Quiescence>;
  readonly pairedReads: Readonly<PairedReads> = new PairedReads(this);

  // The following components are mainly for the leader.
  readonly followers: Readonly<Followers> = new Followers(this);
  readonly proposals: Readonly<Proposals> = new Proposals(this);
  readonly heartbeats: Readonly<Heartbeats> = new Heartbeats(this);
  readonly reads: Readonly<ReadIndexQueue> = new ReadIndexQueue();
  readonly lease: Readonly<Lease> = new Lease(this);
  readonly quorumCheck: Readonly<QuorumCheck> = new QuorumCheck(this);
  readonly transfer: Readonly<LeaderTransfer> = new LeaderTransfer(this);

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
    this.standing = new RoleState(this.id, initial.hardState);
    this.log = new RaftLog(initial);
    this.quiet = new Quiescence(this);
    this.electionTimer = new ElectionTimer(this, initial.yieldMs ?? 0, initial.firstRetryMs ?? 0);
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
   * staleness bounds are discarded (docs/internals/pitfalls.md 29). The period in which votes are refused only gets
   * longer, which is safe.
   */
  advanceClock(hostNowMs: number): void {
    if (!this.clock.advance(hostNowMs)) return;
    this.lease.revoke();
    this.freshness.reset(this.standing.currentTerm);
  }

  /** The earliest of the timers, on the host's clock. */
  get nextDeadlineMs(): number {
    const { clock, electionTimer, heartbeats, quorumCheck, transfer } = this;
    return clock.onHost(Math.min(electionTimer.dueMs, heartbeats.dueMs, quorumCheck.dueMs, transfer.dueMs));
  }

  /** Called for a message from the leader of the current term. */
  hearLeader(from: ReplicaId): void {
    this.standing.hearLeader(from);
    this.quiet.end();
    this.electionTimer.hearLeader();
  }

  /** `leader` is the leader of that term, or `noReplica` if it is unknown. */
  becomeFollower(term: number, leader: ReplicaId): void {
    const wasLeader = this.standing.role === 'leader';
    // If a leader steps down without having committed anything, the group still lacks a working leader.
    const committedNothing = !this.proposals.hasCommittedInTerm;
    this.standing.follow(term, leader);
    if (wasLeader) this.endLeadership(committedNothing);
    this.quiet.end();
    this.electionTimer.reset();
  }

  private endLeadership(committedNothing: boolean): void {
    this.reads.drop();
    this.lease.reset();
    this.followers.clear();
    this.heartbeats.stop();
    this.quorumCheck.stop();
    this.transfer.end();
    this.replication.stop();
    this.electionTimer.endLeadership(committedNothing);
  }

  becomeLeader(): void {
    this.standing.becomeLeader();
    this.quiet.end();
    this.electionTimer.winElection();
    this.reads.drop();
    this.lease.reset();
    this.followers.begin();
    this.heartbeats.begin();
    this.quorumCheck.begin();
    this.proposals.begin();
  }
}
