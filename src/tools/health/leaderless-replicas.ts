/** Health checks for leaderless replicas: divergence, stalled backfill and stalled hinted handoff. Pure. */
import type { NodeId } from '../../base/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { LeaderlessFinding } from './finding.js';

/** A node's leaderless replicas that have pending work, and how long it has been since any of them finished. */
export type ReplicaBacklog = {
  /** Replicas that are being filled. */
  readonly incomplete: number;
  readonly incompleteForMs: number;
  /** Fallback replicas that hold writes for unavailable nodes and await hinted handoff. */
  readonly guests: number;
  readonly guestsForMs: number;
  /** The number of shards whose replicas differed in the node's last comparison. */
  readonly differing: number;
};

export const replicaBacklogOf = ({ counters }: Pick<NodeStatus, 'counters'>): ReplicaBacklog => ({
  incomplete: counters.leaderlessIncomplete ?? 0,
  incompleteForMs: counters.leaderlessIncompleteWaitMs ?? 0,
  guests: counters.leaderlessGuests ?? 0,
  guestsForMs: counters.leaderlessGuestsWaitMs ?? 0,
  differing: counters.leaderlessDiffering ?? 0,
});

/**
 * The wait after which a backlog causes a warning. Even a large replica is filled in less time, and a node that is down
 * for longer may not come back.
 */
const backlogWarningMs = 10 * 60_000;

export function checkLeaderlessReplicas(
  node: NodeId,
  backlog: ReplicaBacklog | undefined,
): readonly LeaderlessFinding[] {
  if (backlog === undefined) return [];
  const { incomplete, incompleteForMs, guests, guestsForMs, differing } = backlog;
  const findings: LeaderlessFinding[] = [];
  if (differing > 0) findings.push({ type: 'copiesDiffer', severity: 'problem', node, shards: differing });
  if (incomplete > 0 && incompleteForMs > backlogWarningMs) {
    findings.push({ type: 'copiesIncomplete', severity: 'warning', node, copies: incomplete, forMs: incompleteForMs });
  }
  if (guests > 0 && guestsForMs > backlogWarningMs) {
    findings.push({ type: 'guestsWaiting', severity: 'warning', node, copies: guests, forMs: guestsForMs });
  }
  return findings;
}
