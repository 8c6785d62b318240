/** Leadership transfer: the leader hands over to a chosen voter (thesis §3.10). */
import { noReplica, type ReplicaId } from '../base/index.js';
import { isJoint } from './configuration.js';
import type { ReplicaView } from './replica-view.js';

const never = Number.POSITIVE_INFINITY;

export type TransferAnswer = 'started' | 'notLeader' | 'notVoter' | 'alreadyLeader' | 'changeInFlight';

export class LeaderTransfer {
  target: ReplicaId = noReplica;
  /** When the transfer times out. */
  dueMs = never;

  constructor(private readonly replica: ReplicaView) {}

  get isUnderWay(): boolean {
    return this.target !== noReplica;
  }

  begin(to: ReplicaId): TransferAnswer {
    const { id, clock, configuration, followers, log, options, standing } = this.replica;
    if (standing.role !== 'leader') return 'notLeader';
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
    if (progress.matchIndex === log.lastIndex) this.announceTo(to);
    else this.replica.replication.wantAppends();
    return 'started';
  }

  /** Called when a member acknowledges entries. The target may now have the whole log. */
  onAccepted(from: ReplicaId, matchIndex: number): void {
    const { standing, log } = this.replica;
    if (standing.role === 'leader' && this.target === from && matchIndex === log.lastIndex) this.announceTo(from);
  }

  /**
   * Sends TimeoutNow. The target may act on it at any later time, so leases are forbidden for the rest of the term
   * (docs/internals/pitfalls.md 28).
   */
  announceTo(to: ReplicaId): void {
    const { id, lease, outbox, standing } = this.replica;
    lease.forbid();
    outbox.send({ type: 'TimeoutNow', from: id, to, term: standing.currentTerm });
  }

  /** Called when the transfer times out or this replica steps down. */
  end(): void {
    this.target = noReplica;
    this.dueMs = never;
  }
}
