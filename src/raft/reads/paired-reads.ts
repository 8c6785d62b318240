/**
 * ReadIndex without a heartbeat round, for a group in which the leader and one follower are a quorum (thesis §6.4).
 *
 * ReadIndex needs a quorum that was in the leader's term at some time after the read arrived, because then no later
 * leader had committed anything before the read. A request from either of the two replicas and the other's response
 * show exactly that. The host carries those messages, for all its groups at once. They need no timer, so a group that
 * is only read this way quiesces.
 *
 * Invariants:
 * 1. An index is the commit index of a leader that has committed an entry of its term, so that entry has that term.
 * 2. A follower commits up to such an index only if its own entry there has the same term (log matching, Raft §5.3).
 */
import { noReplica, type ReplicaId } from '../../base/index.js';
import type { RaftReplicaView } from '../replica-view.js';

/** After this many checks, a quiescent leader starts a round, which shows whether its partner is still the fastest. */
const maxChecksBetweenRounds = 500;

function isMajority(voters: readonly ReplicaId[], firstId: ReplicaId, otherId: ReplicaId): boolean {
  return 2 * (Number(voters.includes(firstId)) + Number(voters.includes(otherId))) > voters.length;
}

export class PairedReads {
  /** On the leader: the follower that responded first to the latest heartbeat round that has a response. */
  private fastestFollower: ReplicaId = noReplica;
  private fastestRound = 0;
  private checksSinceRound = 0;

  constructor(private readonly replica: RaftReplicaView) {}

  onHeartbeatResponse(from: ReplicaId, round: number): void {
    if (round <= this.fastestRound || !this.isQuorumWith(from)) return;
    this.fastestFollower = from;
    this.fastestRound = round;
    this.checksSinceRound = 0;
  }

  private isQuorumWith(otherId: ReplicaId): boolean {
    const { id, configuration } = this.replica;
    const { voters, outgoing } = configuration;
    if (otherId === id || otherId === noReplica || !isMajority(voters, id, otherId)) return false;
    return outgoing.length === 0 || isMajority(outgoing, id, otherId);
  }

  /** See `Raft.readPartner`. */
  get partner(): ReplicaId {
    const { rollbackAudit, isSoleVoter, lease, proposals, quiescence, roleState } = this.replica;
    if (rollbackAudit.contradiction !== undefined || isSoleVoter) return noReplica;
    // Reads that bound their staleness need heartbeats, so for them a quiescent leader starts a round instead.
    const needsRound = quiescence.isQuiescent && (lease.isInUse || this.checksSinceRound >= maxChecksBetweenRounds);
    const canLeaderAsk = proposals.hasCommittedInTerm && !needsRound;
    const partner = roleState.role === 'follower' ? roleState.leader : canLeaderAsk ? this.fastestFollower : noReplica;
    return this.isQuorumWith(partner) ? partner : noReplica;
  }

  /** See `Raft.isFollowerOf`. */
  isFollowerOf(leader: ReplicaId, term: number): boolean {
    const { rollbackAudit, roleState } = this.replica;
    const isFollower = roleState.role === 'follower' && rollbackAudit.contradiction === undefined;
    return isFollower && roleState.leader === leader && roleState.currentTerm === term;
  }

  /** See `Raft.pairedReadIndex`. */
  readIndexWith(follower: ReplicaId, term: number): number {
    const { rollbackAudit, log, proposals, roleState } = this.replica;
    if (roleState.currentTerm !== term || !proposals.hasCommittedInTerm || rollbackAudit.contradiction !== undefined)
      return 0;
    if (!this.isQuorumWith(follower)) return 0;
    this.checksSinceRound++;
    proposals.assertCommittedInTerm();
    return log.committed;
  }

  /** See `Raft.commitForRead`. */
  commitForRead(index: number, term: number): boolean {
    const { log } = this.replica;
    if (this.hasEntry(index, term)) log.commitTo(index);
    return index <= log.applicableIndex;
  }

  private hasEntry(index: number, term: number): boolean {
    return this.replica.log.term(index) === term;
  }
}
