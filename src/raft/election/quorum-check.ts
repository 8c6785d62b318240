/**
 * CheckQuorum: a leader that has not heard from a quorum for an election timeout may have been replaced, so it steps
 * down.
 */
import { noReplica } from '../../base/index.js';
import { quorumVoteResult } from '../quorum.js';
import type { RaftReplicaView } from '../replica-view.js';

const noDeadline = Number.POSITIVE_INFINITY;

export class QuorumCheck {
  dueMs = noDeadline;

  constructor(private readonly replica: RaftReplicaView) {}

  /** Starts a period in which a quorum must respond. */
  begin(): void {
    const { clock, options } = this.replica;
    this.dueMs = clock.nowMs + options.electionTimeoutMs;
  }

  stop(): void {
    this.dueMs = noDeadline;
  }

  /** Called when the period ends. */
  stepDownUnlessQuorumActive(): void {
    const { replica } = this;
    const activityById = replica.followers.takeActivityAndReset();
    if (quorumVoteResult(replica.configuration, activityById) === 'won') this.begin();
    else replica.becomeFollower(replica.roleState.currentTerm, noReplica);
  }
}
