/**
 * ReadIndex without a heartbeat round, for a group in which the leader and one follower are a quorum (thesis §6.4).
 *
 * ReadIndex needs a quorum that was in the leader's term at some time after the read arrived, because then no later
 * leader had committed anything before the read. A request from either of the two replicas and the other's response
 * show exactly that. The host carries those messages, for all its groups at once.
 *
 * Invariants:
 * 1. An index is the commit index of a leader that has committed an entry of its term, so that entry has that term.
 * 2. A follower commits up to such an index only if its own entry there has the same term (log matching, Raft §5.3).
 */
import { noReplica, type ReplicaId } from '../base/index.js';
import type { ReplicaView } from './replica-view.js';

function isMajority(voters: readonly ReplicaId[], one: ReplicaId, other: ReplicaId): boolean {
  return 2 * (Number(voters.includes(one)) + Number(voters.includes(other))) > voters.length;
}

export class PairedReads {
  /** On the leader: the follower that responded first to the latest heartbeat round that has a response. */
  private quickest: ReplicaId = noReplica;
  private quickestRound = 0;

  constructor(private readonly replica: ReplicaView) {}

  onHeartbeatResponse(from: ReplicaId, round: number): void {
    if (round <= this.quickestRound || !this.isQuorumWith(from)) return;
    this.quickest = from;
    this.quickestRound = round;
  }

  private isQuorumWith(other: ReplicaId): boolean {
    const { id, configuration } = this.replica;
    const { voters, outgoing } = configuration;
    if (other === id || other === noReplica || !isMajority(voters, id, other)) return false;
    return outgoing.length === 0 || isMajority(outgoing, id, other);
  }

  /** See `Raft.readPartner`. */
  get partner(): ReplicaId {
    const { audit, isSoleVoter, proposals, quiet, standing } = this.replica;
    if (audit.contradiction !== undefined || isSoleVoter) return noReplica;
    // A quiescent leader starts a round instead, which wakes the group and shows which follower is up.
    const mayLead = proposals.hasCommittedInTerm && !quiet.isQuiet;
    const partner = standing.role === 'follower' ? standing.leader : mayLead ? this.quickest : noReplica;
    return this.isQuorumWith(partner) ? partner : noReplica;
  }

  /** See `Raft.follows`. */
  follows(leader: ReplicaId, term: number): boolean {
    const { audit, standing } = this.replica;
    const isFollower = standing.role === 'follower' && audit.contradiction === undefined;
    return isFollower && standing.leader === leader && standing.currentTerm === term;
  }

  /** See `Raft.pairedReadIndex`. */
  indexWith(follower: ReplicaId, term: number): number {
    const { audit, log, proposals, quiet, standing } = this.replica;
    if (standing.currentTerm !== term || !proposals.hasCommittedInTerm || audit.contradiction !== undefined) return 0;
    if (!this.isQuorumWith(follower)) return 0;
    if (!quiet.isQuiet) quiet.noteActivity();
    return log.committed;
  }

  /** See `Raft.commitForRead`. */
  commitForRead(index: number, term: number): boolean {
    const { log } = this.replica;
    if (this.matches(index, term)) log.commitTo(index);
    return index <= log.applicableIndex;
  }

  private matches(index: number, term: number): boolean {
    return this.replica.log.term(index) === term;
  }
}
