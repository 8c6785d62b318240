/** Leaderless copies that differ, or wait for too long, by what their nodes tell. Pure. */
import type { NodeId } from '../../base/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import type { CopiesFinding } from './finding.js';

/** Of a node's leaderless copies, those that wait, and for how long none of them got done. */
export type WaitingCopies = {
  /** Replicas that are being filled. */
  readonly incomplete: number;
  readonly incompleteForMs: number;
  /** Held for nodes that were away, and to be given back. */
  readonly guests: number;
  readonly guestsForMs: number;
  /** Shards whose copies did not hold the same when the node compared them last. */
  readonly differing: number;
};

/** Nodes of the first release have none, and tell nothing of them. */
export const waitingCopiesOf = ({ counters }: Pick<NodeStatus, 'counters'>): WaitingCopies => ({
  incomplete: counters.leaderlessIncomplete ?? 0,
  incompleteForMs: counters.leaderlessIncompleteWaitMs ?? 0,
  guests: counters.leaderlessGuests ?? 0,
  guestsForMs: counters.leaderlessGuestsWaitMs ?? 0,
  differing: counters.leaderlessDiffering ?? 0,
});

/** A large copy is filled in less; a node that is away for longer may not come back. */
const usualWaitMs = 10 * 60_000;

export function judgeCopies(node: NodeId, waiting: WaitingCopies | undefined): readonly CopiesFinding[] {
  if (waiting === undefined) return [];
  const { incomplete, incompleteForMs, guests, guestsForMs, differing } = waiting;
  const found: CopiesFinding[] = [];
  if (differing > 0) found.push({ type: 'copiesDiffer', severity: 'problem', node, shards: differing });
  if (incomplete > 0 && incompleteForMs > usualWaitMs) {
    found.push({ type: 'copiesIncomplete', severity: 'warning', node, copies: incomplete, forMs: incompleteForMs });
  }
  if (guests > 0 && guestsForMs > usualWaitMs) {
    found.push({ type: 'guestsWaiting', severity: 'warning', node, copies: guests, forMs: guestsForMs });
  }
  return found;
}
