/**
 * A replica's term, vote and role, and the leader it knows.
 *
 * Invariants, asserted at each change:
 * 1. `currentTerm` never decreases, and `votedFor` is set at most once per term (Raft §5.2).
 * 2. There is at most one leader per term (Figure 3, election safety). `RollbackAudit` keeps out the messages of a second one.
 */
import { assert, noReplica, type ReplicaId } from '../base/index.js';
import type { HardState, RaftRole } from './types.js';

export class RoleState {
  currentTerm: number;
  votedFor: ReplicaId;
  role: RaftRole = 'follower';
  leader: ReplicaId = noReplica;
  /** The replica that was seen to lead `currentTerm`. Unlike `leader`, it stays set after contact is lost. */
  leaderOfTerm: ReplicaId = noReplica;
  /** The term and vote last handed to the host for writing. */
  private handedOutTerm: number;
  private handedOutVote: ReplicaId;

  constructor(
    private readonly id: ReplicaId,
    { currentTerm, votedFor }: HardState,
  ) {
    this.currentTerm = currentTerm;
    this.votedFor = votedFor;
    this.handedOutTerm = currentTerm;
    this.handedOutVote = votedFor;
  }

  /** `leader` is the leader of that term, or `noReplica` if it is unknown. */
  becomeFollower(term: number, leader: ReplicaId): void {
    assert(term >= this.currentTerm, 'the term must not decrease');
    if (term > this.currentTerm) this.enterTerm(term, noReplica);
    this.role = 'follower';
    this.leader = leader;
  }

  private enterTerm(term: number, vote: ReplicaId): void {
    this.currentTerm = term;
    this.votedFor = vote;
    this.leaderOfTerm = noReplica;
  }

  /** Called for a message from the leader of the current term. */
  onLeaderContact(from: ReplicaId): void {
    assert(
      this.leaderOfTerm === noReplica || this.leaderOfTerm === from,
      () => `two leaders in term ${this.currentTerm}: ${this.leaderOfTerm} and ${from}`,
    );
    this.leaderOfTerm = from;
    this.role = 'follower';
    this.leader = from;
  }

  voteFor(candidate: ReplicaId): void {
    assert(this.votedFor === noReplica || this.votedFor === candidate, 'a replica must vote at most once per term');
    this.votedFor = candidate;
  }

  /** A pre-candidate keeps its term while it finds out whether it could be elected. */
  becomePreCandidate(): void {
    assert(this.role !== 'leader', 'a leader does not campaign');
    this.role = 'preCandidate';
    this.leader = noReplica;
  }

  /** Starts a new term and votes for this replica. */
  becomeCandidate(): void {
    assert(this.role !== 'leader', 'a leader does not campaign');
    this.role = 'candidate';
    this.leader = noReplica;
    this.enterTerm(this.currentTerm + 1, this.id);
  }

  becomeLeader(): void {
    assert(this.role === 'candidate', 'only a candidate becomes leader');
    assert(this.votedFor === this.id, 'a leader has voted for itself');
    assert(this.leaderOfTerm === noReplica, () => `${this.leaderOfTerm} leads term ${this.currentTerm} already`);
    this.role = 'leader';
    this.leader = this.id;
    this.leaderOfTerm = this.id;
  }

  /** Whether the term or vote changed since they were last handed to the host. */
  get hasUnwrittenHardState(): boolean {
    return this.handedOutTerm !== this.currentTerm || this.handedOutVote !== this.votedFor;
  }

  /** Hands out the term and vote for the host to persist. */
  takeHardState(commitIndex: number): HardState {
    const { currentTerm, votedFor } = this;
    this.handedOutTerm = currentTerm;
    this.handedOutVote = votedFor;
    return { currentTerm, votedFor, commitIndex };
  }
}
