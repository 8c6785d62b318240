/**
 * Chooses the target of a leadership transfer. `rankTransferTargets` orders the candidates, whatever the reason for the
 * transfer. A follower that is up to date may still decline, for example because its state is damaged. The leader
 * cannot see that, so it asks its candidates in turn.
 */
import type { NodeId, ReplicaId } from '../../../base/index.js';
import type { Raft } from '../../../raft/index.js';

/** The maximum lag of a target that counts as caught up. The transfer itself replicates the remaining entries. */
const nearlyCaughtUpEntries = 64;

/** A group that this node leads. */
type LedGroup = {
  readonly raft: Raft;
  readonly replicaId: ReplicaId;
  readonly nodes: ReadonlyMap<ReplicaId, NodeId>;
  readonly successorNode: NodeId | undefined;
};

/**
 * What a target must be at least. A leader accepts no writes while it waits for the target, so the more urgently it has
 * to go, the less it requires. `caughtUp` includes `responsive`.
 */
type TargetReadiness = 'any' | 'responsive' | 'caughtUp';

type TargetCriteria = {
  readonly readiness: TargetReadiness;
  /** Whether the replica on the group's `successorNode` comes first, so that packed leaders stay together. */
  readonly prefersSuccessorNode: boolean;
  /** Lower costs come first. By default, the most up-to-date replica does. */
  readonly costOf?: (replica: ReplicaId) => number;
};

export function isReadyToLead(raft: Raft, replica: ReplicaId, readiness: TargetReadiness): boolean {
  if (readiness === 'any') return true;
  if (!raft.isResponsive(replica)) return false;
  if (readiness === 'responsive') return true;
  const progress = raft.progressOf(replica);
  return progress?.state === 'replicate' && raft.lastIndex - progress.matchIndex <= nearlyCaughtUpEntries;
}

/** Returns those of `voters` that may take over from this leader, the best first. Equally good ones keep their order. */
export function rankTransferTargets(
  { raft, replicaId, nodes: nodeByReplica, successorNode }: LedGroup,
  voters: readonly ReplicaId[],
  { readiness, prefersSuccessorNode, costOf = (id) => -(raft.progressOf(id)?.matchIndex ?? 0) }: TargetCriteria,
): readonly ReplicaId[] {
  const isPreferred = (id: ReplicaId): boolean =>
    prefersSuccessorNode && successorNode !== undefined && nodeByReplica.get(id) === successorNode;
  return voters
    .filter((id) => id !== replicaId && isReadyToLead(raft, id, readiness))
    .sort((a, b) => Number(isPreferred(b)) - Number(isPreferred(a)) || costOf(a) - costOf(b));
}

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
