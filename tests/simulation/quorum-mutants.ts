/** Leaders that ask nobody, switched on by name; see `mutants.ts`. Real processes can have these, too (`tests/chaos`). */
import { Raft } from '../../src/raft/index.js';
import { Proposals } from '../../src/raft/proposals.js';
import type { RaftReplica } from '../../src/raft/replica.js';
import type { AppendRequest, Message, ReadState } from '../../src/raft/types.js';

/** Of a `Raft`, or of any part of a replica that knows the others. */
const replicaOf = (part: object): RaftReplica => Reflect.get(part, 'replica') as RaftReplica;

/**
 * Whoever takes itself for the leader answers reads at once. And it goes on doing so for as long as it hears of no other
 * leader: the check of the quorum would end that soon, and hide the bug nearly always. Returns what switches it off.
 */
function readWithoutQuorum(): () => void {
  const { readIndex, tick } = Raft.prototype;
  Raft.prototype.readIndex = function (this: Raft, context: unknown) {
    if (!this.isLeader) return 'notLeader';
    const { log, quiet, reads } = replicaOf(this);
    quiet.noteActivity();
    (Reflect.get(reads, 'answered') as ReadState[]).push({ context, index: log.committed });
    return 'queued';
  };
  Raft.prototype.tick = function (this: Raft, nowMs: number) {
    if (this.isLeader) replicaOf(this).quorumCheck.stop();
    tick.call(this, nowMs);
  };
  return () => void Object.assign(Raft.prototype, { readIndex, tick });
}

/**
 * Whether the message shows that an entry which is committed here is another one there; or could only be answered by
 * claiming more than its sender has.
 */
function contradicts({ log }: RaftReplica, { prevIndex, prevTerm, entries }: AppendRequest): boolean {
  if (prevIndex + entries.length < log.committed) return true;
  const pairs = [{ index: prevIndex, term: prevTerm }, ...entries];
  return pairs.some(({ index, term }) => index <= log.committed && (log.term(index) ?? term) !== term);
}

/**
 * What is on the leader's own disk counts as committed, and is acknowledged. A replica that has committed so what nobody
 * else has stays silent afterwards: any answer would stop its leader, and with it whoever looks for the lost write.
 */
function acknowledgedAfterOne(): void {
  Proposals.prototype.maybeCommit = function (this: Proposals) {
    const { log, standing } = replicaOf(this);
    const index = log.persisted;
    if (index <= log.committed || log.term(index) !== standing.currentTerm) return;
    (Reflect.get(this, 'commitTo') as (index: number) => void).call(this, index);
  };
  const { step } = Raft.prototype;
  Raft.prototype.step = function (this: Raft, message: Message, nowMs: number, leaderHeardMs?: number) {
    const replica = replicaOf(this);
    const isForUs = message.to === replica.id && message.term >= replica.standing.currentTerm;
    if (message.type === 'AppendRequest' && isForUs && contradicts(replica, message)) {
      // Its leader is heard all the same, and nobody else is elected meanwhile.
      step.call(this, heartbeatOf(message), nowMs, leaderHeardMs);
      return;
    }
    step.call(this, message, nowMs, leaderHeardMs);
  };
}

const heartbeatOf = ({ from, to, term }: AppendRequest): Message => ({
  type: 'HeartbeatRequest',
  from,
  to,
  term,
  commitIndex: 0,
  round: 0,
});

export const quorumMutants = {
  'read-without-quorum': readWithoutQuorum,
  'acknowledge-after-one': acknowledgedAfterOne,
} as const;
