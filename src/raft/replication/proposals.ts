/**
 * The leader's own entries, from proposal to commit (Raft §5.3, §5.4.2; thesis §4.3).
 *
 * Invariants:
 * 1. A leader never overwrites or deletes entries of its own log (leader append-only).
 * 2. A leader commits only entries of its own term by counting replicas. Earlier entries commit together with them
 *    (Figure 8).
 */
import { assert, noReplica, type ReplicaId } from '../../base/index.js';
import { encodeConfiguration, enterConfiguration, isJoint, isVoter, leaveConfiguration } from '../configuration.js';
import { highestReachedByQuorum } from '../quorum.js';
import type { RaftReplicaView } from '../replica-view.js';
import { EntryType, type MembershipTarget } from '../types.js';

export type ProposedEntry = { readonly index: number; readonly term: number };
export type ProposalRefusal = 'notLeader' | 'busy' | 'transferring';
export type ConfigurationRefusal = ProposalRefusal | 'changeInFlight' | 'noCommitInTerm' | 'invalid';

const noData = Buffer.alloc(0);

export class Proposals {
  /** The index of the first entry of this leader's term. */
  private termStartIndex = 0;
  private uncommittedBytes = 0;

  constructor(private readonly replica: RaftReplicaView) {}

  /** A new leader appends a no-op entry, because entries of earlier terms commit only together with one of its own. */
  beginTerm(): void {
    this.uncommittedBytes = 0;
    this.termStartIndex = this.replica.log.lastIndex + 1;
    this.append(EntryType.NoOp, noData);
  }

  /** Whether this replica is leader and has committed an entry of its term, so that its commit index is current. */
  get hasCommittedInTerm(): boolean {
    const { roleState, log } = this.replica;
    return roleState.role === 'leader' && log.committed >= this.termStartIndex;
  }

  /** Checks invariant 2 against the log itself. Reads rely on it too: an index of an older term may be stale. */
  assertCommittedInTerm(): void {
    const { roleState, log } = this.replica;
    assert(log.term(log.committed) === roleState.currentTerm, "the leader's commit index must be of its own term");
  }

  /** See `Raft.propose`. */
  propose(data: Buffer): ProposedEntry | ProposalRefusal {
    return this.proposalRefusalFor(data.length) ?? this.append(EntryType.Normal, data);
  }

  /** See `Raft.proposeConfiguration`. */
  proposeConfiguration(target: MembershipTarget): ProposedEntry | ConfigurationRefusal {
    const { configuration, log } = this.replica;
    const refusal = this.proposalRefusalFor(0);
    if (refusal !== undefined) return refusal;
    if (!this.hasCommittedInTerm) return 'noCommitInTerm';
    if (!log.isConfigurationCommitted || isJoint(configuration)) return 'changeInFlight';
    const nextConfiguration = enterConfiguration(configuration, target);
    return nextConfiguration === undefined
      ? 'invalid'
      : this.append(EntryType.Configuration, encodeConfiguration(nextConfiguration));
  }

  private proposalRefusalFor(bytes: number): ProposalRefusal | undefined {
    const { options, roleState, leaderTransfer } = this.replica;
    if (roleState.role !== 'leader') return 'notLeader';
    if (leaderTransfer.isInProgress) return 'transferring';
    // An entry is always accepted if nothing is uncommitted. Otherwise one above the limit would be refused forever.
    if (this.uncommittedBytes > 0 && this.uncommittedBytes + bytes > options.maxUncommittedBytes) return 'busy';
    return undefined;
  }

  private append(type: EntryType, data: Buffer): ProposedEntry {
    const { clock, followers, lease, log, quiescence, replication, roleState } = this.replica;
    assert(roleState.role === 'leader', 'only a leader creates entries');
    quiescence.recordActivity();
    const term = roleState.currentTerm;
    const index = log.lastIndex + 1;
    log.append({ term, index, type, data });
    lease.recordEntry(index, clock.nowMs);
    this.uncommittedBytes += data.length;
    replication.requestAppends();
    if (type === EntryType.Configuration) followers.syncWithConfiguration();
    return { index, term };
  }

  /** Commits what a quorum holds, if it is of this term (Raft §5.4.2, Figure 8). */
  maybeCommit(): void {
    const { configuration, followers, lease, log, roleState } = this.replica;
    assert(roleState.role === 'leader', 'only a leader commits by counting replicas');
    const index = highestReachedByQuorum(configuration, followers.matchIndexOf);
    if (index <= log.committed || log.term(index) !== roleState.currentTerm) return;
    lease.confirmEntry(index);
    this.commitTo(index);
  }

  private commitTo(index: number): void {
    const { log } = this.replica;
    const firstUncommitted = Math.max(log.committed + 1, this.termStartIndex);
    this.uncommittedBytes -= log.dataBytes(firstUncommitted, index);
    log.commitTo(index);
    this.assertCommittedInTerm();
    if (log.isConfigurationCommitted && this.hasCommittedInTerm) this.onConfigurationCommitted();
  }

  /**
   * Leaves a committed joint configuration. A leader that is not a voter in the final configuration steps down (thesis
   * §4.3).
   */
  private onConfigurationCommitted(): void {
    const { id, configuration, roleState, leaderTransfer } = this.replica;
    if (isJoint(configuration)) {
      this.append(EntryType.Configuration, encodeConfiguration(leaveConfiguration(configuration)));
    } else if (!isVoter(configuration, id)) {
      // Hand over to the most up-to-date voter, so that the group need not wait for an election timeout (thesis
      // §4.2.2).
      leaderTransfer.sendTimeoutNow(this.mostAdvancedVoter());
      this.replica.becomeFollower(roleState.currentTerm, noReplica);
    }
  }

  private mostAdvancedVoter(): ReplicaId {
    const { configuration, followers } = this.replica;
    let bestVoter = noReplica;
    for (const id of configuration.voters)
      if (followers.matchIndexOf(id) > followers.matchIndexOf(bestVoter)) bestVoter = id;
    assert(bestVoter !== noReplica, 'a committed configuration is held by a quorum of its voters');
    return bestVoter;
  }
}
