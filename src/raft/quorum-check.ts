/**
 * CheckQuorum: a leader that has not heard from a quorum for an election timeout may have been replaced, so it steps
 * down.
 */
import { noReplica } from '../base/index.js';
import { quorumVotes } from './quorum.js';
import type { ReplicaView } from './replica-view.js';

const never = Number.POSITIVE_INFINITY;

export class QuorumCheck {
  dueMs = never;

  constructor(private readonly replica: ReplicaView) {}

  /** Starts a period in which a quorum must respond. */
  begin(): void {
    const { clock, options } = this.replica;
    this.dueMs = clock.nowMs + options.electionTimeoutMs;
  }

  stop(): void {
    this.dueMs = never;
  }

  /** Called when the period ends. */
  check(): void {
    const { replica } = this;
    const active = replica.followers.takeActivity();
    if (quorumVotes(replica.configuration, active) === 'won') this.begin();
    else replica.becomeFollower(replica.standing.currentTerm, noReplica);
  }
}
