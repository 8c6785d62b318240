/**
 * Attempts of operations: which answer belongs to which, and what each node still owes.
 *
 * Invariants:
 * 1. Every attempt has a request id of its own, so that an answer is known to belong to one attempt: a write is only
 *    said not to have happened when each of its attempts was refused by a node, or reached none.
 * 2. A node's `outstanding` is the number of attempts with it that were neither answered, refused nor given up.
 */
import { assert } from '../../base/index.js';
import type { NodeLink } from './node-link.js';
import { NumberedTable } from './numbered-table.js';
import { OperationState, type PendingOperation } from './pending-operation.js';
import { attemptTimeoutMs } from './retry-policy.js';

export class Attempts {
  /** By their request ids. */
  private readonly table = new NumberedTable<PendingOperation>();

  /** Undefined: it was settled, or is none of this client's. */
  operationOf(requestId: number): PendingOperation | undefined {
    return this.table.get(requestId);
  }

  begin(pending: PendingOperation): void {
    const { operation, link, sentMs } = pending;
    assert(link !== undefined, 'an attempt has a node');
    operation.requestId = this.table.add(pending);
    if (link.outstanding === 0) link.owesSinceMs = sentMs;
    link.outstanding++;
    pending.attempts++;
    pending.state = OperationState.Sent;
    pending.dueMs = sentMs + attemptTimeoutMs(pending.silences);
  }

  /** Takes one attempt off; true when it was the latest one and nothing newer is under way. */
  end(pending: PendingOperation, requestId: number): boolean {
    this.table.delete(requestId);
    if (pending.state === OperationState.Sent && pending.operation.requestId === requestId) {
      (pending.link as NodeLink).outstanding--;
      pending.state = OperationState.BackingOff;
      return true;
    }
    const lost = pending.lost?.find((attempt) => attempt.requestId === requestId);
    assert(lost !== undefined, 'an attempt is the current one or a lost one');
    lost.link.outstanding--;
    const others = pending.lost?.filter((attempt) => attempt !== lost) ?? [];
    pending.lost = others.length > 0 ? others : undefined;
    return false;
  }

  /** The latest attempt stays unanswered: an answer may come yet, but another attempt is made. */
  lose(pending: PendingOperation): void {
    const lost = { requestId: pending.operation.requestId, link: pending.link as NodeLink };
    pending.lost = pending.lost === undefined ? [lost] : [...pending.lost, lost];
    pending.state = OperationState.BackingOff;
  }

  /** Takes off the lost attempts that went to this node. */
  endLost(pending: PendingOperation, link: NodeLink): void {
    for (const attempt of pending.lost ?? []) if (attempt.link === link) this.end(pending, attempt.requestId);
  }

  /** Answers to what is still under way are not waited for any more. */
  abandon({ state, operation, link, lost }: PendingOperation): void {
    if (state === OperationState.Sent) {
      this.table.delete(operation.requestId);
      link?.abandon(1);
    }
    for (const attempt of lost ?? []) {
      this.table.delete(attempt.requestId);
      attempt.link.abandon(1);
    }
  }
}
