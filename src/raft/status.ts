/** A replica's status report, for operators and for leader balancing. */
import type { RaftReplica } from './replica.js';
import type { RaftStatus } from './types.js';

export const statusOf = ({ id, roleState, log, transfer, followers }: RaftReplica): RaftStatus => ({
  replicaId: id,
  role: roleState.role,
  leader: roleState.leader,
  currentTerm: roleState.currentTerm,
  votedFor: roleState.votedFor,
  commitIndex: log.committed,
  appliedIndex: log.applied,
  firstIndex: log.firstIndex,
  lastIndex: log.lastIndex,
  persistedIndex: log.persisted,
  configuration: log.configuration,
  transferringTo: transfer.target,
  progress: [...followers.all].map(([replicaId, progress]) => ({
    replicaId,
    matchIndex: progress.matchIndex,
    nextIndex: progress.nextIndex,
    state: progress.state,
    recentlyActive: progress.isActive,
  })),
});
