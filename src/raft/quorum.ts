/** Quorum arithmetic, as pure functions. A joint configuration needs a majority of both halves (thesis §4.3). */
import { majorityOf, type ReplicaId } from '../base/index.js';
import type { Configuration } from './types.js';

export type VoteResult = 'won' | 'lost' | 'pending';

/**
 * Returns the highest value that a majority of `voters` has reached. An empty half imposes no limit and gives Infinity.
 */
function highestReachedByMajority(voters: readonly ReplicaId[], progressOf: (id: ReplicaId) => number): number {
  if (voters.length === 0) return Number.POSITIVE_INFINITY;
  // Voters are few and this runs for every acknowledgement: counting beats sorting, and allocates nothing.
  const majorityCount = majorityOf(voters.length);
  let highestReached = Number.NEGATIVE_INFINITY;
  for (const id of voters) {
    const value = progressOf(id);
    if (value <= highestReached) continue;
    let count = 0;
    for (const otherId of voters) if (progressOf(otherId) >= value) count++;
    if (count >= majorityCount) highestReached = value;
  }
  return highestReached;
}

/** The greatest number that a quorum of the configuration has reached: a commit index, a round, a time. */
export const highestReachedByQuorum = (configuration: Configuration, progressOf: (id: ReplicaId) => number): number =>
  Math.min(
    highestReachedByMajority(configuration.voters, progressOf),
    highestReachedByMajority(configuration.outgoing, progressOf),
  );

function majorityVoteResult(voters: readonly ReplicaId[], votes: ReadonlyMap<ReplicaId, boolean>): VoteResult {
  if (voters.length === 0) return 'won';
  let grantedVotes = 0;
  let missingVotes = 0;
  for (const id of voters) {
    const vote = votes.get(id);
    if (vote === undefined) missingVotes++;
    else if (vote) grantedVotes++;
  }
  if (grantedVotes >= majorityOf(voters.length)) return 'won';
  return grantedVotes + missingVotes >= majorityOf(voters.length) ? 'pending' : 'lost';
}

export function quorumVoteResult(configuration: Configuration, votes: ReadonlyMap<ReplicaId, boolean>): VoteResult {
  const incomingResult = majorityVoteResult(configuration.voters, votes);
  const outgoingResult = majorityVoteResult(configuration.outgoing, votes);
  if (incomingResult === 'lost' || outgoingResult === 'lost') return 'lost';
  return incomingResult === 'pending' || outgoingResult === 'pending' ? 'pending' : 'won';
}
