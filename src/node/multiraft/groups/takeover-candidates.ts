/**
 * Tracks which replicas a leader that should not lead has asked to take over. An unfit replica declines, so each is
 * asked in turn. Once all have declined, the leader concludes that no replica can replace it, and asks them all again
 * with exponential backoff. The first retry is early, since some replicas only had a slow disk or were behind. Later
 * ones are rarer, since a transfer blocks writes. A replica that has just started to respond is asked at once.
 *
 * A leader that no replica can replace returns errors to clients. A brief silence or an election must therefore not
 * lead to that conclusion.
 */
import { Backoff, noReplica, type ReplicaId } from '../../../base/index.js';
import type { Raft } from '../../../raft/index.js';

/** This node's replica of a Raft group. */
type LocalReplica = { readonly raft: Raft; readonly replicaId: ReplicaId };

const backoff = new Backoff(1000, 30_000);
const recheckIntervalMs = 100;
/** An election usually takes no more than this many election timeouts. */
const maxElectionTimeouts = 2;

export class TakeoverCandidates {
  private readonly triedReplicas = new Set<ReplicaId>();
  private term = 0;
  private dueMs = 0;
  private retryAllMs = 0;
  private retries = 0;
  /** When the group was last seen to have a leader. */
  private leaderLastSeenMs: number | undefined;

  /** Whether `term` is new. If so, the record of asked replicas and the backoff are reset. */
  resetIfNewTerm(term: number): boolean {
    if (term === this.term) return false;
    this.term = term;
    this.dueMs = 0;
    this.retries = 0;
    this.triedReplicas.clear();
    return true;
  }

  /** Whether the next leadership transfer may be attempted. False while the previous one is pending. */
  isTransferDue(nowMs: number): boolean {
    return nowMs >= this.dueMs;
  }

  /** Schedules the next check when there is no candidate now. */
  scheduleRecheck(nowMs: number): void {
    this.dueMs = nowMs + recheckIntervalMs;
    if (this.triedReplicas.size === 0 || nowMs < this.retryAllMs) return;
    this.triedReplicas.clear();
    this.retries++;
  }

  /** Records a transfer to `replica`, which has until `dueMs` to take over. */
  recordTransfer(replica: ReplicaId, dueMs: number): void {
    this.triedReplicas.add(replica);
    this.dueMs = dueMs;
    this.retryAllMs = dueMs + backoff.delayMs(this.retries);
  }

  /** The recently active voters that have not been asked yet. One of them may still take over. */
  untriedVoters({ raft, replicaId }: LocalReplica): readonly ReplicaId[] {
    return raft.configuration.voters.filter(
      (id) => id !== replicaId && !this.triedReplicas.has(id) && raft.progressOf(id)?.isActive === true,
    );
  }

  /** Whether the group has a leader, or an election in progress may still produce one. Must be called periodically. */
  hasOrExpectsLeader({ raft }: LocalReplica, nowMs: number, electionTimeoutMs: number): boolean {
    if (raft.leader !== noReplica) this.leaderLastSeenMs = nowMs;
    this.leaderLastSeenMs ??= nowMs;
    return nowMs - this.leaderLastSeenMs <= maxElectionTimeouts * electionTimeoutMs;
  }
}
