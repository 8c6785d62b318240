/**
 * Where a replica stands in its group: its term, its vote, its role, and who leads.
 *
 * Invariants, asserted as they may change:
 * 1. `currentTerm` never falls; `votedFor` is set at most once a term (Raft §5.2).
 * 2. One leader a term: `Audit` keeps out the messages of a second one (Figure 3, election safety).
 */
import { assert, noReplica, type ReplicaId } from '../base/index.js';
import type { HardState, Role } from './types.js';

export class RoleState {
  currentTerm: number;
  votedFor: ReplicaId;
  role: Role = 'follower';
  leader: ReplicaId = noReplica;
  /** Whoever was seen to lead `currentTerm`, also after contact was lost. */
  leaderOfTerm: ReplicaId = noReplica;
  /** What the host was last given to write. */
  private handedTerm: number;
  private handedVote: ReplicaId;

  constructor(
    private readonly id: ReplicaId,
    { currentTerm, votedFor }: HardState,
  ) {
    this.currentTerm = currentTerm;
    this.votedFor = votedFor;
    this.handedTerm = currentTerm;
    this.handedVote = votedFor;
  }

  /** `leader`: of that term, if it is known. */
  follow(term: number, leader: ReplicaId): void {
    assert(term >= this.currentTerm, 'the term never falls');
    if (term > this.currentTerm) this.enterTerm(term, noReplica);
    this.role = 'follower';
    this.leader = leader;
  }

  private enterTerm(term: number, vote: ReplicaId): void {
    this.currentTerm = term;
    this.votedFor = vote;
    this.leaderOfTerm = noReplica;
  }

  /** A word from the leader of this term. */
  hearLeader(from: ReplicaId): void {
    assert(
      this.leaderOfTerm === noReplica || this.leaderOfTerm === from,
      () => `two leaders in term ${this.currentTerm}: ${this.leaderOfTerm} and ${from}`,
    );
    this.leaderOfTerm = from;
    this.role = 'follower';
    this.leader = from;
  }

  voteFor(candidate: ReplicaId): void {
    assert(this.votedFor === noReplica || this.votedFor === candidate, 'one vote a term');
    this.votedFor = candidate;
  }

  /** Asks whether it would be elected, in the term that it has. */
  becomePreCandidate(): void {
    this.role = 'preCandidate';
    this.leader = noReplica;
  }

  /** A new term of our own, with our own vote in it. */
  becomeCandidate(): void {
    this.role = 'candidate';
    this.leader = noReplica;
    this.enterTerm(this.currentTerm + 1, this.id);
  }

  becomeLeader(): void {
    assert(this.role === 'candidate', 'only a candidate becomes leader');
    assert(this.leaderOfTerm === noReplica, () => `${this.leaderOfTerm} leads term ${this.currentTerm} already`);
    this.role = 'leader';
    this.leader = this.id;
    this.leaderOfTerm = this.id;
  }

  /** Whether term or vote are others than the host was given to write. */
  get isUnwritten(): boolean {
    return this.handedTerm !== this.currentTerm || this.handedVote !== this.votedFor;
  }

  /** Hands out term and vote, to be made durable. */
  takeHardState(commitIndex: number): HardState {
    const { currentTerm, votedFor } = this;
    this.handedTerm = currentTerm;
    this.handedVote = votedFor;
    return { currentTerm, votedFor, commitIndex };
  }
}
