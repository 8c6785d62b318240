/**
 * The leader's own entries, from proposal to commit (Raft §5.3, §5.4.2; thesis §4.3).
 *
 * Invariants:
 * 1. A leader never overwrites or deletes entries of its own log (leader append-only).
 * 2. A leader commits only entries of its own term by counting replicas. Earlier entries commit together with them
 *    (Figure 8).
 */
import { assert, noReplica, type ReplicaId } from '../base/index.js';
import { encodeConfiguration, enterConfiguration, isJoint, isVoter, leaveConfiguration } from './configuration.js';
import { quorumReached } from './quorum.js';
import type { ReplicaView } from './replica-view.js';
import { EntryType, type MembershipTarget } from './types.js';

export type Proposed = { readonly index: number; readonly term: number };
export type ProposalRefusal = 'notLeader' | 'busy' | 'transferring';
export type ConfigurationRefusal = ProposalRefusal | 'changeInFlight' | 'noCommitInTerm' | 'invalid';

const noData = Buffer.alloc(0);

export class Proposals {
  /** The index of the first entry of this leader's term. */
  private termStartIndex = 0;
  private uncommittedBytes = 0;

  constructor(private readonly replica: ReplicaView) {}

  /** A new leader appends a no-op entry, because entries of earlier terms commit only together with one of its own. */
  begin(): void {
    this.uncommittedBytes = 0;
    this.termStartIndex = this.replica.log.lastIndex + 1;
    this.append(EntryType.NoOp, noData);
  }

  /** Whether this replica is leader and has committed an entry of its term, so that its commit index is current. */
  get hasCommittedInTerm(): boolean {
    const { standing, log } = this.replica;
    return standing.role === 'leader' && log.committed >= this.termStartIndex;
  }

  /** See `Raft.propose`. */
  propose(data: Buffer): Proposed | ProposalRefusal {
    return this.refusal(data.length) ?? this.append(EntryType.Normal, data);
  }

  /** See `Raft.proposeConfiguration`. */
  proposeConfiguration(target: MembershipTarget): Proposed | ConfigurationRefusal {
    const { configuration, log } = this.replica;
    const refusal = this.refusal(0);
    if (refusal !== undefined) return refusal;
    if (!this.hasCommittedInTerm) return 'noCommitInTerm';
    if (!log.isConfigurationCommitted || isJoint(configuration)) return 'changeInFlight';
    const next = enterConfiguration(configuration, target);
    return next === undefined ? 'invalid' : this.append(EntryType.Configuration, encodeConfiguration(next));
  }

  private refusal(bytes: number): ProposalRefusal | undefined {
    const { options, standing, transfer } = this.replica;
    if (standing.role !== 'leader') return 'notLeader';
    if (transfer.isUnderWay) return 'transferring';
    // An entry is always accepted if nothing is uncommitted. Otherwise one above the limit would be refused forever.
    if (this.uncommittedBytes > 0 && this.uncommittedBytes + bytes > options.maxUncommittedBytes) return 'busy';
    return undefined;
  }

  private append(type: EntryType, data: Buffer): Proposed {
    const { clock, followers, lease, log, quiet, replication, standing } = this.replica;
    quiet.noteActivity();
    const term = standing.currentTerm;
    const index = log.lastIndex + 1;
    log.append({ term, index, type, data });
    lease.noteEntry(index, clock.nowMs);
    this.uncommittedBytes += data.length;
    replication.wantAppends();
    if (type === EntryType.Configuration) followers.followConfiguration();
    return { index, term };
  }

  /** Commits what a quorum holds, if it is of this term (Raft §5.4.2, Figure 8). */
  maybeCommit(): void {
    const { configuration, followers, lease, log, standing } = this.replica;
    const index = quorumReached(configuration, followers.matchIndexOf);
    if (index <= log.committed || log.term(index) !== standing.currentTerm) return;
    lease.confirmEntry(index);
    this.commitTo(index);
  }

  private commitTo(index: number): void {
    const { log } = this.replica;
    const first = Math.max(log.committed + 1, this.termStartIndex);
    this.uncommittedBytes -= log.dataBytes(first, index);
    log.commitTo(index);
    if (log.isConfigurationCommitted && this.hasCommittedInTerm) this.followCommittedConfiguration();
  }

  /**
   * Leaves a committed joint configuration. A leader that is not a voter in the final configuration steps down (thesis
   * §4.3).
   */
  private followCommittedConfiguration(): void {
    const { id, configuration, standing, transfer } = this.replica;
    if (isJoint(configuration)) {
      this.append(EntryType.Configuration, encodeConfiguration(leaveConfiguration(configuration)));
    } else if (!isVoter(configuration, id)) {
      // Hand over to the most up-to-date voter, so that the group need not wait for an election timeout (thesis
      // §4.2.2).
      transfer.announceTo(this.mostAdvancedVoter());
      this.replica.becomeFollower(standing.currentTerm, noReplica);
    }
  }

  private mostAdvancedVoter(): ReplicaId {
    const { configuration, followers } = this.replica;
    let best = noReplica;
    for (const id of configuration.voters) if (followers.matchIndexOf(id) > followers.matchIndexOf(best)) best = id;
    assert(best !== noReplica, 'a committed configuration is held by a quorum of its voters');
    return best;
  }
}
