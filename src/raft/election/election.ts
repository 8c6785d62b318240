/** Leader election with pre-vote (Raft §5.2; thesis §3.10, §9.6). */
import { assertNever, noReplica, type ReplicaId } from '../../base/index.js';
import { isVoter, membersOf } from '../configuration.js';
import { quorumVoteResult } from '../quorum.js';
import type { RaftReplicaView } from '../replica-view.js';
import type { TimeoutNow, VoteRequest, VoteResponse } from '../types.js';

export class Election {
  /** The votes that this candidate has received so far, including its own. */
  private votes = new Map<ReplicaId, boolean>();

  constructor(private readonly replica: RaftReplicaView) {}

  /**
   * A voter campaigns until its removal is committed (thesis §4.2.2). Until then it may be the only electable replica:
   * the other voters may need its vote, and it refuses them because their logs are older. Its own vote does not count
   * then, because votes are counted by the newest configuration.
   */
  get canCampaign(): boolean {
    const { id, configuration, log } = this.replica;
    if (isVoter(configuration, id)) return true;
    return !log.isConfigurationCommitted && isVoter(log.configurationAt(log.configurationIndex - 1), id);
  }

  /**
   * Starts a pre-vote or a real election. `transfer` is a real election that the leader requested, and skips the
   * pre-vote.
   */
  campaign(kind: 'preVote' | 'vote' | 'transfer'): void {
    const { id, configuration, log, roleState, electionTimer, outbox } = this.replica;
    // A replica that is installing a snapshot has no usable state, so it must not lead.
    if (!this.canCampaign || log.installingSnapshotIndex > 0) {
      electionTimer.reset();
      return;
    }
    this.votes = new Map([[id, true]]);
    const preVote = kind === 'preVote';
    if (preVote) {
      roleState.becomePreCandidate();
    } else {
      roleState.becomeCandidate();
      electionTimer.recordCandidacy();
    }
    electionTimer.reset();
    for (const to of membersOf(configuration)) {
      if (to === id || !isVoter(configuration, to)) continue;
      const request: VoteRequest = {
        type: 'VoteRequest',
        from: id,
        to,
        term: preVote ? roleState.currentTerm + 1 : roleState.currentTerm,
        preVote,
        lastIndex: log.lastIndex,
        lastTerm: log.lastTerm,
        leadershipTransfer: kind === 'transfer',
      };
      // A candidate votes for itself, so its requests are sent only once that vote is durable
      // (tests/unit/pitfalls.md 2).
      if (preVote) outbox.send(request);
      else outbox.sendAfterPersist(request);
    }
    this.countVotes();
  }

  private countVotes(): void {
    const { replica } = this;
    const result = quorumVoteResult(replica.configuration, this.votes);
    switch (result) {
      case 'pending':
        return;
      case 'lost':
        replica.becomeFollower(replica.roleState.currentTerm, noReplica);
        return;
      case 'won':
        if (replica.roleState.role === 'preCandidate') this.campaign('vote');
        else replica.becomeLeader();
        return;
      default:
        assertNever(result);
    }
  }

  /** Requires that the message is of the current term, or is a pre-vote for a later one. */
  onVoteRequest(message: VoteRequest): void {
    const { id, log, roleState, electionTimer, outbox } = this.replica;
    // Another message may have moved this replica into the candidate's term while it must still refuse votes to protect
    // the old leader's lease.
    const isVoteWithheld = electionTimer.withholdsVotes && !message.leadershipTransfer;
    const canVote = message.preVote
      ? message.term > roleState.currentTerm
      : roleState.votedFor === message.from ||
        (roleState.votedFor === noReplica && roleState.leader === noReplica && !isVoteWithheld);
    const granted = canVote && log.isUpToDate(message.lastIndex, message.lastTerm);
    if (granted && !message.preVote) {
      roleState.voteFor(message.from);
      electionTimer.waitForWinner();
    }
    // Two simultaneous pre-candidates would both proceed and split the vote. The one with the lower id waits for its
    // next timeout.
    if (granted && message.preVote && roleState.role === 'preCandidate' && message.from > id) {
      this.replica.becomeFollower(roleState.currentTerm, noReplica);
    }
    outbox.sendAfterPersist({
      type: 'VoteResponse',
      from: id,
      to: message.from,
      term: granted ? message.term : roleState.currentTerm,
      preVote: message.preVote,
      granted,
    });
  }

  onVoteResponse(message: VoteResponse): void {
    const { role, currentTerm } = this.replica.roleState;
    if (role !== (message.preVote ? 'preCandidate' : 'candidate')) return;
    if (message.granted && message.term !== currentTerm + (message.preVote ? 1 : 0)) return;
    if (!this.votes.has(message.from)) this.votes.set(message.from, message.granted);
    this.countVotes();
  }

  onTimeoutNow(message: TimeoutNow): void {
    const { role, leader } = this.replica.roleState;
    if (role !== 'follower' || leader !== message.from) return;
    this.campaign('transfer');
  }
}
