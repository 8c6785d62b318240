/**
 * Chooses the target of a leadership transfer. A follower that is up to date may still decline, for example because its state is damaged. The
 * leader cannot see that, so it asks its candidates in turn.
 */
import type { ReplicaId } from '../../../base/index.js';
import type { Raft } from '../../../raft/index.js';

type Leader = Pick<Raft, 'currentTerm' | 'status' | 'transferLeadership'>;

export class TransferTargets {
  private term = 0;
  private readonly transfers = new Map<ReplicaId, number>();

  /** Starts a transfer, or continues the one in flight, and returns its target. `candidates` are sorted best first. */
  start(raft: Leader, candidates: readonly ReplicaId[], nowMs: number): ReplicaId | undefined {
    const { transferringTo } = raft.status;
    if (candidates.includes(transferringTo)) return transferringTo;
    const inTurn = [...candidates].sort((a, b) => this.transfersTo(raft, a) - this.transfersTo(raft, b));
    const target = inTurn.find((id) => raft.transferLeadership(id, nowMs) === 'started');
    if (target !== undefined) this.transfers.set(target, this.transfersTo(raft, target) + 1);
    return target;
  }

  /** Whether a transfer to the replica has timed out in this term. */
  hasDeclined(raft: Leader, id: ReplicaId): boolean {
    return this.transfersTo(raft, id) > (raft.status.transferringTo === id ? 1 : 0);
  }

  private transfersTo({ currentTerm }: Leader, id: ReplicaId): number {
    if (currentTerm !== this.term) this.transfers.clear();
    this.term = currentTerm;
    return this.transfers.get(id) ?? 0;
  }
}
