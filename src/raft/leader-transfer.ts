/** A leader hands its leadership to a member of its choice (thesis §3.10). */
import { noReplica, type ReplicaId } from '../base/index.js';
import { isJoint } from './configuration.js';
import type { RaftReplica } from './replica.js';

const never = Number.POSITIVE_INFINITY;

export type TransferAnswer = 'started' | 'notLeader' | 'notVoter' | 'alreadyLeader' | 'changeInFlight';

export class LeaderTransfer {
  target: ReplicaId = noReplica;
  /** Then it has come to nothing. */
  dueMs = never;

  constructor(private readonly replica: RaftReplica) {}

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
    // Leaving the joint state appends an entry; whoever voted for the target before it came would refuse after.
    if (isJoint(configuration) || !log.isConfigurationCommitted) return 'changeInFlight';
    this.target = to;
    this.dueMs = clock.nowMs + options.electionTimeoutMs;
    this.replica.lease.revoke();
    if (progress.matchIndex === log.lastIndex) this.announceTo(to);
    else this.replica.replication.wantAppends();
    return 'started';
  }

  /** A member took entries: the target may hold the whole log now. */
  onAccepted(from: ReplicaId, matchIndex: number): void {
    const { standing, log } = this.replica;
    if (standing.role === 'leader' && this.target === from && matchIndex === log.lastIndex) this.announceTo(from);
  }

  /** From here on the target may depose us at any later time: no more leases in this term (docs/pitfalls.md 28). */
  announceTo(to: ReplicaId): void {
    const { id, lease, outbox, standing } = this.replica;
    lease.forbid();
    outbox.send({ type: 'TimeoutNow', from: id, to, term: standing.currentTerm });
  }

  /** It came to nothing, or this leadership is over. */
  end(): void {
    this.target = noReplica;
    this.dueMs = never;
  }
}
