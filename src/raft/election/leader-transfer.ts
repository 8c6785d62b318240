/** Leadership transfer: the leader hands over to a chosen voter (thesis §3.10). */
import { noReplica, type ReplicaId } from '../../base/index.js';
import { isJoint } from '../configuration.js';
import type { RaftReplicaView } from '../replica-view.js';

const noDeadline = Number.POSITIVE_INFINITY;

export type LeaderTransferResult = 'started' | 'notLeader' | 'notVoter' | 'alreadyLeader' | 'changeInFlight';

export class LeaderTransfer {
  target: ReplicaId = noReplica;
  /** When the transfer times out. */
  dueMs = noDeadline;

  constructor(private readonly replica: RaftReplicaView) {}

  get isInProgress(): boolean {
    return this.target !== noReplica;
  }

  start(to: ReplicaId): LeaderTransferResult {
    const { id, clock, configuration, followers, log, options, roleState } = this.replica;
    if (roleState.role !== 'leader') return 'notLeader';
    if (to === id) return 'alreadyLeader';
    const progress = followers.get(to);
    if (progress === undefined || !configuration.voters.includes(to)) return 'notVoter';
    if (this.target === to) return 'started';
    // Leaving the joint configuration appends an entry, and a voter that receives it before the target does would
    // refuse to vote for the target.
    if (isJoint(configuration) || !log.isConfigurationCommitted) return 'changeInFlight';
    this.target = to;
    this.dueMs = clock.nowMs + options.electionTimeoutMs;
    this.replica.lease.revoke();
    if (progress.matchIndex === log.lastIndex) this.sendTimeoutNow(to);
    else this.replica.replication.requestAppends();
    return 'started';
  }

  /** Called when a member acknowledges entries. The target may now have the whole log. */
  onAccepted(from: ReplicaId, matchIndex: number): void {
    const { roleState, log } = this.replica;
    if (roleState.role === 'leader' && this.target === from && matchIndex === log.lastIndex) this.sendTimeoutNow(from);
  }

  /**
   * Sends TimeoutNow. The target may act on it at any later time, so leases are forbidden for the rest of the term
   * (tests/unit/pitfalls.md 28).
   */
  sendTimeoutNow(to: ReplicaId): void {
    const { id, lease, outbox, roleState } = this.replica;
    lease.forbidForTerm();
    outbox.send({ type: 'TimeoutNow', from: id, to, term: roleState.currentTerm });
  }

  /** Called when the transfer times out or this replica steps down. */
  end(): void {
    this.target = noReplica;
    this.dueMs = noDeadline;
  }
}
