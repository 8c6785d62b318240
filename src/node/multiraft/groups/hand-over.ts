/**
 * Starts every leadership transfer of one group, except those that an operator commands. A follower that is up to date
 * may still decline, for example because its state is damaged. The leader cannot see that, so it asks its candidates in
 * turn, and pauses between two rounds: a transfer that fails blocks writes for an election timeout.
 *
 * Invariant: a reachable target that was sent TimeoutNow keeps the transfer until it times out. Two candidates would
 * split the vote.
 */
import { Backoff, type NodeId, noReplica, type ReplicaId } from '../../../base/index.js';
import type { Raft } from '../../../raft/index.js';

/** The maximum lag of a target that counts as caught up. The transfer itself replicates the remaining entries. */
const nearlyCaughtUpEntries = 64;

/** `leaving`: the node stops, or cannot write its log. `preference`: the map names another leader. */
type TransferReason = 'leaving' | 'membership' | 'damage' | 'fullDisk' | 'unfit' | 'preference';

/** The more urgently a leader has to go, the less it requires. Only a reason without a backoff redirects a transfer. */
const rules: Record<TransferReason, { readonly isReady: typeof isCaughtUp; readonly backoff?: Backoff }> = {
  leaving: { isReady: () => true },
  membership: { isReady: isResponsive },
  damage: { isReady: isResponsive, backoff: new Backoff(1000, 30_000) },
  fullDisk: { isReady: isResponsive, backoff: new Backoff(1000, 30_000) },
  unfit: { isReady: isCaughtUp, backoff: new Backoff(5000, 60_000) },
  preference: { isReady: isCaughtUp, backoff: new Backoff(5000, 60_000) },
};

function isResponsive(raft: Raft, id: ReplicaId): boolean {
  return raft.isResponsive(id);
}

export function isCaughtUp(raft: Raft, id: ReplicaId): boolean {
  return raft.isResponsive(id) && lagOf(raft, id) <= nearlyCaughtUpEntries;
}

/** Infinite if entries do not flow to the follower, as when its node is unreachable. */
function lagOf(raft: Raft, id: ReplicaId): number {
  const progress = raft.progressOf(id);
  return progress?.state === 'replicate' ? raft.lastIndex - progress.matchIndex : Number.POSITIVE_INFINITY;
}

type LedGroup = {
  readonly raft: Raft;
  readonly replicaId: ReplicaId;
  readonly nodes: ReadonlyMap<ReplicaId, NodeId>;
  readonly successorNode: NodeId | undefined;
};

/** The attempts for one reason in one term. `lastActiveMs` is when one was last seen in flight. */
type Attempts = {
  readonly term: number;
  readonly askedCounts: Map<ReplicaId, number>;
  readonly askedInRound: Set<ReplicaId>;
  round: number;
  lastActiveMs: number;
};

export class LeaderHandOver {
  private readonly attempts: { [Reason in TransferReason]?: Attempts | undefined } = {};

  constructor(private readonly group: LedGroup) {}

  /** The other voters that have responded recently. */
  get activeVoters(): readonly ReplicaId[] {
    const { raft, replicaId } = this.group;
    return raft.configuration.voters.filter((id) => id !== replicaId && raft.progressOf(id)?.isActive === true);
  }

  get isInProgress(): boolean {
    return this.group.raft.transferTarget !== noReplica;
  }

  /**
   * Starts a transfer to one of `voters` if one is due, and returns its target. The successor node comes first, so that packed
   * leaders stay together, and then the lowest cost. By default that is the most up-to-date replica.
   */
  request(
    reason: TransferReason,
    voters: readonly ReplicaId[],
    nowMs: number,
    costOf = (id: ReplicaId): number => -(this.group.raft.progressOf(id)?.matchIndex ?? 0),
  ): ReplicaId | undefined {
    const { raft, replicaId, nodes, successorNode } = this.group;
    const { isReady, backoff } = rules[reason];
    const attempts = this.attemptsFor(reason);
    const candidates = voters.filter((id) => id !== replicaId && isReady(raft, id));
    const isUntried = (id: ReplicaId): boolean => !attempts.askedInRound.has(id);
    if (this.isInProgress) {
      const { transferTarget } = raft;
      if (!isUntried(transferTarget)) attempts.lastActiveMs = nowMs;
      if (backoff !== undefined || candidates.includes(transferTarget) || lagOf(raft, transferTarget) === 0)
        return undefined;
    }
    const isRoundOver = candidates.length > 0 && !candidates.some(isUntried);
    if (isRoundOver && nowMs >= attempts.lastActiveMs + (backoff?.delayMs(attempts.round) ?? 0)) {
      attempts.round++;
      attempts.askedInRound.clear();
    }
    const isSuccessor = (id: ReplicaId): boolean => successorNode !== undefined && nodes.get(id) === successorNode;
    const [target] = candidates
      .filter(isUntried)
      .sort((a, b) => Number(isSuccessor(b)) - Number(isSuccessor(a)) || costOf(a) - costOf(b));
    if (target === undefined || raft.transferLeadership(target, nowMs) !== 'started') return undefined;
    attempts.askedInRound.add(target);
    attempts.askedCounts.set(target, (attempts.askedCounts.get(target) ?? 0) + 1);
    attempts.lastActiveMs = nowMs;
    return target;
  }

  /** Those of `voters` that may still take over, because no transfer to them has timed out in this term. */
  undeclined(reason: TransferReason, voters: readonly ReplicaId[]): readonly ReplicaId[] {
    const { askedCounts } = this.attemptsFor(reason);
    const { transferTarget } = this.group.raft;
    return voters.filter((id) => (askedCounts.get(id) ?? 0) <= (id === transferTarget ? 1 : 0));
  }

  forget(reason: TransferReason): void {
    this.attempts[reason] = undefined;
  }

  private attemptsFor(reason: TransferReason): Attempts {
    const term = this.group.raft.currentTerm;
    if (this.attempts[reason]?.term !== term) this.forget(reason);
    this.attempts[reason] ??= { term, askedCounts: new Map(), askedInRound: new Set(), round: 0, lastActiveMs: 0 };
    return this.attempts[reason];
  }
}
