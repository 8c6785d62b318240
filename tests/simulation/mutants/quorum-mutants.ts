/** Mutants in which a leader skips its quorum; see `mutants.ts`. Real processes can run these too (`tests/harness/chaos`). */

import { noReplica } from '../../../src/base/index.js';
import { Raft } from '../../../src/raft/index.js';
import type { ReadIndexQueue } from '../../../src/raft/reads/read-index.js';
import type { RaftReplica } from '../../../src/raft/replica.js';
import { Proposals } from '../../../src/raft/replication/proposals.js';
import type { AppendRequest, RaftMessage } from '../../../src/raft/types.js';
import { setGetter, undoable } from '../../support/patching.js';

/**
 * A node that believes it leads serves reads at once, until it hears of another leader. CheckQuorum is disabled too,
 * since it would nearly always hide the bug.
 */
function readWithoutQuorum(): void {
  const { tick } = Raft.prototype;
  setGetter(Raft.prototype, 'readPartner', () => noReplica);
  Raft.prototype.readIndex = function (this: Raft, context: unknown) {
    if (!this.isLeader) return 'notLeader';
    const { log, quiescence, readIndexQueue } = this['replica'];
    quiescence.recordActivity();
    (readIndexQueue as ReadIndexQueue)['confirmedReads'].push({ context, index: log.committed });
    return 'queued';
  };
  Raft.prototype.tick = function (this: Raft, nowMs: number) {
    if (this.isLeader) this['replica'].quorumCheck.stop();
    tick.call(this, nowMs);
  };
}

/**
 * Whether the message conflicts with a locally committed entry, or the response would have to claim more entries than
 * the sender has.
 */
function contradicts({ log }: RaftReplica, { prevIndex, prevTerm, entries }: AppendRequest): boolean {
  if (prevIndex + entries.length < log.committed) return true;
  const positions = [{ index: prevIndex, term: prevTerm }, ...entries];
  return positions.some(({ index, term }) => index <= log.committed && (log.term(index) ?? term) !== term);
}

/**
 * An entry on the leader's own disk counts as committed and is acknowledged. A replica that committed such an entry
 * alone stays silent afterwards: any response would stop its new leader, and with it the search for the lost write.
 */
function acknowledgedAfterOne(): void {
  Proposals.prototype.maybeCommit = function (this: Proposals) {
    const { log, roleState } = this['replica'];
    const index = log.persisted;
    if (index <= log.committed || log.term(index) !== roleState.currentTerm) return;
    this['commitTo'](index);
  };
  const { step } = Raft.prototype;
  Raft.prototype.step = function (this: Raft, message: RaftMessage, nowMs: number, leaderHeardMs?: number) {
    const replica = this['replica'];
    const isForUs = message.to === replica.id && message.term >= replica.roleState.currentTerm;
    if (message.type === 'AppendRequest' && isForUs && contradicts(replica, message)) {
      // The message still counts as a heartbeat, so that no election starts.
      step.call(this, heartbeatOf(message), nowMs, leaderHeardMs);
      return;
    }
    step.call(this, message, nowMs, leaderHeardMs);
  };
}

const heartbeatOf = ({ from, to, term }: AppendRequest): RaftMessage => ({
  type: 'HeartbeatRequest',
  from,
  to,
  term,
  commitIndex: 0,
  round: 0,
});

export const quorumMutants = {
  'read-without-quorum': () => undoable([Raft], readWithoutQuorum),
  'acknowledge-after-one': acknowledgedAfterOne,
} as const;
