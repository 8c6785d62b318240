/**
 * Chooses the target of a leadership transfer. A follower that is up to date may still decline, for example because its state is damaged. The
 * leader cannot see that, so it asks its candidates in turn.
 */
import type { ReplicaId } from '../../../base/index.js';
import type { Raft } from '../../../raft/index.js';

type LeaderRaft = Pick<Raft, 'currentTerm' | 'status' | 'transferLeadership'>;

export class TransferTargets {
  private term = 0;
  private readonly attemptsByReplica = new Map<ReplicaId, number>();

  /** Starts a transfer, or continues the one in flight, and returns its target. `candidates` are sorted best first. */
  start(raft: LeaderRaft, candidates: readonly ReplicaId[], nowMs: number): ReplicaId | undefined {
    const { transferringTo } = raft.status;
    if (candidates.includes(transferringTo)) return transferringTo;
    const leastTriedFirst = [...candidates].sort((a, b) => this.attemptsTo(raft, a) - this.attemptsTo(raft, b));
    const target = leastTriedFirst.find((id) => raft.transferLeadership(id, nowMs) === 'started');
    if (target !== undefined) this.attemptsByReplica.set(target, this.attemptsTo(raft, target) + 1);
    return target;
  }

  /** Whether a transfer to the replica has timed out in this term. */
  hasDeclined(raft: LeaderRaft, id: ReplicaId): boolean {
    return this.attemptsTo(raft, id) > (raft.status.transferringTo === id ? 1 : 0);
  }

  private attemptsTo({ currentTerm }: LeaderRaft, id: ReplicaId): number {
    if (currentTerm !== this.term) this.attemptsByReplica.clear();
    this.term = currentTerm;
    return this.attemptsByReplica.get(id) ?? 0;
  }
}
