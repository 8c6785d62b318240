/** Handles an incoming Raft message: first applies the term rules, then dispatches by type. */
import { noReplica } from '../base/index.js';
import type { RaftReplica } from './replica.js';
import type { RaftMessage } from './types.js';

/** Requires that `message` is addressed to this replica. */
export function receiveMessage(replica: RaftReplica, message: RaftMessage): void {
  const { currentTerm } = replica.roleState;
  if (message.term > currentTerm) {
    if (acceptHigherTerm(replica, message)) dispatch(replica, message);
  } else if (message.term < currentTerm) {
    rejectLowerTerm(replica, message);
  } else {
    dispatch(replica, message);
  }
}

/** Steps down to the message's higher term where the rules require it. Returns whether to process the message. */
function acceptHigherTerm(replica: RaftReplica, message: RaftMessage): boolean {
  switch (message.type) {
    case 'VoteRequest': {
      // While this replica refuses votes to protect a leader's lease, a vote request does not raise its term either
      // (thesis §4.2.3).
      if (replica.electionTimer.withholdsVotes && !message.leadershipTransfer) return false;
      if (!message.preVote) replica.becomeFollower(message.term, noReplica);
      return true;
    }
    case 'VoteResponse':
      if (!(message.preVote && message.granted)) replica.becomeFollower(message.term, noReplica);
      return message.preVote;
    case 'AppendRequest':
    case 'HeartbeatRequest':
    case 'SnapshotRequest':
      replica.becomeFollower(message.term, message.from);
      return true;
    default:
      replica.becomeFollower(message.term, noReplica);
      return true;
  }
}

/**
 * Reports the current term to a stale sender. Otherwise the sender or this replica could be stuck forever: raft-rs#84
 * (tests/unit/pitfalls.md 6).
 */
function rejectLowerTerm({ id, outbox, roleState }: RaftReplica, message: RaftMessage): void {
  const responseHeader = { from: id, to: message.from, term: roleState.currentTerm };
  if (message.type === 'AppendRequest' || message.type === 'HeartbeatRequest' || message.type === 'SnapshotRequest') {
    const rejection = { index: 0, rejected: true, hintIndex: 0, hintTerm: 0 };
    outbox.sendAfterPersist({ type: 'AppendResponse', ...responseHeader, ...rejection });
  } else if (message.type === 'VoteRequest') {
    outbox.sendAfterPersist({ type: 'VoteResponse', ...responseHeader, preVote: message.preVote, granted: false });
  }
}

function dispatch({ election, heartbeats, replication }: RaftReplica, message: RaftMessage): void {
  switch (message.type) {
    case 'AppendRequest':
      replication.onAppendRequest(message);
      break;
    case 'AppendResponse':
      replication.onAppendResponse(message);
      break;
    case 'HeartbeatRequest':
      heartbeats.onRequest(message);
      break;
    case 'HeartbeatResponse':
      heartbeats.onResponse(message);
      break;
    case 'VoteRequest':
      election.onVoteRequest(message);
      break;
    case 'VoteResponse':
      election.onVoteResponse(message);
      break;
    case 'SnapshotRequest':
      replication.onSnapshotRequest(message);
      break;
    case 'TimeoutNow':
      election.onTimeoutNow(message);
      break;
  }
}
