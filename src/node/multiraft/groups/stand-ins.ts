/**
 * Who was asked to lead in the stead of a replica that should not. One that should not either does not take it, so each is asked in
 * turn; after the last one the replica is alone, and all are asked again: soon, since some only had a slow disk or were behind, and then
 * more and more rarely, since nothing is written while one is asked. Whoever only begins to answer is asked at once.
 *
 * Whoever is alone tells users what it cannot do for them. So silence for a moment, or an election, must not look like that.
 */
import { noReplica, type ReplicaId } from '../../../base/index.js';
import type { Group } from './group.js';

const minAskAgainMs = 1000;
const maxAskAgainMs = 30_000;
const lookAgainMs = 100;
/** Elections take no longer, as a rule. */
const electionTimeouts = 2;

export class StandIns {
  private readonly asked = new Set<ReplicaId>();
  private term = 0;
  private dueMs = 0;
  private askAllAgainMs = 0;
  private restMs = minAskAgainMs;
  /** When the group was last seen to have a leader. */
  private ledMs: number | undefined;

  /** A leadership begins: nobody was asked in it. */
  isNew(term: number): boolean {
    if (term === this.term) return false;
    this.term = term;
    this.dueMs = 0;
    this.restMs = minAskAgainMs;
    this.asked.clear();
    return true;
  }

  /** Whether nobody is being asked at the moment. */
  isDue(nowMs: number): boolean {
    return nowMs >= this.dueMs;
  }

  /** There is no candidate now. */
  lookAgain(nowMs: number): void {
    this.dueMs = nowMs + lookAgainMs;
    if (this.asked.size === 0 || nowMs < this.askAllAgainMs) return;
    this.asked.clear();
    this.restMs = Math.min(2 * this.restMs, maxAskAgainMs);
  }

  /** It has time to answer until then. */
  noteAsked(replica: ReplicaId, dueMs: number): void {
    this.asked.add(replica);
    this.dueMs = dueMs;
    this.askAllAgainMs = dueMs + this.restMs;
  }

  /** Voters that answered lately and were not asked yet: one of them may yet take over. */
  expected({ raft, replicaId }: Group): readonly ReplicaId[] {
    return raft.configuration.voters.filter(
      (id) => id !== replicaId && !this.asked.has(id) && raft.progressOf(id)?.isActive === true,
    );
  }

  /** Those of them that answer at the moment, the one that is furthest along first. */
  candidates(group: Group): readonly ReplicaId[] {
    const { raft } = group;
    const matchOf = (id: ReplicaId): number => raft.progressOf(id)?.matchIndex ?? 0;
    return this.expected(group)
      .filter((id) => raft.isResponsive(id))
      .sort((one, other) => matchOf(other) - matchOf(one));
  }

  /** Whether the group has a leader, or an election is under way that may give it one. To be called again and again. */
  isLed({ raft }: Group, nowMs: number, electionTimeoutMs: number): boolean {
    if (raft.leader !== noReplica) this.ledMs = nowMs;
    this.ledMs ??= nowMs;
    return nowMs - this.ledMs <= electionTimeouts * electionTimeoutMs;
  }
}
